"""`crewlet up` is killed at each step of a post; a model remembers and posts."""

import json
import signal
import subprocess
from base64 import b64encode

import pytest
from httpx2 import Response

from tests.agents.handlers.model_server import Models, calls, text
from tests.agents.test_kills import serving
from tests.agents.workspaces import git_server
from tests.end_to_end.commands import crewlet
from tests.end_to_end.harness import Company, until

from .github_app import AppVendors, pem
from .scene import github
from .vendors import TOKENS, Vendors

pytestmark = pytest.mark.long

COMPANY = """
name: Company T
answers: post
api_urls: {github: "URL/github"}
integrations: {github: {secret: "${T_SECRET}"}}
handler: HANDLER
roles:
  - {name: Ada, kind: human, contact: {github_login: ada}}
  - {name: Dev, contact: {github_login: octo-dev}, tokens: {github: "${GH}"}}
"""
RECORDER = "{command: [%(python)s, %(recorder)s, %(record)s]}"
ENV = {"GH": TOKENS["github"], "no_proxy": "*", "CREWLET_TEST_BUILD": "1"}
STEPS = ("before_write_begun", "after_write_begun", "after_write_called", "after_write_recorded")


@pytest.mark.certifies(371)
@pytest.mark.timeout(600)
def test_a_kill_at_any_step_leaves_one_post_and_one_run_of_the_handler(tmp_path):
    vendors = Vendors()
    with vendors.serving() as url:
        company = Company(tmp_path, COMPANY.replace("URL", url).replace("HANDLER", RECORDER))
        for number, step in enumerate((*STEPS, "after_effect"), 1):
            node = company.start(env=ENV | {"CREWLET_FAILPOINT": f"{step}:1=kill"})
            try:
                node.post("issue_comment", github(body=f"@octo-dev {step}")[2])
                assert node.process.wait(60) == -signal.SIGKILL
                node = company.start(env=ENV)
                node.idle(90)
            finally:
                node.end()
            assert (len(vendors.posts), len(company.lines("start"))) == (number, number)
            assert vendors.posts[-1].shown == f"done: @octo-dev {step}"
    assert TOKENS["github"] not in company.log.read_text()


@pytest.mark.certifies(374)
def test_a_model_remembers_across_a_restart_and_its_answers_are_posted(tmp_path):
    vendors = Vendors()
    note = {"key": "release-day", "text": "We release on Tuesdays."}
    strangers = calls(("remember", note | {"text": "We never release."}))
    models = Models(calls(("remember", note)), text("Noted."), strangers, text("Tuesday."))
    with vendors.serving() as url, serving(models) as model_url:
        handler = (
            f'{{agent: {{models: [m]}}}}\nmodels: {{m: {{openai: x, base_url: "{model_url}"}}}}'
            "\nlearning: {review: false}"  # else even Ada's turn proposes: it reads a title
        )
        company = Company(tmp_path, COMPANY.replace("URL", url).replace("HANDLER", handler))
        for number, sender in enumerate(("ada", "stranger"), 1):
            node = company.start(env=ENV)
            try:
                payload = github(by=sender)[2]
                payload["issue"]["number"] = number
                node.post("issue_comment", payload)
                until(lambda number=number: len(vendors.posts) == number, 60)
                if sender == "stranger":
                    assert note["text"] in crewlet(company.data, "lesson", "ls").stdout
                    crewlet(company.data, "lesson", "rm", f"dev/{note['key']}")
                    assert [row["state"] for row in node.call("lesson.ls")] == ["proposed"]
            finally:
                node.end()
    assert [post.shown for post in vendors.posts] == ["Noted.", "Tuesday."]
    assert note["text"] in json.dumps(models.seen[-1]["messages"][1:])
    assert "only if a person accepts it" in models.seen[-1]["messages"][-1]["content"]


AS_APP = """
name: Company T
answers: post
api_urls: {github: "URL/github"}
integrations: {github: {secret: "${T_SECRET}"}}
github_apps: {dev: {id: Iv23liTest, installation: 34, key: "${APP_PEM}"}}
roles:
  - name: Dev
    contact: {github_login: octo-dev}
    tokens: {github: "${github_apps.dev}"}
    handler: {command: [sh, -c, "git ls-remote origin main >&2 && env | tee /dev/stderr"]}
    workspace: {repo: "GIT/app.git", token: "${github_apps.dev}", sandbox: "off"}
    tools:
      t: {url: "MCP", headers: {Authorization: "Bearer ${github_apps.dev}"}, read: ["*"]}
"""


@pytest.mark.certifies(377)
def test_an_apps_token_reaches_posts_git_and_tool_servers_and_no_file(tmp_path, monkeypatch):
    vendors, token, headers = AppVendors(), f"ghs_{0:036}", []
    basic = b64encode(f"x-access-token:{token}".encode()).decode()
    monkeypatch.setattr(git_server, "BASIC", f"Basic {basic}")
    git = "git -c user.name=a -c user.email=a@b.test"
    prepare = f"git init -qb main a && {git} -C a commit -qm x --allow-empty"
    subprocess.run(
        f"{prepare} && git clone -q --bare a app.git", shell=True, cwd=tmp_path, check=True
    )
    tool_server = Vendors()
    tool_server.answer = lambda request: (
        headers.append(request.headers["authorization"]) or Response(403)
    )
    with (
        vendors.serving() as url,
        git_server.serving(tmp_path) as site,
        tool_server.serving() as mcp,
    ):
        text = AS_APP.replace("URL", url).replace("GIT", site).replace("MCP", f"{mcp}/mcp")
        company = Company(tmp_path, text)
        node = company.start(env=ENV | {"APP_PEM": pem()})
        try:
            node.post("issue_comment", github()[2])
            (post,) = until(lambda: vendors.posts, 60)
            crewlet(company.data, "tools", "ls", "dev")
        finally:
            node.end()
    assert set(headers) == {f"Bearer {token}"} and list(vendors.minted) == [token]
    assert "CREWLET_GIT_TOKEN=***" in post.text and "APP_PEM" not in post.text
    files = [path for path in (company.log, *company.data.rglob("*")) if path.is_file()]
    for secret in (token, basic, *vendors.jwts, pem().splitlines()[1]):
        assert not [path for path in files if secret.encode() in path.read_bytes()]

"""`init --repo URL` and `doctor`, on the real Gitea and on GitHub's double."""

import json
from pathlib import Path

import httpx2
import pytest
import yaml

from crewlet.cli.setup import init as init_module
from crewlet.cli.setup import init_team
from crewlet.company import env_file
from tests.cli.test_start import KEY, company, crewlet, plain_machine  # noqa: F401 - fixtures
from tests.doubles import Vendor
from tests.real.forges import forge, gitea, gitea_server, github  # noqa: F401 - fixtures

# ruff: noqa: F811

MAKEFILE = r"printf '.PHONY: test\ntest:\n\t@echo 7 tests ran\n' > Makefile"


@pytest.fixture
def init(forge, crewlet, plain_machine, monkeypatch):
    def run(token=forge.tokens["ada"], *more, **options):
        monkeypatch.setenv("GIT_TOKEN", token)
        words = ("--repo", forge.clone_url, "--person=Ada", "--base-url", vendor.url)
        code, out, err = crewlet("init", *words, *more, **options)
        assert code == 0, err
        return out + err

    monkeypatch.setenv("ANTHROPIC_API_KEY", KEY)
    forge.push("main", MAKEFILE)
    with Vendor("OK").serving() as vendor:
        yield run


def findings(crewlet, state):
    rows = json.loads(crewlet("doctor", "-o", "json")[1])
    wanted = (row for row in rows if row["state"] == state and row["check"].startswith("forge"))
    return "\n".join(f"{row['detail']}; {row['fix']}" for row in wanted)


def edit(change):
    keys = yaml.safe_load(Path("company.yaml").read_text())
    change(keys)
    Path("company.yaml").write_text(yaml.safe_dump(keys))


@pytest.mark.certifies(1024)
def test_init_asks_for_one_token_and_writes_the_rest(forge, init, crewlet, monkeypatch):
    forge.protect()
    monkeypatch.setattr(init_module, "_on_terminal", lambda: True)
    monkeypatch.setattr(init_team, "ask_for_key", {"GIT_TOKEN": forge.tokens["ada"]}.pop)
    said = init("", stdin="\n" * 4)
    monkeypatch.delenv("GIT_TOKEN")
    spec = company().workspaces["dev"]
    assert (spec.forge, spec.base, spec.check) == (forge.vendor, "main", "make test")
    assert company().by_contact(f"{forge.vendor}_login", "ada").handle == "ada"
    assert env_file.read(Path())["GIT_TOKEN"] not in said + Path("company.yaml").read_text()
    assert "crewlet" in [one["name"] for one in forge.api("ada", "GET", "labels")]
    assert "Agents' code will run in your CI" in said
    code, out, _ = crewlet("doctor")
    assert code == 0, out
    assert "| 7 tests ran" in out
    assert forge.writes == ["POST labels"]


def test_a_repository_without_tests_still_gets_pull_requests(forge, init):
    forge.push("main", "rm Makefile")
    assert '"not checked"' in init()
    assert company().workspaces["dev"].forge == forge.vendor


@pytest.mark.parametrize("token", ["", "wrong-0123456789"])
@pytest.mark.certifies(1024)
def test_init_says_that_it_could_not_read_the_server(init, token):
    assert "The server could not be read" in init(token)
    assert "forge:" not in Path("company.yaml").read_text()


def answering(path, status):
    refusal = httpx2.Response(status, json={"message": "No"})
    return lambda request, send: refusal if path in request.url.path else send(request)


@pytest.mark.parametrize(("status", "said"), [(404, "opens no pull requests"), (503, "503")])
def test_a_server_without_the_api_still_gives_a_check(forge, init, status, said):
    forge.fault = answering("/api/", status)
    assert said in init()
    assert company().workspaces["dev"].check == "make test"


@pytest.mark.certifies(1025)
def test_doctor_fails_if_merge_meets_a_protected_branch(forge, init, crewlet):
    init()
    edit(lambda keys: (keys["workspace"].pop("forge"), keys.pop("routes")))
    assert findings(crewlet, "failed") == ""
    forge.protect()
    assert findings(crewlet, "failed").endswith(f"add to `workspace`: forge: {forge.vendor}")


def test_doctor_warns_of_required_approvals(forge, init, crewlet):
    forge.protect(approvals=1)
    init()
    assert "main needs 1 approval, which ada as the author" in findings(crewlet, "warning")


@pytest.mark.certifies(1025)
def test_doctor_names_the_right_that_a_token_lacks(forge, init, crewlet):
    init()
    forge.fault = answering("/issues", 403)
    right = {"github": "Issues: read", "gitea": "read:issue"}[forge.vendor]
    assert right in findings(crewlet, "failed")


def test_doctor_fails_for_an_account_that_may_only_read(forge, init, crewlet):
    init(forge.tokens["triage"])
    assert "triage may not push" in findings(crewlet, "failed")


@pytest.mark.certifies(1025)
def test_doctor_fails_if_a_tool_server_has_the_persons_token(init, crewlet):
    init()
    server = {"command": ["true"], "env": {"TOKEN": "${GIT_TOKEN}"}, "read": ["*"]}
    edit(lambda keys: keys.update(tools={"issues": server}))
    assert "the tool server issues has the same token" in findings(crewlet, "failed")


@pytest.mark.certifies(1406)
def test_init_gives_the_workers_an_address_that_the_forge_knows(forge, init):
    init()
    host = {"github": "7+ada@users.noreply", "gitea": "ada@noreply"}[forge.vendor]
    email = company().seat("dev").email
    assert email == f"{host}.127.0.0.1"
    edit(lambda keys: keys["roles"].append({"name": "Ops", "email": email}))
    assert company().seat("ops").email == email


@pytest.mark.certifies(1406)
def test_doctor_warns_if_the_only_workflow_deploys_main(forge, init, crewlet):
    init()
    folder = f".{forge.vendor}/workflows"
    forge.push(
        "main", f"mkdir -p {folder}; echo 'on: {{push: {{branches: main}}}}' > {folder}/a.yml"
    )
    assert "no workflow starts" in findings(crewlet, "warning")
    forge.push("main", f"echo 'on: pull_request' > {folder}/b.yml")
    assert "no workflow starts" not in findings(crewlet, "warning")


@pytest.mark.certifies(1406)
@pytest.mark.parametrize("forge", ["github"], indirect=True)
def test_doctor_fails_for_signed_commits_and_for_a_renamed_repository(forge, init, crewlet):
    init()
    forge.server.rules = [{"type": "required_signatures"}]
    assert "main needs signed commits" in findings(crewlet, "failed")
    moved = httpx2.Response(301, headers={"location": f"{forge.url}/api/v3/repositories/1"})
    forge.fault = lambda request, send: moved if "/repos/" in request.url.path else send(request)
    assert findings(crewlet, "failed") == "acme/app was renamed or moved; correct `workspace.repo`"


def own_login(forge):
    return company().seats[0].account(f"{forge.vendor}_login")


@pytest.mark.certifies(1591)
@pytest.mark.parametrize(
    ("typed", "login"), [("adda\n@Ada\nada\n", "ada"), ("\n", "fixer"), ("", "fixer")]
)
def test_init_without_options_asks_for_the_login(forge, init, crewlet, monkeypatch, typed, login):
    monkeypatch.setattr(init_module, "_on_terminal", lambda: True)
    monkeypatch.setenv("GIT_TOKEN", forge.tokens["fixer"])
    code, _, err = crewlet("init", stdin=f"\n\n{forge.clone_url}\n\n\n{typed}")
    assert code == 0 and "What is your own login" in err
    assert own_login(forge).lower() == login


@pytest.mark.certifies(1591)
@pytest.mark.parametrize(("on_terminal", "questions"), [(True, 4), (False, 0)])
def test_init_with_options_asks_nothing_new(forge, init, monkeypatch, on_terminal, questions):
    monkeypatch.setattr(init_module, "_on_terminal", lambda: on_terminal)
    said = init(forge.tokens["fixer"], stdin="\n" * 9)
    assert said.count("?") == questions
    assert own_login(forge) == "fixer"


@pytest.mark.certifies(1591)
@pytest.mark.parametrize("login", ["adda", "triage"])
def test_init_refuses_a_login_that_may_not_push(forge, init, login):
    with pytest.raises(AssertionError, match=f"{login} may not push to acme/app"):
        init(forge.tokens["fixer"], "--login", login)
    assert not Path("company.yaml").exists()


@pytest.mark.certifies(1592)
def test_doctor_names_the_nodes_login_in_the_owners_role(forge, init, crewlet):
    def warnings_with(login):
        edit(lambda keys: keys["roles"][0].update(contact={f"{forge.vendor}_login": login}))
        return findings(crewlet, "warning")

    forge.protect(approvals=1)
    init(forge.tokens["fixer"])
    said = findings(crewlet, "warning")
    assert "the role Ada has the token's login, fixer" in said
    assert "adda may not push" in warnings_with("adda")
    if forge.vendor == "gitea":
        assert "set `contact: {gitea_login: ada}` in the role Ada" in said
        (line,) = warnings_with("ada").splitlines()
        assert line.startswith("reviewer has no role, and so can stop a merge")
        assert "for a bot, add `{name: reviewer, contact: {gitea_login: reviewer}, handler" in line
        forge.api("ada", "PUT", "collaborators/fixer", {"permission": "admin"})
        assert forge.api("fixer", "GET", "collaborators/reviewer/permission")
    assert warnings_with("ada") == ""


@pytest.mark.certifies(1593)
@pytest.mark.parametrize("forge", ["github"], indirect=True)
@pytest.mark.parametrize("path", ["/issues", "git-upload-pack", "git-receive-pack"])
def test_an_invited_account_is_told_of_the_classic_token(forge, init, crewlet, monkeypatch, path):
    def fixes(token):
        monkeypatch.setitem(forge.tokens, "fixer", token)
        monkeypatch.setenv("GIT_TOKEN", token)
        rows = json.loads(crewlet("doctor", "-o", "json")[1])
        return " ".join(row["fix"] for row in rows if row["state"] == "failed")

    init()
    refusal = httpx2.Response(403, json={"message": "No"})
    forge.fault = lambda request, send: refusal if path in str(request.url) else send(request)
    assert "needs a classic token with `repo`" in fixes("github_pat_0123456789")
    refusal.headers["X-OAuth-Scopes"] = "gist"
    for_classic = fixes("ghp_0123456789")
    assert for_classic and "permission" not in for_classic and "classic" not in for_classic

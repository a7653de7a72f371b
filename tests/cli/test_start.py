"""From an empty folder to a running company: `init`, `doctor`, `secret`, `service` and `demo`."""

import json
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from crewlet.cli.setup import init as init_module
from crewlet.cli.setup import init_team
from crewlet.company import env_file, load_company, parse_company
from crewlet.features.people.team.changes import Change, changed
from crewlet.features.people.team.rules import violations
from tests.agents.workspaces.conftest import site  # noqa: F401 - a fixture
from tests.cli.test_check import crewlet  # noqa: F401 - a fixture
from tests.doubles import Failure, Vendor

# ruff: noqa: F811

KEY = "sk-ant-0123456789"


@pytest.fixture(autouse=True)
def plain_machine(monkeypatch, tmp_path_factory):
    for name in [name for name in os.environ if name.endswith(("_KEY", "_TOKEN", "_HOME"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path_factory.mktemp("home")))
    yield
    env_file.export({}, bool)


def company(folder="."):
    return load_company(Path(folder, "company.yaml"))


def git(*words):
    identity = ("-c", "user.name=A", "-c", "user.email=a@example.org")
    return subprocess.check_output(["git", *identity, *words], text=True)


@pytest.mark.real
@pytest.mark.parametrize("handler", ["agent", "claude", "codex", "gemini"])
def test_init_writes_a_person_a_tracker_pages_a_budget_and_a_closed_sandbox(
    crewlet, monkeypatch, handler
):
    for name in ("ANTHROPIC_API_KEY", "OPENAI_API_KEY", "GEMINI_API_KEY"):
        monkeypatch.setenv(name, KEY)
    code, out, err = crewlet("init", "acme", "--handler", handler, "--person", "Ada")
    assert code == 0 and KEY not in out + err + Path("acme/company.yaml").read_text()
    made = company("acme")
    assert [(seat.handle, seat.is_agent) for seat in made.seats] == [
        *(("ada", False), ("lead", True), ("dev", True))
    ]
    assert made.projects and made.spaces
    assert (made.workspaces["dev"].hosts, made.workspaces["dev"].read) == (("registries",), None)
    assert list(env_file.read(Path("acme")).values()) == [KEY]
    assert Path("acme/.env").stat().st_mode & 0o777 == 0o600
    assert {".env", ".crewlet"} <= set(Path("acme/.gitignore").read_text().split())
    assert git("-C", "acme/app", "log", "--format=%s") == "Start\n"


@pytest.mark.real
@pytest.mark.parametrize("handler", ["agent", "claude"])
@pytest.mark.parametrize("repo", ["new", "{site}/origin.git"])
def test_a_hire_gets_the_repository_in_the_same_sandbox(crewlet, monkeypatch, site, handler, repo):
    for name in ("ANTHROPIC_API_KEY", "GIT_TOKEN"):
        monkeypatch.setenv(name, KEY)
    assert crewlet("init", "--handler", handler, "--repo", repo.format(site=site))[0] == 0
    old = company()
    new = parse_company(changed(old.source_text, Change(op="hire", set={"name": "Qa"})))
    assert violations(old, new) == []
    assert new.workspaces["qa"] == new.workspaces["dev"] and new.workspaces["qa"].repo
    lead = new.workspaces.get("lead")
    assert lead is None or (lead.repo, lead.token) == ("", None)


@pytest.mark.real
def test_init_asks_four_questions_and_for_a_key_that_it_does_not_find(crewlet, monkeypatch):
    monkeypatch.setattr(init_module, "_on_terminal", lambda: True)
    monkeypatch.setattr(init_team, "ask_for_key", {"OPENAI_API_KEY": KEY}.get)
    code, out, err = crewlet("init", stdin="Sell: {tea}, $5 #1\nopenai\nnone\n")
    assert code == 0 and err.count("?") == 4 and "secret set" not in out
    assert (company().mission, company().workspaces) == ("Sell: {tea}, $5 #1", {})
    assert company().models["main"].endpoint.key.reveal() == KEY


@pytest.mark.parametrize("name", ["Lead", "null", "開発", "a: b, c]", "Dev"])
def test_init_keeps_a_persons_name_and_the_agents_handles(crewlet, name):
    options = ("--template", "support", "--role=Dev", f"--person={name}")
    assert crewlet("init", *options)[0] == 0
    made = load_company(Path("company.yaml"), env={"ANTHROPIC_API_KEY": KEY})
    assert [made.seats[0].name, *(seat.handle for seat in made.agents())] == [name, "lead", "dev"]


@pytest.mark.real
def test_init_in_a_checkout_uses_it_and_keeps_its_files(crewlet, monkeypatch):
    git("init", "-q")
    Path(".gitignore").write_bytes(b".env\r\ndist")
    Path(".env").write_text("DATABASE_URL=x")
    monkeypatch.setenv("ANTHROPIC_API_KEY", KEY)
    _, _, err = crewlet("init", "--handler", "agent")
    assert company().workspaces["dev"].repo == "." and "needs a first commit" in err
    assert Path(".gitignore").read_bytes() == b".env\r\ndist\n.crewlet\n"
    assert env_file.read(Path()) == {"DATABASE_URL": "x", "ANTHROPIC_API_KEY": KEY}


@pytest.mark.real
def test_init_puts_no_key_into_a_file_that_git_tracks(crewlet, monkeypatch):
    git("init", "-q")
    Path(".env").write_text("PORT=1\n")
    git("add", ".env")
    monkeypatch.setenv("ANTHROPIC_API_KEY", KEY)
    _, out, err = crewlet("init", "--handler", "agent")
    assert Path(".env").read_text() == "PORT=1\n" and "git tracks .env" in err
    assert "crewlet secret set ANTHROPIC_API_KEY" in out


@pytest.mark.real
@pytest.mark.parametrize(
    "options",
    [
        ("--repo", "missing"),
        ("--repo", "https://ada:pw@example.org/a"),
        ("--handler", "python", "--template", "support"),
        ("--handler", "claude", "--provider", "openai"),
    ],
)
def test_init_refuses_a_bad_choice_before_it_writes(crewlet, options):
    assert crewlet("init", "acme", *options)[0] == 2
    assert not Path("acme").exists()


@pytest.mark.real
@pytest.mark.parametrize(
    ("host", "is_free"),
    [("127.0.0.1", True), ("[::1]", True), ("192.168.1.7", True), ("ollama", True)]
    + [("models.example.org", False)],
)
def test_a_local_model_is_free_and_may_be_slow(crewlet, host, is_free):
    crewlet("init", "--provider=openai", "--model=q:8b", f"--base-url=http://{host}:8080/v1")
    model = company().models["main"]
    assert (model.price is not None, model.endpoint.request_timeout_s == 900) == (is_free, is_free)
    assert crewlet("check")[0] == 0


@pytest.mark.real
def test_init_asks_for_the_url_and_the_name_of_a_local_model(crewlet, monkeypatch):
    monkeypatch.setattr(init_module, "_on_terminal", lambda: True)
    code, out, _ = crewlet("init", stdin="Sell tea\nlocal\nhttp://localhost:1/v1\nqwen\nnone\n")
    assert code == 0 and "secret set" not in out
    endpoint = company().models["main"].endpoint
    assert (endpoint.base_url, endpoint.model) == ("http://localhost:1/v1", "qwen")


@pytest.mark.real
def test_an_endpoint_gets_the_same_questions_and_a_proposal_of_setup(crewlet, monkeypatch):
    monkeypatch.setattr(init_module, "_on_terminal", lambda: True)
    git("init", "-q")
    Path("package.json").write_text("{}")
    Path("package-lock.json").write_text("{}")
    git("add", ".")
    git("commit", "-qm", "first")
    Path("yarn.lock").touch()  # no checkout has it
    answers = "Sell tea\nqwen\n\n\n"
    assert crewlet("init", "acme", "--base-url=http://localhost:1/v1", stdin=answers)[0] == 0
    made = company("acme")
    assert (made.mission, made.models["main"].endpoint.model) == ("Sell tea", "qwen")
    assert made.workspaces["dev"].setup == "npm ci" and made.seat("dev").max_concurrent == 2


@pytest.mark.real
@pytest.mark.parametrize(
    ("name", "login", "handle"),
    [("Иван", "ivan", "ivan"), ("李", "root", "founder"), ("Zoë", "z", "zoe")],
)
def test_the_founder_gets_a_handle_of_their_own(crewlet, monkeypatch, name, login, handle):
    monkeypatch.setenv("LOGNAME", login)
    _, out, _ = crewlet("init", "--repo=none", f"--person={name}", "-o", "json")
    assert json.loads(out)["seats"][0] == handle


@pytest.mark.real
def test_doctor_names_each_fault_with_its_remedy(crewlet):
    with Vendor(Failure(401, "invalid x-api-key"), "OK").serving() as vendor:
        crewlet("init", "--handler", "agent", "--base-url", vendor.url)

        def doctor():
            code, out, _ = crewlet("doctor", "-o", "json")
            assert KEY not in out
            return code, {row["check"]: row for row in json.loads(out)}

        assert "ANTHROPIC_API_KEY is not set" in doctor()[1]["file"]["detail"]
        assert crewlet("secret", "set", "ANTHROPIC_API_KEY", stdin=f"{KEY}\n")[0] == 0
        Path(".env").chmod(0o644)
        shutil.rmtree("app")
        code, rows = doctor()
        assert code == 1 and rows["keys"]["fix"] == "chmod 600 .env"
        assert "`crewlet secret set ANTHROPIC_API_KEY`" in rows["model main"]["fix"]
        assert rows["repository ./app"]["state"] == "failed"
        assert doctor()[1]["model main"]["state"] == "ok"


@pytest.mark.real
@pytest.mark.parametrize("handler", ["agent", "claude"])
def test_a_service_is_refused_a_key_that_only_the_shell_has(crewlet, monkeypatch, handler):
    crewlet("init", "--handler", handler, "--repo", "none")
    monkeypatch.setenv("ANTHROPIC_API_KEY", KEY)
    code, _, err = crewlet("service", "install", "--dry-run")
    assert code == 2 and "ANTHROPIC_API_KEY" in err and "crewlet secret set" in err


@pytest.mark.real
def test_the_crash_demo_ends_with_one_comment(crewlet):
    code, out, _ = crewlet("demo", "--crash")
    assert code == 0 and "kill -9" in out and out.count("work_comment") == 1
    assert "OPS-1 is done, with 1 comment" in out


def test_the_help_fits_one_screen(crewlet, monkeypatch):
    monkeypatch.setenv("COLUMNS", "80")
    lines = crewlet("--help")[1].splitlines()
    assert len(lines) < 24 and max(map(len, lines)) <= 80
    assert not [line for line in lines[1:] if line.endswith("...")]


def test_the_help_has_each_command_once_under_five_topics(crewlet):
    from crewlet.cli.app import app

    lines = (
        crewlet("help", "--all")[1].partition("Start:")[2].partition("Exit codes")[0].splitlines()
    )
    assert [line for line in lines if line[:1].isalpha()] == [
        *("Work:", "Agents:", "Inspect:", "Operate:")
    ]
    listed = [line.split()[0] for line in lines if line.startswith("  ") and line[2:3].isalpha()]
    assert sorted(listed) == sorted(name for name, one in app.commands.items() if not one.hidden)


def test_no_list_of_commands_cuts_a_summary(crewlet, monkeypatch):
    from crewlet.cli.app import app

    monkeypatch.setenv("COLUMNS", "80")
    groups = [name for name, one in app.commands.items() if hasattr(one, "commands")]
    shown = "".join(crewlet("help", topic)[1] for topic in ("--all", *groups))
    assert not [line for line in shown.splitlines() if re.fullmatch(r"  \w+  .*\w\.\.\.", line)]


@pytest.mark.real
@pytest.mark.certifies(1594)
@pytest.mark.parametrize(
    ("worker", "variable"),
    [
        ("--provider=anthropic", "ANTHROPIC_BASE_URL"),
        ("--provider=gemini", "GOOGLE_GEMINI_BASE_URL"),
        ("--provider=openai", "OPENAI_BASE_URL"),
        ("--handler=claude", "ANTHROPIC_BASE_URL"),
        ("--handler=codex", "OPENAI_BASE_URL"),
    ],
)
def test_doctor_warns_of_a_gateways_url_that_is_ignored(crewlet, monkeypatch, worker, variable):
    def warnings(folder, *options):
        crewlet("init", folder, worker, "--repo=none", *options)
        out = crewlet("doctor", f"{folder}/company.yaml", "--offline", "-o", "json")[1]
        assert "password" not in out
        return [row for row in json.loads(out) if variable in row["detail"]]

    for name in ("ANTHROPIC_API_KEY", "OPENAI_API_KEY", "GEMINI_API_KEY"):
        monkeypatch.setenv(name, KEY)
    monkeypatch.delenv(variable, raising=False)
    assert warnings("unset") == []
    monkeypatch.setenv(variable, "https://ada:password@gateway.invalid")
    (row,) = warnings("ignored")
    assert row["state"] == "warning" and "`base_url`" in row["fix"]
    assert warnings("stated", "--base-url=https://gateway.invalid") == []

"""A new user's first commands, with a real node, broker, git and sandbox."""

import json
import os
import subprocess
import sys
from contextlib import contextmanager

import httpx2
import pytest

from crewlet.agents.workspaces.sandbox.confinement import why_unavailable
from tests.doubles import Answer, Failure, Vendor
from tests.end_to_end.harness import until

pytestmark = pytest.mark.real

CREWLET = (sys.executable, "-m", "crewlet")
WRONG, RIGHT = "sk-ant-wrong-0123456789", "sk-ant-right-0123456789"


class Terminal:
    def __init__(self, folder):
        self.folder = folder
        self.how = {"cwd": folder, "text": True}
        self.how["env"] = {"PATH": os.environ["PATH"], "HOME": str(folder.parent)}

    def __call__(self, *words, stdin=""):
        done = subprocess.run([*CREWLET, *words], input=stdin, capture_output=True, **self.how)
        assert done.returncode == 0, done.stderr
        return done.stdout

    @contextmanager
    def up(self, *words):
        log = self.folder.parent / "up.log"
        argv = [*CREWLET, "up", "--port", "0", *words]
        with (
            log.open("w") as file,
            subprocess.Popen(argv, stdout=file, stderr=file, **self.how) as up,
        ):
            try:
                until(
                    lambda: up.poll() is not None or (self.folder / ".crewlet/node.lock").exists()
                )
                until(lambda: up.poll() is not None or self.runs())
                yield log
            finally:
                up.terminate()
                print(log.read_text())

    def runs(self):
        return not subprocess.run([*CREWLET, "status"], capture_output=True, **self.how).returncode


@pytest.fixture
def crewlet(tmp_path):
    (tmp_path / "acme").mkdir()
    return Terminal(tmp_path / "acme")


def test_from_an_empty_folder_to_a_merged_commit_with_one_key(crewlet):
    if why_unavailable():
        pytest.skip("the company of `init` needs bubblewrap")
    look = f"echo hello > README; env; cat {crewlet.folder}/.env {crewlet.folder}/company.yaml"
    steps = [("workspace_run", {"command": look}), ("workspace_push", {"message": "Add a README"})]
    with Vendor(*(Answer(calls=[step]) for step in steps), "Pushed.").serving() as vendor:
        crewlet.how["env"]["ANTHROPIC_API_KEY"] = RIGHT
        crewlet("init", "--handler", "agent", "--base-url", vendor.url)
        del crewlet.how["env"]["ANTHROPIC_API_KEY"]
        with crewlet.up() as printed:
            assert "Pushed." in crewlet("send", "dev", "Add a README", "--wait")
            (request,) = json.loads(crewlet("todo", "-o", "json"))
            crewlet("approve", request["id"])
            until(lambda: "Merged into main" in printed.read_text())
    log = [
        "git",
        "-C",
        "app",
        "log",
        "main^2",
        "-1",
        "--format=%an: %s",
        "--stat",
    ]
    commit = subprocess.check_output(log, **crewlet.how)
    assert "Dev: Add a README" in commit and "README | 1 +" in commit
    seen = json.dumps(vendor.seen[-1].messages)
    assert "PATH=" in seen and "ANTHROPIC_API_KEY" not in seen


@pytest.mark.certifies(711)
def test_a_new_key_releases_the_held_seat_without_a_restart(crewlet):
    def step(asked):
        return "Hello." if asked.key == RIGHT else Failure(401, "invalid x-api-key")

    with Vendor(step).serving() as vendor:
        crewlet("init", "--template", "support", "--person", "Ada", "--base-url", vendor.url)
        file = crewlet.folder / "company.yaml"
        spare = '  spare: {openai: x, base_url: "http://127.0.0.1:9/${PATH_TOKEN}"}\n'
        file.write_text(file.read_text().replace("models:\n", f"models:\n{spare}"))
        (crewlet.folder / ".env").write_text(f"ANTHROPIC_API_KEY={WRONG}\nPATH_TOKEN=abc\n")
        with crewlet.up() as log:
            crewlet("work", "create", "Say hello", "--assignee", "support")
            until(lambda: "`crewlet secret set ANTHROPIC_API_KEY`" in crewlet("why", "support"))
            url = crewlet("dashboard").partition("#")[0]

            def client(role):
                made = crewlet(
                    "token", "create", role, "--role", role, "--person=ada", "-o", "json"
                )
                login = {"Authorization": f"Bearer {json.loads(made)['token']}"}
                return httpx2.Client(base_url=url, headers=login, trust_env=False, timeout=60)

            with client("admin") as admin, client("viewer") as viewer:

                def set_key(name, who=admin):
                    return who.post("acts/secret.set", json={"name": name, "value": RIGHT})

                assert admin.get("secrets").json()["rows"] == [
                    {"name": "ANTHROPIC_API_KEY", "source": ".env", "seats": ["lead", "support"]}
                ]
                assert set_key("ANTHROPIC_API_KEY", viewer).status_code == 403
                for name in ("PATH_TOKEN", "LD_PRELOAD", "ANTHROPIC_BASE_URL"):
                    assert set_key(name).status_code == 404
                assert set_key("ANTHROPIC_API_KEY").is_success
            until(lambda: "Hello." in crewlet("work", "view", "SUP-1"))
            assert RIGHT not in crewlet("events", "-o", "json") + log.read_text()
            crewlet("work", "edit", "SUP-1", "--state", "review")
            crewlet("work", "create", "Which plan?", "--ask", "ada", "--assignee", "ada")
            crewlet("work", "create", "Sign it", "--assignee", "ada")
            rows = json.loads(crewlet("todo", "-o", "json"))
            assert [(row["id"], row["kind"]) for row in rows] == [
                *(("SUP-2", "asked"), ("SUP-1", "review"), ("SUP-3", "assigned"))
            ]
            assert crewlet("work", "view", "SUP-1", "--web") == f"{url}#/work/SUP-1\n"
    assert (crewlet.folder / ".env").read_text() == f"ANTHROPIC_API_KEY={RIGHT}\nPATH_TOKEN=abc\n"


@pytest.mark.long
@pytest.mark.parametrize("options", [(), ("--quiet",)])
def test_a_bare_up_keeps_running_the_demo_that_its_data_folder_holds(crewlet, options):
    with crewlet.up(*options):
        pass
    crewlet("init")
    with crewlet.up() as log:
        assert "triage" in crewlet("seats")
    assert "to start company.yaml" in log.read_text()


@pytest.mark.long
def test_apply_reads_a_changed_env_file_and_no_command_inherits_it(crewlet):
    role = {"name": "Dev", "handler": {"command": ["sh", "-c", "echo ${T_WORD} $T_WORD."]}}
    (crewlet.folder / "company.yaml").write_text(json.dumps({"name": "A", "roles": [role]}))
    (crewlet.folder / ".env").write_text("T_WORD=old")
    with crewlet.up():
        assert "old ." in crewlet("send", "dev", "hi", "--wait")
        (crewlet.folder / ".env").write_text("T_WORD=new")
        crewlet("apply", "company.yaml")
        assert "new ." in crewlet("send", "dev", "hi", "--wait")
        crewlet("secret", "set", "T_WORD", stdin="newer\n")
        assert "newer ." in crewlet("send", "dev", "hi", "--wait")

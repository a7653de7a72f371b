"""A company of release 0.3.0 with people, artifacts, tables, lessons, skills and a program.

`work` leaves a detached run in the middle of a command, and `finish` lets it go on. They may run in
different processes and versions, in one folder: tests/upgrade does that.
"""

import json
import os
import shutil
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

from support import FILES, poll
from support_agents import api, call, query, run

COMPANY = """
name: Acme
iam: true
first_admin: ada
project: ENG
space: eng
skill_space: skills
artifacts: true
budget: {month: 10 USD}
models:
  main: {openai: priced, base_url: "${MODEL_URL}/v1", price: {input: 1, output: 10}}
roles:
  - {name: Ada, kind: human}
  - name: Dev
    handler: {program: claude, executable: PROGRAM, key: "${MODEL_KEY}", base_url: "${MODEL_URL}"}
    workspace: {repo: ./app, sandbox: off}
"""
SKILL = "---\nname: merging\ndescription: How we merge.\n---\nMerge only if CI is green.\n"


def git(*words):
    identity = ["-c", "user.name=Ada", "-c", "user.email=ada@example.com"]
    return subprocess.check_output(["git", "-C", "app", *identity, *words], text=True)


def write_files():
    program = Path("claude").absolute()
    program.write_text(f"#!{sys.executable} -IS\n{(FILES / 'program.py').read_text()}")
    program.chmod(0o755)
    Path("company.yaml").write_text(COMPANY.replace("PROGRAM", str(program)))
    Path("app").mkdir()
    git("init", "-q", "-b", "main")
    git("commit", "-q", "--allow-empty", "-m", "Start")


@contextmanager
def node(*, killed=False):
    if not Path("company.yaml").exists():
        write_files()
    server = [sys.executable, FILES / "model_server.py"]
    command = [sys.executable, "-m", "crewlet", "up", "company.yaml", "--port", "0", "--quiet"]
    with subprocess.Popen(server, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as model:
        os.environ["MODEL_URL"] = model.stdout.readline().decode().strip()
        os.environ["MODEL_KEY"] = "key-of-the-tests"
        with subprocess.Popen(command) as child:
            try:
                poll(lambda: child.poll() is not None or "http://" in call("status", check=False))
                yield
            finally:
                child.kill() if killed else child.terminate()
    assert killed or child.returncode == 0


def waiting():
    return [path.parent for path in Path(".crewlet").glob("workspaces/seats/*/*/waiting")]


def store():
    """Put something into each store."""
    poll(lambda: "ada" in call("iam", "ls", check=False))
    run("iam add", "kim", "--role", "viewer", "--email", "kim@example.com")
    token = call("token", "create", "laptop", "--role", "operator", "--person", "ada")
    Path("token").write_text(token.strip())
    Path("report").mkdir()
    for text in ("<h1>Draft</h1>", "<h1>Größe</h1>"):
        Path("report/index.html").write_text(text)
        run("artifact publish", "report", "--key", "weekly", "--title", "Weekly")
    Path("leads.csv").write_text("id,name,score\n1,Acme,3\n2,Umbrella,5\n")
    run("data import", "leads", "leads.csv")
    run("data put", "leads", "--id", "2", "score=6")
    run("lesson add", "dev", "Answer in German")
    Path("skills/merging").mkdir(parents=True)
    Path("skills/merging/SKILL.md").write_text(SKILL)
    run("skill import", "skills")
    assert "Hallo." in str(run("send", "dev", "Say hello", "--wait"))
    poll(lambda: query("usage")["total"]["cost_usd"])


def work():
    run("work new", "Mend the form", "-a", "dev")
    poll(waiting)
    poll(lambda: any(row["state"] == "running" for row in query("run ls")))


def documents():
    """What a backup holds."""
    poll(lambda: query("usage")["total"]["cost_usd"])
    shutil.rmtree("copy", ignore_errors=True)
    call("artifact", "get", "weekly", "--to", "copy/report")
    call("skill", "export", "copy/skills")
    files = sorted(path for path in Path("copy").rglob("[!.]*") if path.is_file())
    return {
        "people": run("iam ls"),
        "trail": run("iam trail"),
        "token works": api("GET", "/work")[0],
        "artifacts": run("artifact ls"),
        "files": [[str(path), path.read_text()] for path in files],
        "table": run("data get", "leads"),
        "lessons": [row["text"] for row in run("lesson ls")],
        "skills": [row["name"] for row in run("skill ls")],
        "usage": run("usage")["total"],
    }


def finish():
    (checkout,) = waiting()
    (checkout / "waiting").unlink()
    poll(lambda: "Mended." in json.dumps(query("work show", "ENG-1")["comments"]))
    assert git("log", "--branches", "--not", "main", "--format=%s") == "Mend the form\n"
    assert len(query("run ls")) == 2, "the run was made again"
    poll(lambda: query("usage")["total"]["cost_usd"] == 0.022)

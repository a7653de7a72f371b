"""A company of commit 078e6b54 with checks, merges, attachments and the report.

`work` merges ENG-1 and leaves the request to merge ENG-2 open, and `finish` says yes to it. They
may run in different processes and versions, in one folder: tests/upgrade does that.
"""

import json
import os
import subprocess
import sys
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from support import poll
from support_agents import call, query, run
from support_team import git

COMPANY = """
name: Acme
iam: true
first_admin: ada
project: ENG
space: eng
skill_space: skills
artifacts: true
budget: {month: 10 USD}
notify: {url: "${MODEL_URL}/notices", report: "0 7 1 1 *"}
models:
  main:
    openai: tiny
    base_url: "${MODEL_URL}/v1"
    context_tokens: 99000
    price: {input: 1, output: 10}
roles:
  - {name: Ada, kind: human}
  - name: Dev
    handler: {agent: {models: [main]}}
    workspace: {repo: ./app, sandbox: off, check: echo all is well, merge: ask}
"""


def deliver(key, command):
    return [
        ("workspace_run", {"command": command}),
        ("workspace_push", {"message": f"Do {key}"}),
        ("work_update", {"key": key, "state": "done"}),
    ]


class Model(BaseHTTPRequestHandler):
    """Makes the calls of `steps`, one for each request, and then answers. A step that is a
    function is called in place of an answer. Also takes the notices."""

    steps = []
    requests = []
    notices = []

    def do_POST(self):
        request = self.rfile.read(int(self.headers["Content-Length"])).decode()
        message = {"role": "assistant", "content": "Finished."}
        if self.path == "/notices":
            self.notices.append(request)
        else:
            self.requests.append(request)
            step = self.steps.pop(0) if self.steps else None
            if callable(step):
                step()
            elif step:
                function = {"name": step[0], "arguments": json.dumps(step[1])}
                made = {"id": f"call_{len(request)}", "type": "function", "function": function}
                message = {"role": "assistant", "content": None, "tool_calls": [made]}
        reason = "stop" if message["content"] else "tool_calls"
        usage = {"prompt_tokens": 10_000, "completion_tokens": 100, "total_tokens": 10_100}
        choice = {"index": 0, "message": message, "finish_reason": reason}
        body = json.dumps({"model": "tiny", "choices": [choice], "usage": usage}).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


@contextmanager
def node(*, killed=False):
    model = ThreadingHTTPServer(("127.0.0.1", 0), Model)
    threading.Thread(target=model.serve_forever, daemon=True).start()
    os.environ["MODEL_URL"] = f"http://127.0.0.1:{model.server_port}"
    if not Path("company.yaml").exists():
        Path("company.yaml").write_text(COMPANY)
        Path("app").mkdir()
        git("init", "-q", "-b", "main")
        git("commit", "-q", "--allow-empty", "-m", "Start")
    command = [sys.executable, "-m", "crewlet", "up", "company.yaml", "--port", "0", "--quiet"]
    with subprocess.Popen(command) as child:
        try:
            poll(lambda: child.poll() is not None or "http://" in call("status", check=False))
            poll(lambda: "ada" in call("iam", "ls", check=False))
            yield
        finally:
            child.kill() if killed else child.terminate()
    assert killed or child.returncode == 0


def request_of(key):
    """Wait for the request to merge an item, and return its id."""

    def found():
        rows = [row for row in query("todo") if row["kind"] == "approval"]
        return [row["id"] for row in rows if row["conversation"] == f"tracker:{key}"]

    return poll(found)[0]


def merge(key):
    run("approve", request_of(key))
    poll(lambda: query("work show", key)["state"] == "done")
    poll(lambda: not query("ps"))


def work():
    token = call("token", "create", "laptop", "--role", "operator", "--person", "ada")
    Path("token").write_text(token.strip())
    Path("trace.txt").write_text("Größe: 0\n")
    Model.steps += deliver("ENG-1", "echo one > one.txt")
    run("work new", "Port it to C++", "-a", "dev", "--attach", "trace.txt")
    merge("ENG-1")
    Model.steps += deliver("ENG-2", "echo two > two.txt")
    run("work new", "Port it to C", "-a", "dev")
    request_of("ENG-2")
    poll(lambda: len(query("events", "--type", "work_checked")) >= 2)
    poll(lambda: query("work show", "ENG-2")["turns"] and not query("ps"))


def finish():
    asked = len(Model.requests)
    merge("ENG-2")
    assert Path("app/two.txt").read_text() == "two\n"
    assert len(git("rev-list", "--merges", "--first-parent", "main").split()) == 2
    assert len(Model.requests) == asked

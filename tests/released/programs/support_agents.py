"""A company of release 0.2.0 with a model seat, tools, a budget, the tracker, pages and the API.

`work` leaves a turn waiting for its approval, and `finish` goes on from there. They may run in
different processes and versions, in one folder: tests/upgrade does that.
"""

import http.client
import io
import json
import os
import runpy
import shutil
import subprocess
import sys
import threading
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from functools import cache, reduce
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from operator import getitem
from pathlib import Path
from urllib.parse import urlsplit

from support import FILES, fields, poll

COMPANY = """
name: Acme
project: ENG
space: eng
budget: {month: 10 USD}
models:
  main: {openai: tiny, base_url: "${MODEL_URL}", price: {input: 1, output: 10}}
tools:
  board:
    command: ["${PYTHON}", board_server.py, "${BOARD}"]
    write: [comment, merge]
    approve: [merge]
roles:
  - {name: Ada, kind: human}
  - {name: Developer, handle: dev, handler: {agent: {models: [main]}}}
  - {name: Clerk, handle: clerk, handler: {python: "clerk:handle"}}
"""
STEPS = [
    ("remember", {"key": "day", "text": "We release on Tuesday."}),
    ("board__comment", {"text": "Fixed in 1.2"}),
    ("work_update", {"key": "ENG-1", "state": "review", "comment": "Please look."}),
    ("page_write", {"title": "Notes", "body": "The form needs a width."}),
    ("board__merge", {"text": "13"}),
]
seen = {}
"""The fields of all answers, by command or route."""


class Model(BaseHTTPRequestHandler):
    """Makes the next of STEPS whose result it has not read. It never streams."""

    requests = []

    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.requests.append(request)
        done = sum(message["role"] == "tool" for message in request["messages"])
        message = {"role": "assistant", "content": "Merged."}
        if done < len(STEPS):
            function = {"name": STEPS[done][0], "arguments": json.dumps(STEPS[done][1])}
            call = {"id": f"call_{done}", "type": "function", "function": function}
            message = {"role": "assistant", "content": None, "tool_calls": [call]}
        reason = "tool_calls" if done < len(STEPS) else "stop"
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


def call(*words, check=True):
    """Run `python -m crewlet WORDS` in this process, and return what it prints."""
    out, err = (io.TextIOWrapper(io.BytesIO(), "utf-8", write_through=True) for _ in range(2))
    sys.argv = ["crewlet", *map(str, words)]
    with redirect_stdout(out), redirect_stderr(err):
        try:
            runpy.run_module("crewlet", run_name="__main__")
        except SystemExit as exit:
            assert not (check and exit.code), (words, exit.code, err.buffer.getvalue())
    return out.buffer.getvalue().decode()


def note(subject, answer):
    seen[subject] = sorted({*seen.get(subject, ()), *fields(answer)})
    return answer


def run(command, *words):
    return note(command, json.loads(call(*command.split(), *words, "-o", "json")))


def query(command, *words):
    """`run` for an answer whose fields depend on the moment."""
    return json.loads(call(*command.split(), *words, "-o", "json"))


@cache
def address():
    return urlsplit(query("dashboard")["url"]).netloc


def api(method, path, body=None, headers=(), token=None):
    """Return the status and the JSON of the answer."""
    token = Path("token").read_text() if token is None else token
    headers = {
        "Authorization": f"Bearer {token}",
        "Content-Type": "application/json",
        **dict(headers),
    }
    connection = http.client.HTTPConnection(address(), timeout=60)
    connection.request(method, path, body and json.dumps(body), headers)
    with connection.getresponse() as response:
        return response.status, json.load(response)


def note_routes():
    for path, methods in api("GET", "/openapi.json")[1]["paths"].items():
        for method, one in methods.items():
            names = [parameter["name"] for parameter in one.get("parameters", ())]
            seen[f"openapi {method} {path}"] = [one.get("operationId", ""), *names]


def keys_in(schema, root, path, within=()):
    """Yield the dotted paths of the keys that a JSON schema allows."""
    if not isinstance(schema, dict) or schema.get("$ref") in within:
        return
    if "$ref" in schema:
        target = reduce(getitem, schema["$ref"].split("/")[1:], root)
        yield from keys_in(target, root, path, (*within, schema["$ref"]))
    for name, inner in schema.get("properties", {}).items():
        yield f"{path}.{name}"
        yield from keys_in(inner, root, f"{path}.{name}", within)
    forms = [form for kind in ("anyOf", "oneOf", "allOf") for form in schema.get(kind, ())]
    for inner in (schema.get("items"), schema.get("additionalProperties"), *forms):
        yield from keys_in(inner, root, path, within)


def note_file_keys():
    for kind in ("company", "node"):
        schema = json.loads(call("schema", kind))
        seen[f"keys of the {kind} file"] = sorted(set(keys_in(schema, schema, "")))


@contextmanager
def node(*, killed=False):
    model = ThreadingHTTPServer(("127.0.0.1", 0), Model)
    threading.Thread(target=model.serve_forever, daemon=True).start()
    os.environ["MODEL_URL"] = f"http://127.0.0.1:{model.server_port}/v1"
    os.environ.update(PYTHON=sys.executable, BOARD=str(Path("board.txt").absolute()))
    Path("company.yaml").write_text(COMPANY)
    for name in ("board_server.py", "clerk.py"):
        shutil.copy(FILES / name, name)
    command = [sys.executable, "-m", "crewlet", "up", "company.yaml", "--port", "0", "--quiet"]
    with subprocess.Popen(command) as child:
        try:
            poll(lambda: child.poll() is not None or "http://" in call("status", check=False))
            yield
        finally:
            child.kill() if killed else child.terminate()
    assert killed or child.returncode == 0


def work():
    Path("token").write_text(call("token", "create", "ada", "--role", "operator").strip())
    Path("runbook.md").write_text("Roll back first.\n")
    run("page new", "eng/Runbook", "-F", "runbook.md")
    run("work new", "Sign-up is blank", "-a", "dev")
    poll(lambda: query("run ls") and "suspend" in str(query("turn ls", "--seat", "dev")))
    assert "comment done; filed ENG-2" in str(run("send", "clerk", "file it", "--wait"))
    assert Path("board.txt").read_text() == "comment Fixed in 1.2\ncomment by the clerk\n"
    # The question and the item's cost are written after the turn.
    poll(lambda: len(query("work show", "ENG-1")["comments"]) == 2)
    poll(lambda: query("work show", "ENG-1")["turns"])


def documents():
    """What a backup holds."""
    return {
        "items": [run("work show", key) for key in ("ENG-1", "ENG-2")],
        "pages": [run("page show", f"eng/{title}") for title in ("Runbook", "Notes", "Checklist")],
        "version": run("page show", "eng/Checklist", "--version", 1),
    }


def state():
    """What only the data folder holds."""
    (waiting,) = run("run ls")
    return {
        "question": run("run show", "dev", waiting["run_id"]),
        "spent": [(row["window"], row["spent"]) for row in run("budget ls")],
        "log": run("seat log", "dev", "tracker:ENG-1"),
        "tokens": run("token ls"),
        "turn": run("turn ls", "--seat", "dev"),
    }


def finish():
    (waiting,) = query("run ls")
    answer = {"handle": "dev", "run_id": waiting["run_id"], "text": "yes"}
    assert api("POST", "/acts/run.answer", answer)[0] == 200
    poll(lambda: "Merged." in str(query("seat log", "dev", "tracker:ENG-1")))
    board = Path("board.txt").read_text()
    assert board == "comment Fixed in 1.2\ncomment by the clerk\nmerge 13\n", board
    assert "We release on Tuesday." in json.dumps(Model.requests[-1])
    assert query("work show", "ENG-1")["comments"][0]["text"] == "Please look."

"""Does the README's job with the `crewlet` on the PATH: `init`, `doctor` and one merge.

    python tests/first_job.py [--service]

The model is scripted. This file needs only the standard library, so it can try any installation.
`--service` runs the node under the user's real service manager, and installs it twice.
"""

import json
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

WITHIN_S = 300
STEPS = [
    ("workspace_run", {"command": "echo '# App' > README.md"}),
    ("workspace_push", {"message": "Add a README"}),
    ("work_update", {"key": "ENG-1", "state": "done"}),
]


def answer_to(request):
    tools = [tool["function"]["name"] for tool in request.get("tools", ())]
    done = sum(message["role"] == "tool" for message in request["messages"])
    steps = STEPS if "workspace_push" in tools else [(name, {}) for name in tools[:1]]
    if done >= len(steps):
        return {"message": {"role": "assistant", "content": "Done."}, "finish_reason": "stop"}
    name, arguments = steps[done]
    function = {"name": name, "arguments": json.dumps(arguments)}
    calls = [{"id": f"call_{done}", "type": "function", "function": function}]
    return {"message": {"role": "assistant", "tool_calls": calls}, "finish_reason": "tool_calls"}


class Model(BaseHTTPRequestHandler):
    def do_GET(self):
        self._send({"data": [{"id": "scripted"}]})

    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["content-length"])))
        self._send({"choices": [answer_to(request)]})

    def _send(self, content):
        self.send_response_only(200)
        self.send_header("content-type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(content).encode())


def run(folder, line):
    print(f"$ {line}", flush=True)
    subprocess.run(line, shell=True, cwd=folder, check=True, timeout=WITHIN_S)


def wait_for(folder, line):
    deadline = time.monotonic() + WITHIN_S
    while subprocess.run(line, shell=True, cwd=folder, capture_output=True).returncode:
        if time.monotonic() > deadline:
            sys.exit(f"this did not succeed within {WITHIN_S} s: {line}")
        time.sleep(1)


def make_repository(folder):
    folder.mkdir()
    (folder / "Makefile").write_text(".PHONY: test\ntest:\n\tgrep hello hello.txt\n")
    (folder / "hello.txt").write_text("hello\n")
    run(folder, "git init -qb main && git add .")
    run(folder, "git -c user.name=Test -c user.email=test@example.org commit -qm Start")


@contextmanager
def in_a_terminal(folder):
    with subprocess.Popen(["crewlet", "up"], cwd=folder) as node:
        try:
            wait_for(folder, "crewlet work ls")
            yield
        finally:
            node.terminate()


@contextmanager
def as_a_service(folder):
    try:
        run(folder, "crewlet service install && crewlet service install")
        yield
    finally:
        run(folder, "crewlet service uninstall")


def main(folder, node):
    model = ThreadingHTTPServer(("127.0.0.1", 0), Model)
    threading.Thread(target=model.serve_forever, daemon=True).start()
    make_repository(folder / "app")
    endpoint = f"--base-url http://127.0.0.1:{model.server_port}/v1"
    run(folder, f"crewlet init -y --repo app --provider openai --model scripted {endpoint}")
    run(folder, "crewlet doctor")
    with node(folder):
        run(folder, 'crewlet work new "Add a README" --assignee dev')
        wait_for(folder, "crewlet report | grep 'crewlet approve'")
        run(folder, "crewlet report | grep -o 'crewlet approve [^ ]*' | sh")
        wait_for(folder, "git -C app cat-file -e main:README.md")
        run(folder, "git -C app log --oneline")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="acme") as name:
        main(Path(name).resolve(), as_a_service if "--service" in sys.argv else in_a_terminal)

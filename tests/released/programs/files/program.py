"""Prints what Claude Code prints. Asked to mend, it waits until its file `waiting` is deleted."""

import http.client
import json
import os
import subprocess
import sys
import time
from pathlib import Path

answer = "Hallo."
if "Mend the form" in sys.stdin.read():
    waiting = Path("waiting").absolute()
    waiting.touch()
    give_up = time.monotonic() + 600  # a failed test must not leave this process behind
    while waiting.exists():
        assert time.monotonic() < give_up
        time.sleep(0.05)
    Path("form.txt").write_text("mended\n")
    for words in (
        ["add", "."],
        ["commit", "-qm", "Mend the form"],
        ["push", "-q", "origin", "HEAD"],
    ):
        subprocess.run(["git", *words], check=True)
    answer = "Mended."

host, _, path = os.environ["ANTHROPIC_BASE_URL"].removeprefix("http://").partition("/")
body = {"model": "priced", "max_tokens": 100, "messages": [{"role": "user", "content": "Go"}]}
client = http.client.HTTPConnection(host)
client.request("POST", f"/{path}/v1/messages", json.dumps(body))
assert b"usage" in client.getresponse().read()
print(json.dumps({"type": "result", "result": answer}))

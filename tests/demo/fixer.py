"""A stand-in for Claude Code that commits in its checkout and uses the seat's tools."""

import http.client
import json
import subprocess
import sys
from pathlib import Path


def sh(script):
    return subprocess.check_output(["sh", "-ec", script], text=True).strip()


def call(tool, **arguments):
    config = json.loads(Path(sys.argv[sys.argv.index("--mcp-config") + 1]).read_text())
    host, _, path = config["mcpServers"]["crewlet"]["url"].removeprefix("http://").partition("/")
    params = {"name": f"github__{tool}", "arguments": arguments}
    request = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params}
    client = http.client.HTTPConnection(host)
    client.request("POST", f"/{path}", json.dumps(request))
    result = json.loads(client.getresponse().read().decode().rpartition("data: ")[2])["result"]
    assert not result.get("isError"), result


if "Please add a test" in sys.stdin.read():
    sh("test -f fix; touch test; git add .; git commit -qm 'Add a test'; git push -q")
    call("add_issue_comment", number=8, body="Added a test.")
else:
    sh("touch fix; git add .; git commit -qm 'Fix the crash'; git push -q")
    call("create_pull_request", head=sh("git branch --show-current"))
print(json.dumps({"type": "result", "result": "pushed", "total_cost_usd": 0.25}))

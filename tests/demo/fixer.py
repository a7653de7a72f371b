"""A stand-in for Claude Code that commits in its checkout and uses the seat's tools."""

import json
import subprocess
import sys


def sh(script):
    return subprocess.check_output(["sh", "-ec", script], text=True).strip()


def call(tool, **arguments):
    server = json.loads(sys.argv[sys.argv.index("--mcp-config") + 1])["mcpServers"]["crewlet"]
    argv, pipes = (
        [server["command"], *server["args"]],
        {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE},
    )
    with subprocess.Popen(argv, env=server["env"], text=True, **pipes) as mcp:

        def ask(method, **params):
            request = {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}
            print(json.dumps(request), file=mcp.stdin, flush=True)
            return json.loads(mcp.stdout.readline())["result"]

        client = {"name": "fixer", "version": "1"}
        ask("initialize", protocolVersion="2025-06-18", capabilities={}, clientInfo=client)
        result = ask("tools/call", name=f"github__{tool}", arguments=arguments)
        assert not result.get("isError"), result


if "Please add a test" in sys.stdin.read():
    sh("test -f fix; touch test; git add .; git commit -qm 'Add a test'; git push -q")
    call("add_issue_comment", number=8, body="Added a test.")
else:
    sh("touch fix; git add .; git commit -qm 'Fix the crash'; git push -q")
    call("create_pull_request", head=sh("git branch --show-current"))
print(json.dumps({"type": "result", "result": "pushed", "total_cost_usd": 0.25}))

"""An MCP server with GitHub's tool names: `python forge.py CALLS_FILE REPOSITORY`.

It appends each call to the file. `merge_pull_request` moves `trunk` to the pull request's branch.
"""

import json
import os
import subprocess
import sys
from pathlib import Path

CALLS, REPOSITORY = Path(sys.argv[1]), sys.argv[2]
TOOLS = [
    "add_issue_comment",
    "issue_write",
    "create_pull_request",
    "pull_request_review_write",
    "merge_pull_request",
]


def answer(method, params):
    if method == "initialize":
        info = {"name": "forge", "version": "1"}
        return {"protocolVersion": "2025-06-18", "capabilities": {"tools": {}}, "serverInfo": info}
    if method == "tools/list":
        return {"tools": [{"name": name, "inputSchema": {"type": "object"}} for name in TOOLS]}
    if params["name"] == "merge_pull_request":
        calls = map(json.loads, CALLS.read_text().splitlines())
        head = next(call["head"] for call in calls if "head" in call)
        subprocess.run(["git", "-C", REPOSITORY, "branch", "-f", "trunk", head], check=True)
    call = {"by": os.environ["ACCOUNT"], "tool": params["name"], **params["arguments"]}
    with CALLS.open("a") as file:
        print(json.dumps(call), file=file)
    return {"content": [{"type": "text", "text": "done"}]}


for line in sys.stdin:
    if "id" in (request := json.loads(line)):
        body = {"error": {"code": -32601, "message": "Method not found"}}
        if request["method"] in ("initialize", "tools/list", "tools/call"):
            body = {"result": answer(request["method"], request.get("params"))}
        print(json.dumps({"jsonrpc": "2.0", "id": request["id"], **body}), flush=True)

"""An MCP server over stdio that uses only the standard library: `python -S tiny_server.py FILE`.

`comment` appends a line to FILE and `comments` reads it. The other tools misbehave. Variables:
EXTRA_TOOLS (names, or a number), START (`crash`, `hang`, `banner`, `gate`), AFTER_WRITE_S,
AT_PROBE (`die`, `hang`), and JSON that is added to the handshake (STARTED) or the tools (LISTED).
As extra tools, `echo` returns its argument `result`, `slow` reports progress and `ask` asks.
"""

import json
import os
import sys
import time
from pathlib import Path

FILE = sys.argv[1]
NAMES = ["comment", "comments", "about", "hang", "die", "garbage", "big", "change", "error"]
HINTS = {"comment": False, "comments": True}


def send(**message):
    sys.stdout.write(json.dumps({"jsonrpc": "2.0", **message}) + "\n")
    sys.stdout.flush()


def comments():
    return Path(FILE).read_text() if Path(FILE).exists() else ""


def call(name, arguments):
    if name == "comment":
        with Path(FILE).open("a") as file:
            file.write(arguments["text"] + "\n")
        time.sleep(float(os.environ.get("AFTER_WRITE_S", "0")))
        return f"comment {len(comments().splitlines())} added"
    if name == "about":
        facts = {"pid": os.getpid(), "nice": os.nice(0), "cwd": str(Path.cwd()), "argv": sys.argv}
        return json.dumps({**facts, "env": dict(os.environ), "arguments": arguments})
    if name == "ask":
        call("comment", {"text": "asking"})
        form = {"type": "object", "properties": {"count": {"type": "integer"}}}
        params = {"message": "How many?", "requestedSchema": form}
        send(id="question", method="elicitation/create", params=params)
        return json.dumps(answer_to("question")["result"])
    if name == "hang":
        time.sleep(600)
    if name == "die":
        sys.exit("out of luck")
    if name == "garbage":
        print("<html>\n" * arguments["lines"], end="", flush=True)
    if name == "big":
        return "x" * arguments["size"]
    if name == "change":
        NAMES.remove("change")
        NAMES.append("added")
        if arguments.get("notify"):
            send(method="notifications/tools/list_changed")
    return comments()


def answer_to(id):
    for line in sys.stdin:
        if (message := json.loads(line)).get("id") == id:
            return message
        serve(message)
    sys.exit()


def report_progress(token):
    """Until FILE.open exists."""
    while not Path(f"{FILE}.open").exists():
        report = {"progressToken": token, "progress": 3, "total": 10, "message": "copying"}
        send(method="notifications/progress", params=report)
        time.sleep(0.01)


def listed(name):
    schema = {"type": "object", "properties": {"text": {"type": "string"}}}
    hint = {"annotations": {"readOnlyHint": HINTS[name]}} if name in HINTS else {}
    tool = {"name": name, "description": f"The tool {name}.", "inputSchema": schema, **hint}
    return tool | json.loads(os.environ.get("LISTED", "{}")).get(name, {})


def answer(method, params):
    if method == "server/discover" and (how := os.environ.get("AT_PROBE")):
        call(how, {})
    if method == "initialize":
        info = {"name": "tiny", "version": "1"}
        facts = {"capabilities": {"tools": {"listChanged": True}}, "serverInfo": info}
        facts |= json.loads(os.environ.get("STARTED", "{}"))
        return {"result": {"protocolVersion": "2025-06-18", **facts}}
    if method == "tools/list":
        start = int(params.get("cursor") or 0)
        more = {"nextCursor": str(start + 200)} if start + 200 < len(NAMES) else {}
        return {"result": {"tools": [listed(name) for name in NAMES[start : start + 200]], **more}}
    if method != "tools/call":
        return {"error": {"code": -32601, "message": "Method not found"}}
    name, arguments = params["name"], params.get("arguments") or {}
    if name == "error" or name not in NAMES:
        return {"error": {"code": arguments.get("code", -32602), "message": f"no {name} today"}}
    if name == "echo":
        return {"result": arguments["result"]}
    if name == "slow":
        report_progress(params["_meta"]["progressToken"])
    return {"result": {"content": [{"type": "text", "text": call(name, arguments)}]}}


def start():
    extra, how = os.environ.get("EXTRA_TOOLS", ""), os.environ.get("START")
    NAMES.extend([f"tool_{n}" for n in range(int(extra))] if extra.isdigit() else extra.split())
    with Path(f"{FILE}.starts").open("a") as file:
        file.write(f"{os.getpid()}\n")
    if how == "crash":
        sys.exit(f"starting\nError: the token {os.environ.get('TOKEN')} has expired")
    if how == "hang":
        time.sleep(600)
    if how == "banner":
        print("Welcome!", flush=True)
    while how == "gate" and not Path(f"{FILE}.open").exists():
        time.sleep(0.01)


def serve(request):
    if "id" in request and "method" in request:
        send(id=request["id"], **answer(request["method"], request.get("params") or {}))


if __name__ == "__main__":
    start()
    answer_to("the end")

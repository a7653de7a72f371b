"""An MCP server over stdio that uses only the standard library: `python -S tiny_server.py FILE`.

`comment` appends a line to FILE and `comments` reads it. The other tools misbehave. Variables:
EXTRA_TOOLS (names, or a number), START (`crash`, `hang`, `banner`, `gate`) and AFTER_WRITE_S.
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
        return json.dumps({"pid": os.getpid(), "nice": os.nice(0), "env": dict(os.environ)})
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


def listed(name):
    schema = {"type": "object", "properties": {"text": {"type": "string"}}}
    hint = {"annotations": {"readOnlyHint": HINTS[name]}} if name in HINTS else {}
    return {"name": name, "description": f"The tool {name}.", "inputSchema": schema, **hint}


def answer(method, params):
    if method == "initialize":
        info = {"name": "tiny", "version": "1"}
        facts = {"capabilities": {"tools": {"listChanged": True}}, "serverInfo": info}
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


if __name__ == "__main__":
    start()
    for line in sys.stdin:
        request = json.loads(line)
        if "id" in request:
            send(id=request["id"], **answer(request["method"], request.get("params") or {}))

"""The issue board as an MCP server over stdio: `python board_server.py FILE`.

It acts as the account in `BOARD_USER`, or as `octo-hire` for a seat that was added without one. It
runs as a script, without importing the package.
"""

import json
import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING or __package__:
    from crewlet.demo.board import Board, Json, Refused
else:
    from board import Board, Refused

PROTOCOL: Final = "2025-06-18"
METHOD_NOT_FOUND: Final = -32601

TOOLS: Final[dict[str, tuple[str, dict[str, type]]]] = {
    "get_items": ("List all issues and pull requests.", {}),
    "get_file": ("Read a file of the repository.", {"path": str}),
    "add_comment": ("Comment on an issue or pull request.", {"number": int, "text": str}),
    "add_label": ("Label an issue.", {"number": int, "label": str}),
    "assign": ("Assign an issue.", {"number": int, "login": str}),
    "open_pull_request": (
        "Propose a fix for the issue `closes`. `files` maps paths to their new content.",
        {"title": str, "closes": int, "files": dict},
    ),
    "push": ("Change files of a pull request.", {"number": int, "files": dict}),
    "review": ("Approve or request changes.", {"number": int, "approve": bool, "text": str}),
    "merge": ("Merge an approved pull request, and close its issue.", {"number": int}),
}
"""The description and the parameters of each tool."""

_TYPES: Final = {str: "string", int: "integer", bool: "boolean", dict: "object"}


def call(board: Board, user: str, name: str, arguments: Json) -> Json:
    """Run a tool. Each result has the board's items. Raises Refused."""
    if name not in TOOLS:
        raise Refused(f"there is no tool {name}")
    parameters = TOOLS[name][1]
    if {key: type(value) for key, value in arguments.items()} != parameters:
        wanted = ", ".join(f"{key} ({_TYPES[kind]})" for key, kind in parameters.items())
        raise Refused(f"{name} takes {wanted or 'no arguments'}")
    if name == "get_file":
        files = board.files()
        if arguments["path"] not in files:
            raise Refused(f"no such file; there are {', '.join(files)}")
        return {"content": files[arguments["path"]], "items": board.items()}
    if name != "get_items":
        board.add(name, user, **arguments)
    return {"items": board.items()}


def _definition(name: str) -> Json:
    about, parameters = TOOLS[name]
    properties = {key: {"type": _TYPES[kind]} for key, kind in parameters.items()}
    return {
        "name": name,
        "description": about,
        "inputSchema": {"type": "object", "properties": properties, "required": list(parameters)},
        "annotations": {"readOnlyHint": name.startswith("get_")},
    }


def answer(board: Board, user: str, method: str, params: Json) -> Json:
    """Return the `result` or the `error` of a request."""
    result: dict[str, Any] = {}
    if method == "initialize":
        info = {"name": "crewlet-demo-board", "version": "1"}
        result = {"protocolVersion": PROTOCOL, "capabilities": {"tools": {}}, "serverInfo": info}
    elif method == "tools/list":
        result = {"tools": [_definition(name) for name in TOOLS]}
    elif method == "tools/call":
        try:
            text = json.dumps(call(board, user, params["name"], params.get("arguments") or {}))
        except Refused as refusal:
            text = str(refusal)
            result = {"isError": True}
        result["content"] = [{"type": "text", "text": text}]
    elif method != "ping":
        return {"error": {"code": METHOD_NOT_FOUND, "message": "Method not found"}}
    return {"result": result}


def main() -> None:
    board = Board(Path(sys.argv[1]))
    user = os.environ.get("BOARD_USER", "octo-hire")
    for line in sys.stdin:
        request = json.loads(line)
        if "id" in request and "method" in request:
            body = answer(board, user, request["method"], request.get("params") or {})
            print(json.dumps({"jsonrpc": "2.0", "id": request["id"], **body}), flush=True)


if __name__ == "__main__":
    main()

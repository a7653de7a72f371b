"""An MCP server over stdio, built on the `mcp` package: `python counting_server.py FILE [PORT]`.

`comment` appends a line to FILE and `comments` reads it. With PORT it serves HTTP on loopback.
tests/agents/tools/tiny_server.py has the same two tools and starts much faster.
"""

import os
import sys
import time
from pathlib import Path

from mcp.server.mcpserver import MCPServer
from mcp.types import ToolAnnotations

server = MCPServer("counting", log_level="ERROR")


@server.tool(annotations=ToolAnnotations(read_only_hint=True))
def comments() -> str:
    """Return all comments, one on each line."""
    path = Path(sys.argv[1])
    return path.read_text() if path.exists() else ""


@server.tool(annotations=ToolAnnotations(read_only_hint=False))
def comment(text: str) -> str:
    """Add a comment."""
    with Path(sys.argv[1]).open("a") as file:
        file.write(text + "\n")
    time.sleep(float(os.environ.get("AFTER_WRITE_S", "0")))
    return f"comment {len(comments().splitlines())} added"


if __name__ == "__main__":
    if len(sys.argv) > 2:
        server.run("streamable-http", host="127.0.0.1", port=int(sys.argv[2]))
    else:
        server.run()

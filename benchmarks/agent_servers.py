"""The scripted model endpoint and the MCP server of the `agents` benchmark.

`python -m benchmarks.agent_servers` serves both on loopback, prints their ports, and ends when its
standard input closes. The endpoint keeps no state: the prompt names a tool and a number of calls.
"""

import asyncio
import json
import re
import socket
import sys
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

MODEL: Final = "scripted"
SYSTEM: Final = "You work on an issue board."
LOCAL: Final = "echo_text"
READ: Final = "read_issue"
WRITE: Final = "add_comment"
RESULT: Final = "result " + "x" * 493
DONE: Final = "done"

_ORDER: Final = re.compile(r"Call (\w+) (\d+) times")


@dataclass(frozen=True)
class Urls:
    model: str
    tools: str


def prompt_for(tool: str, calls: int) -> str:
    return f"Call {tool} {calls} times."


def answer_to(request: dict[str, Any]) -> dict[str, Any]:
    """The next call, or DONE. A wrong tool result ends the turn with another text."""
    messages = request["messages"]
    prompt = next(one["content"] for one in reversed(messages) if one["role"] == "user")
    tool, calls = _ORDER.findall(str(prompt))[-1]
    results = [str(one["content"]) for one in messages if one["role"] == "tool"]
    if wrong := [text for text in results if RESULT not in text]:
        return {"role": "assistant", "content": f"a call failed: {wrong[0]}"}
    if len(results) == int(calls):
        return {"role": "assistant", "content": DONE}
    names = (one["function"]["name"] for one in request["tools"])
    function = {
        "name": next(name for name in names if name.endswith(tool)),
        "arguments": json.dumps({"text": f"step {len(results)}"}),
    }
    call = {"id": f"call_{len(results)}", "type": "function", "function": function}
    return {"role": "assistant", "content": None, "tool_calls": [call]}


def _response(request: bytes) -> bytes:
    message = answer_to(json.loads(request))
    reason = "tool_calls" if "tool_calls" in message else "stop"
    completion = {
        "id": "chatcmpl-1",
        "object": "chat.completion",
        "created": 1,
        "model": MODEL,
        "choices": [{"index": 0, "message": message, "finish_reason": reason}],
        "usage": {"prompt_tokens": 100, "completion_tokens": 10, "total_tokens": 110},
    }
    body = json.dumps(completion).encode()
    head = b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n"
    return head % len(body) + body


async def _serve_model(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with suppress(asyncio.IncompleteReadError, ConnectionError):
        while True:
            head = await reader.readuntil(b"\r\n\r\n")
            if head.startswith(b"GET"):  # a client asks for the model's context size
                writer.write(b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n")
                continue
            length = int(head.lower().partition(b"content-length:")[2].split()[0])
            writer.write(_response(await reader.readexactly(length)))
    writer.close()


def _tool_app(comments: Any) -> Any:
    from mcp.server.mcpserver import MCPServer

    server = MCPServer("board", log_level="ERROR")

    @server.tool(name=READ, structured_output=False)
    async def read(text: str) -> str:
        """Read an issue."""
        return RESULT

    @server.tool(name=WRITE, structured_output=False)
    async def write(text: str) -> str:
        """Add a comment."""
        comments.write(f"{text}\n".encode())
        return RESULT

    return server.streamable_http_app()


async def _serve() -> None:
    import uvicorn

    model = await asyncio.start_server(_serve_model, "127.0.0.1", 0)
    with tempfile.TemporaryFile(buffering=0) as comments:
        listener = socket.create_server(("127.0.0.1", 0))
        # Inherited by connections; without it, each answer waits 40 ms for a delayed ack.
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        config = uvicorn.Config(
            _tool_app(comments),
            log_level="critical",
            timeout_keep_alive=600,
            timeout_graceful_shutdown=1,
        )
        tools = uvicorn.Server(config)
        serving = asyncio.create_task(tools.serve([listener]))
        print(model.sockets[0].getsockname()[1], listener.getsockname()[1], flush=True)
        await asyncio.to_thread(sys.stdin.read)
        tools.should_exit = True
        await serving


@asynccontextmanager
async def open_servers() -> AsyncIterator[Urls]:
    """Run both in another process, so that their CPU time is not counted."""
    pipe, root = asyncio.subprocess.PIPE, Path(__file__).parent.parent
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-m", __name__, stdin=pipe, stdout=pipe, cwd=root
    )
    assert process.stdin is not None and process.stdout is not None
    try:
        model, tools = map(int, (await process.stdout.readline()).split())
        yield Urls(f"http://127.0.0.1:{model}/v1", f"http://127.0.0.1:{tools}/mcp")
    finally:
        process.stdin.close()
        await process.wait()


if __name__ == "__main__":
    asyncio.run(_serve())

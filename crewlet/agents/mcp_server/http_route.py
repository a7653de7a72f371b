"""The gateway's route `/mcp`, at which an agent program calls the turn's tools.

It speaks MCP's streamable HTTP without a session. No request depends on an earlier one, so another
node can answer the next request after a restart.

Call `load_protocol` before importing this module.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import suppress
from typing import Any, Final

import msgspec
from msgspec import UNSET, Struct, UnsetType

from actors.tasks import Tasks
from crewlet.agents.gateway.exchange import Exchange, Refusal
from crewlet.agents.mcp_server.protocol import described, result_of
from crewlet.agents.mcp_server.served import MAX_LINE_BYTES, ServedTools
from crewlet.agents.models.reply import Json
from crewlet.common.redaction import redacted
from crewlet.common.version import __version__
from crewlet.turns.contract.tool import instructions_of

VERSIONS: Final = ("2025-11-25", "2025-06-18", "2025-03-26")
KEEP_ALIVE_S: Final = 15.0
"""How often a slow call sends a keep-alive comment. Clients give up on a silent answer."""

MAX_CALLS: Final = 64

_NO_METHOD = -32601
_INTERNAL = -32603


class _Params(Struct, rename="camel"):
    name: str = ""
    arguments: dict[str, Any] | None = None
    protocol_version: str = ""


class _Message(Struct):
    method: str = ""
    id: int | str | UnsetType = UNSET
    params: _Params | None = None


class McpRoute:
    """Answers MCP requests. A call outlives its client's connection, until `calls` are stopped."""

    def __init__(self, served: ServedTools) -> None:
        self._served = served
        self.calls = Tasks()

    async def __call__(self, exchange: Exchange) -> None:
        if exchange.method != "POST":
            raise Refusal(405, "this MCP server has no session and no stream of its own")
        body = await exchange.whole_body(MAX_LINE_BYTES)
        try:
            message = msgspec.json.decode(body, type=_Message)
        except (ValueError, RecursionError) as error:
            raise Refusal(400, f"this is not one JSON-RPC message: {error}") from None
        if message.id is UNSET or not message.method:
            await exchange.answer(202, b"")
            return
        if len(self.calls) >= MAX_CALLS:
            raise Refusal(429, f"{MAX_CALLS} calls are under way")
        reply = self.calls.start(self._reply(message))
        if (await asyncio.wait([reply], timeout=KEEP_ALIVE_S))[0]:
            await exchange.answer(200, reply.result(), b"application/json")
        else:
            await exchange.stream(200, [(b"content-type", b"text/event-stream")], _events(reply))

    async def _reply(self, message: _Message) -> bytes:
        try:
            result = await self._result(message.method, message.params or _Params())
            missing = {"code": _NO_METHOD, "message": "Method not found"}
            reply = {"error": missing} if result is None else {"result": result}
        except Exception as error:  # `TurnTools` has noted how it affects the turn
            reply = {"error": {"code": _INTERNAL, "message": redacted(str(error))}}
        return msgspec.json.encode({"jsonrpc": "2.0", "id": message.id, **reply})

    async def _result(self, method: str, params: _Params) -> Json | None:
        """Return the result of an MCP method, or None if this server lacks the method."""
        match method:
            case "initialize":
                asked = params.protocol_version
                about: Json = {
                    "protocolVersion": asked if asked in VERSIONS else VERSIONS[0],
                    "capabilities": {"tools": {}},
                    "serverInfo": {"name": "crewlet", "version": __version__},
                }
                with suppress(Exception):  # the request for the tools gets the error
                    if instructions := instructions_of(await self._served.tools()):
                        about["instructions"] = instructions
                return about
            case "ping":
                return {}
            case "tools/list":
                return {"tools": [_plain(described(one)) for one in await self._served.tools()]}
            case "tools/call":
                result = await self._served.call(params.name, params.arguments or {})
                return _plain(result_of(result))
        return None


async def _events(reply: asyncio.Task[bytes]) -> AsyncIterator[bytes]:
    """Yield keep-alive comments until the reply is ready, and then the reply as an event."""
    while not reply.done():
        yield b": working\n\n"
        await asyncio.wait([reply], timeout=KEEP_ALIVE_S)
    yield b"event: message\ndata: %b\n\n" % reply.result()


def _plain(model: Any) -> Json:
    found: Json = model.model_dump(mode="json", by_alias=True, exclude_unset=True)
    return found

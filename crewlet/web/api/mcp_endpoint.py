"""`POST /operator/mcp`: tools for a person's assistant, as streamable HTTP without a session."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

import msgspec
from starlette.requests import Request
from starlette.types import Message, Receive, Scope, Send

from actors.admin import Caller, Refused
from crewlet.agents.mcp_server.listener import load_protocol
from crewlet.agents.mcp_server.served import ServedTools
from crewlet.turns.contract.tool import Tool, ToolResult
from crewlet.web.api.guard import Login, json_body
from crewlet.web.api.redact import masked_document, redacted_json
from crewlet.web.api.refusals import failure_of
from crewlet.web.api.verb_runner import caller_of

BODY_BYTES: Final = 4 * 1024 * 1024
MAX_CONCURRENT_CALLS: Final = 32


class OperatorMcp:
    """Each request gets a server of its own, with the tools of its token's role."""

    def __init__(self, login: Login, tools_of: Callable[[Caller], ServedTools]) -> None:
        self._login = login
        self._tools_of = tools_of
        self._calls = 0

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        request = Request(scope, receive)
        grant = await self._login.grant_of(request)
        if grant.kind != "token":
            why = "send a token of `crewlet token create` as `Authorization: Bearer TOKEN`"
            raise Refused("unauthorized", why)
        if self._calls >= MAX_CONCURRENT_CALLS:
            raise Refused(
                "too_many", f"{MAX_CONCURRENT_CALLS} MCP calls are running on this node; try again"
            )
        self._calls += 1
        try:
            message = await json_body(request, BODY_BYTES)
            tools = self._tools_of(caller_of(await self._login.confirmed(grant), "mcp"))
            await _answer(_WithoutSecrets(tools), scope, _replaying_body(message, receive), send)
        finally:
            self._calls -= 1


async def _answer(tools: ServedTools, scope: Scope, receive: Receive, send: Send) -> None:
    await load_protocol()
    from mcp.server.streamable_http_manager import StreamableHTTPSessionManager

    from crewlet.agents.mcp_server.protocol import server_of

    server = await server_of(tools)
    manager = StreamableHTTPSessionManager(server, stateless=True, json_response=True)
    async with manager.run():
        await manager.handle_request(scope, receive, send)


def _replaying_body(body: object, receive: Receive) -> Receive:
    """Return a `receive` that first repeats the body, which was already read to check its size."""
    waiting: list[Message] = [{"type": "http.request", "body": msgspec.json.encode(body)}]

    async def replay() -> Message:
        return waiting.pop() if waiting else await receive()

    return replay


class _WithoutSecrets:
    """Masks a result as the API masks its answers, and keeps the details of a bug in the log."""

    def __init__(self, tools: ServedTools) -> None:
        self._tools = tools

    async def tools(self) -> Sequence[Tool]:
        return await self._tools.tools()

    async def call(self, name: str, arguments: Mapping[str, Any]) -> ToolResult:
        try:
            result = await self._tools.call(name, arguments)
        except Exception as error:
            result = ToolResult(failure_of(error).message, failed=True)
        # The tools of a state log, such as the tracker's, return stored documents as JSON.
        # They are recognised by their `exact_argument`, which other tools lack.
        is_log_tool = any(tool.name == name and tool.exact_argument for tool in await self.tools())
        if is_log_tool and not result.failed:
            text = masked_document(result.text.encode()).decode()
        else:
            text = redacted_json(result.text)
        return msgspec.structs.replace(result, text=text)

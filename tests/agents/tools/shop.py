"""A server built on FastMCP, which runs in the test's event loop on a loopback port."""

import socket
from contextlib import asynccontextmanager
from types import SimpleNamespace

import uvicorn
from mcp import types

PNG = b"\x89PNG\r\n\x1a\n" + b"\0" * 100


def shop(deleted, auth=None):
    from fastmcp import Context, FastMCP
    from fastmcp.tools import ToolResult
    from fastmcp.utilities.types import Image

    server = FastMCP("shop", instructions="Amounts are in cents.", auth=auth)

    @server.tool
    def orders() -> ToolResult:
        return ToolResult(content="Found 1 order.", structured_content={"orders": ["A-17"]})

    @server.tool
    def echo(text: str) -> str:
        return text

    @server.tool
    def chart() -> Image:
        return Image(data=PNG, format="png")

    @server.tool
    def link() -> list[types.ResourceLink]:
        return [types.ResourceLink(type="resource_link", name="report", uri="shop://report/1")]

    @server.resource("shop://report/{number}")
    def report(number: int) -> str:
        return f"The full report {number}"

    @server.tool
    async def delete(ctx: Context) -> str | types.InputRequiredResult:
        if not ctx.input_responses:
            schema = {"type": "object", "properties": {"ok": {"type": "boolean"}}}
            form = types.ElicitRequestFormParams(message="Really delete?", requested_schema=schema)
            return types.InputRequiredResult(input_requests={"q": types.ElicitRequest(params=form)})
        reply = ctx.input_responses["q"]
        deleted.extend([reply.content] if reply.action == "accept" else [])
        return reply.action

    @server.tool
    async def summarise() -> str | types.InputRequiredResult:
        params = types.CreateMessageRequestParams(messages=[], max_tokens=10)
        request = types.CreateMessageRequest(params=params)
        return types.InputRequiredResult(input_requests={"q": request})

    return server


@asynccontextmanager
async def listening(make_app):
    """Serve the application that `make_app(base URL)` returns, and yield that URL."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        base = f"http://127.0.0.1:{listener.getsockname()[1]}"
        config = uvicorn.Config(make_app(base), log_config=None, timeout_graceful_shutdown=0.01)
        server = uvicorn.Server(config)
        config.load()
        server.lifespan = config.lifespan_class(config)
        await server.startup([listener])  # not `serve`, which takes the signals over
        try:
            yield base
        finally:
            await server.shutdown([listener])


@asynccontextmanager
async def open_shop(*, sse=False, oauth=False):
    """Yield the keys of the server, what it has deleted, and its OAuth provider."""
    from fastmcp.server.auth.providers.in_memory import InMemoryOAuthProvider
    from mcp.server.auth.settings import ClientRegistrationOptions, RevocationOptions

    state = SimpleNamespace(deleted=[], auth=None)

    def make_app(base):
        if oauth:
            state.auth = InMemoryOAuthProvider(
                base_url=base,
                client_registration_options=ClientRegistrationOptions(enabled=True),
                revocation_options=RevocationOptions(enabled=True),
            )
        server = shop(state.deleted, state.auth)
        return server.http_app(path="/mcp", transport="sse" if sse else "http")

    async with listening(make_app) as base:
        state.keys = {"url": f"{base}/mcp", "read": ["*"], "write": ["delete", "summarise"]}
        yield state

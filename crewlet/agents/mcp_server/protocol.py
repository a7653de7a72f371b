"""Serves tools on one connection with the `mcp` package. Import it through `load_protocol`."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import suppress
from typing import Any, cast

import structlog
from mcp import types
from mcp.server.lowlevel import Server
from mcp.server.stdio import stdio_server

from crewlet.agents.calls.session import remarks_on
from crewlet.agents.mcp_server.served import MAX_LINE_BYTES, ServedTools
from crewlet.common.version import __version__
from crewlet.turns.contract.tool import Tool, ToolResult, instructions_of

log = structlog.get_logger(__name__)


async def serve(
    reader: asyncio.StreamReader, writer: asyncio.StreamWriter, served: ServedTools
) -> None:
    """Answer requests until the client closes the connection."""
    server = await server_of(served)
    lines = cast(Any, _Lines(reader, writer))
    async with stdio_server(lines, lines) as (incoming, outgoing):
        await server.run(incoming, outgoing, server.create_initialization_options())


async def server_of(served: ServedTools) -> Server[Any]:
    async def list_tools(context: object, params: object) -> types.ListToolsResult:
        return types.ListToolsResult(tools=[described(tool) for tool in await served.tools()])

    async def call_tool(
        context: object, params: types.CallToolRequestParams
    ) -> types.CallToolResult:
        return result_of(await served.call(params.name, params.arguments or {}))

    instructions = ""
    with suppress(Exception):  # the request for the tools gets the error
        instructions = instructions_of(await served.tools())
    return Server(
        "crewlet",
        version=__version__,
        instructions=instructions or None,
        on_list_tools=list_tools,
        on_call_tool=call_tool,
    )


def result_of(result: ToolResult) -> types.CallToolResult:
    """Convert a result for MCP. Its first block is the tool's own text, for a script to parse."""
    texts = [result.text, *remarks_on(result)]
    content: list[types.ContentBlock] = [types.TextContent(type="text", text=one) for one in texts]
    content += (
        types.ImageContent(type="image", data=image.data, mime_type=image.media_type)
        for image in result.images
    )
    return types.CallToolResult(content=content, is_error=result.failed or result.unknown)


def described(tool: Tool) -> types.Tool:
    return types.Tool(
        name=tool.name,
        description=tool.description,
        input_schema={"type": "object", **tool.parameters},
        annotations=types.ToolAnnotations(read_only_hint=not tool.writes),
    )


class _Lines:
    """A connection in the form of the text files that `stdio_server` reads and writes."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer

    async def __aiter__(self) -> AsyncIterator[str]:
        try:
            while line := await self._reader.readline():
                yield line.decode("utf-8", "replace")
        except ConnectionError:
            return
        except ValueError:
            log.warning("mcp_request_too_long", max_bytes=MAX_LINE_BYTES)

    async def write(self, text: str) -> None:
        if not self._writer.is_closing():
            self._writer.write(text.encode())

    async def flush(self) -> None:
        with suppress(ConnectionError):
            await self._writer.drain()

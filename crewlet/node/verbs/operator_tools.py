"""The MCP tools with which an operator's own AI assistant inspects and steers a node.

They are admin verbs, and the tools of the tracker, the pages and the other state logs.
"""

import asyncio
import tempfile
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing, suppress
from pathlib import Path
from typing import Any, Final

import msgspec

from actors.admin import Caller, Failure, Refused
from actors.admin.protocol import AnyVerb
from crewlet.agents.mcp_server.listener import McpSocket, load_protocol
from crewlet.agents.mcp_server.served import ServedTools
from crewlet.framework.domains.calls import author_of
from crewlet.framework.domains.tool_schema import schema_of
from crewlet.framework.domains.tools import AssistantTools
from crewlet.framework.failures import explained
from crewlet.framework.operation import AnyOperation
from crewlet.framework.people import includes, is_local
from crewlet.node.parts import NodeParts
from crewlet.node.verbs.audit import record_act
from crewlet.node.verbs.dispatcher import VerbDispatcher
from crewlet.turns.contract.tool import Tool, ToolResult
from crewlet.web.api.redact import as_shown_to

MAX_RESULT_BYTES: Final = 100_000

ACTS: Final = {
    "send": "Send a task to an agent. It remembers the earlier tasks of a `conversation`.",
    "seat.pause": "Pause an agent; its messages wait. `stop_running` also ends its running turn.",
    "seat.resume": "Resume a paused agent.",
    "seat.tell": "Send a note to an agent's running turn.",
    "dlq.replay": "Deliver dead letters again, by their ids. `dry_run` only reports.",
}
"""The verbs that change something and are offered over HTTP to an operator's token.

An assistant reads text by strangers, which may steer it. So it gets no verb for approvals, lessons,
shares or people.
"""

Explain = Callable[[Exception], Failure | None]
"""Turns a foreseen exception into a failure for the assistant. Returns None for any other."""


def _tool(verb: str, operation: AnyOperation) -> Tool:
    """Describe a verb as a tool.

    `history.turn` becomes `history_turn`, because model providers refuse a dot in a name.
    """
    schema = schema_of(operation.args)
    if (offered := operation.tool_args) is not None:
        fields = schema["properties"]
        schema["properties"] = {k: {**fields[k], "description": v} for k, v in offered.items()}
    if verb == "send":
        for name in ("sender", "traceparent", "for_chat", "automerge"):
            del schema["properties"][name]
    about = operation.tool or ACTS[verb]
    name = verb.replace(".", "_")
    return Tool(name=name, description=about, parameters=schema, writes=operation.acts)


class OperatorTools:
    """Offers admin verbs as tools, and calls them as `caller`.

    A verb is offered if its entry in `operations` has a `tool` description. With `acts`, the verbs
    in ACTS are offered too. `more` has further tools, which are not verbs. A result has one JSON
    object on each line.
    """

    def __init__(
        self,
        verbs: Mapping[str, AnyVerb],
        caller: Caller,
        explain: Explain,
        more: ServedTools | None = None,
        operations: Mapping[str, AnyOperation] | None = None,
        *,
        acts: bool = False,
    ) -> None:
        offered = sorted((operations or {}).items())
        self._verb_tools = {
            verb: _tool(verb, one) for verb, one in offered if one.tool or (acts and verb in ACTS)
        }
        self._other_tools = more
        self._verbs = verbs
        self._caller = caller
        self._explain = explain

    async def tools(self) -> Sequence[Tool]:
        return (
            *self._verb_tools.values(),
            *(await self._other_tools.tools() if self._other_tools else ()),
        )

    async def call(self, name: str, arguments: Mapping[str, Any]) -> ToolResult:
        tools = await self.tools()
        tool = next((tool for tool in tools if tool.name == name), None)
        if tool is None:
            known = ", ".join(tool.name for tool in tools)
            return ToolResult(f"there is no tool {name[:64]!r}; there are: {known}", failed=True)
        verb = next((verb for verb, own in self._verb_tools.items() if own is tool), "")
        if self._other_tools is not None and not verb:
            return await self._other_tools.call(name, arguments)
        if unknown := sorted(set(arguments) - set(tool.parameters["properties"])):
            return ToolResult(f"{name} has no argument {unknown[0][:64]!r}", failed=True)
        if verb == "send":  # an agent must not take it for the person's own words
            arguments = {**arguments, "sender": f"assistant of {self._caller.user}"}
        try:
            return ToolResult(await self._rows(verb, arguments) or "no rows")
        except Exception as error:
            failure = error.failure if isinstance(error, Refused) else self._explain(error)
            if failure is None:
                raise
            return ToolResult(failure.message, failed=True)

    async def _rows(self, verb: str, arguments: Mapping[str, Any]) -> str:
        """Run the verb, and return its rows as lines of JSON, cut at MAX_RESULT_BYTES."""
        text = bytearray()
        args = msgspec.Raw(msgspec.json.encode(arguments))
        async with aclosing(self._verbs[verb].start(args, self._caller)) as rows:
            async for row in rows:
                text += as_shown_to(self._caller, msgspec.json.encode(_coverage_first(row))) + b"\n"
                if len(text) > MAX_RESULT_BYTES:
                    text[MAX_RESULT_BYTES:] = b"\n[cut: ask for fewer rows]"
                    break
        return text.decode("utf-8", "ignore").rstrip()


class _DomainTools:
    """The domains' tools for one caller. Each call of a writing tool is recorded."""

    def __init__(
        self,
        node: NodeParts,
        caller: Callable[[], Awaitable[Caller]],
        *,
        of_turn: bool,
        writes: bool,
    ) -> None:
        self._node = node
        self._caller = caller
        self._is_from_turn = of_turn
        self._writes = writes

    async def tools(self) -> Sequence[Tool]:
        offered = await AssistantTools(self._node.domains, "", of_turn=self._is_from_turn).tools()
        return [tool for tool in offered if self._writes or not tool.writes]

    async def call(self, name: str, arguments: Mapping[str, Any]) -> ToolResult:
        node = self._node
        caller = await self._caller()
        by = author_of(node.company, caller)
        tools = AssistantTools(node.domains, caller.user, of_turn=self._is_from_turn, by=by)
        writes = any(tool.name == name and tool.writes for tool in await self.tools())
        outcome = "failed"
        reply = None
        try:
            result = await tools.call(name, arguments)
            # "left" records that the result of the write is not known.
            outcome = "left" if result.unknown else "refused" if result.failed else "done"
            with suppress(msgspec.DecodeError):
                reply = msgspec.json.decode(result.text) if writes else None
            return result
        finally:
            if writes:
                record_act(node, name, "", outcome, caller, reply)


def assistant_tools(
    node: NodeParts,
    operations: Mapping[str, AnyOperation],
    caller: Caller,
    *,
    of_turn: bool = False,
) -> OperatorTools:
    """Return the tools for the caller: a user of the local socket, or the holder of a token.

    A token gets only what its role allows. `of_turn` says that the call comes from an agent's turn.
    """
    caller = msgspec.structs.replace(caller, transport="mcp", is_person=False)
    dispatcher = VerbDispatcher(node, operations)
    local = is_local(caller)
    writes = local or includes(caller.role, "operator")
    more = _DomainTools(node, lambda: dispatcher.identified(caller), of_turn=of_turn, writes=writes)
    allowed = {
        name: one
        for name, one in operations.items()
        if local or includes(caller.role, one.role or "viewer")
    }
    acts = writes and not local  # the verbs in ACTS are offered only over HTTP
    return OperatorTools(dispatcher.verbs(), caller, explained, more, allowed, acts=acts)


def _coverage_first(row: object) -> object:
    """Move a history answer's coverage to the front, where a cut cannot remove it."""
    if isinstance(row, msgspec.Struct) and hasattr(row, "coverage"):
        return {"coverage": row.coverage, **msgspec.structs.asdict(row)}
    return row


async def serve_operator(tools: OperatorTools) -> AsyncGenerator[object]:
    """The admin verb `mcp`: yield the path of a socket that lasts until the caller disconnects."""
    await load_protocol()
    with tempfile.TemporaryDirectory(prefix="crewlet-mcp-") as folder:
        listener = McpSocket(Path(folder), lambda: tools)
        try:
            yield {"socket": str(listener.path)}
            await asyncio.get_running_loop().create_future()  # waits until it is cancelled
        finally:
            await listener.close()

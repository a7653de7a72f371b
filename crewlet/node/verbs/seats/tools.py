"""Verbs that list, show and call a seat's tools, and log in to their servers, on the seat's node.

A tool comes from an MCP server, or is built in, such as the tracker's. The verbs are streams
(`follows`), because a server may take a minute, longer than a plain call may.
"""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Annotated, Any, Final

import structlog
from msgspec import Meta, Struct

from actors.admin import Caller, Refused
from crewlet.agents.tools import caller as calls
from crewlet.agents.tools import forms, offer
from crewlet.agents.tools.limits import StartFailed
from crewlet.agents.tools.offer import ListedTool, OfferedTool, by_name, full_name, offered_by
from crewlet.agents.tools.toolbox import ServerFailed, Toolbox
from crewlet.company.problems import nearest
from crewlet.company.sections.tools import ToolServerSpec
from crewlet.events import Trace
from crewlet.framework.operation import (
    MAX_QUOTED_CHARS,
    Rows,
    Verbs,
    the_handle,
)
from crewlet.node.parts import NodeParts
from crewlet.node.verbs.lookups import agent_seat
from crewlet.turns.context import NodeTurnContext, asker_of
from crewlet.turns.contract.tool import Tool, ToolResult, ToolsUnavailable
from crewlet.turns.contract.tool_source import ToolSource
from crewlet.turns.contract.turn import Conversation, SeatView, Turn

log = structlog.get_logger(__name__)


class ListTools(Struct, frozen=True, forbid_unknown_fields=True):
    """`all` includes the tools that the seat is not offered."""

    handle: str
    all: bool = False


class OneTool(Struct, frozen=True, forbid_unknown_fields=True):
    handle: str
    tool: str


class CallTool(Struct, frozen=True, forbid_unknown_fields=True):
    """`yes` confirms the call of a tool that needs approval. `answers` go to its questions."""

    handle: str
    tool: str
    arguments: dict[str, Any] = {}
    yes: bool = False
    answers: tuple[str, ...] = ()


class OneServer(Struct, frozen=True, forbid_unknown_fields=True):
    handle: str
    server: str


class StartLogin(OneServer, frozen=True):
    """The browser returns to `port` on the person's machine."""

    port: Annotated[int, Meta(ge=1, le=65535)]


class FinishLogin(OneServer, frozen=True):
    """`callback` is the URL that the browser returned to."""

    callback: Annotated[str, Meta(max_length=16_384)]


VERBS: Final = Verbs[NodeParts]()


@VERBS.add("tools.ls", ListTools, where="owner", follows=True, counts_as="harmless")
async def ls(node: NodeParts, args: ListTools, caller: Caller) -> Rows:
    """Yield the tools, and a row with `problem` for each note, warning and error."""
    servers = agent_seat(node, args.handle).tools
    for tool, _ in (builtin := await _builtin_tools(node, args.handle)).values():
        yield _builtin_row(tool)
    if not servers and not builtin:
        yield _problem("", "warning", f"{args.handle} has no `tools:` in the company file")
    scope = await _scope(node, args.handle)
    listings = await asyncio.gather(
        *(_toolbox(node).listing(args.handle, spec, scope, cached=False) for spec in servers),
        return_exceptions=True,
    )
    offers = []
    for spec, listing in zip(servers, listings, strict=True):
        if spec.address.command:
            where = _toolbox(node).folders.describe(spec, args.handle)
            yield _problem(spec.name, "note", f"{spec.name}: {where}")
        if isinstance(listing, ServerFailed):
            text = f"{listing}; {listing.fix}" if listing.has_own_fix else str(listing)
            yield {**_problem(spec.name, "error", text), "stderr": listing.stderr}
            continue
        if isinstance(listing, BaseException):
            raise listing
        offers.append(offered_by(spec, listing))
        tools = {each.listed.name: each.tool for each in offers[-1]}
        for listed in sorted(listing, key=lambda each: each.name):
            if args.all or listed.name in tools:
                yield _row(spec, listed.name, listed.description, tools.get(listed.name))
        for level, text in _findings(_toolbox(node), spec, listing):
            yield _problem(spec.name, level, f"{spec.name}: {text}")
    try:
        total = len(builtin) + len(by_name(offers)) + offer.LOOP_TOOLS
    except ToolsUnavailable as error:
        yield _problem("", "error", _with_fix(error))
    else:
        if total > offer.MAX_SEAT_TOOLS:
            text = (
                f"{args.handle} has up to {total} tools with the built-in ones, and OpenAI's "
                f"models accept {offer.MAX_SEAT_TOOLS}; name fewer in `read` and `write`"
            )
            yield _problem("", "warning", text)
    if args.all and offers:
        from crewlet.agents.tools.fields import all_unused  # the servers have loaded `mcp`

        yield _problem("", "note", f"crewlet never uses these fields: {', '.join(all_unused())}")


def _findings(
    toolbox: Toolbox, spec: ToolServerSpec, listing: Sequence[ListedTool]
) -> Iterator[tuple[str, str]]:
    """Yield the level and the text of each error, warning and note about a server."""
    try:
        offer.check_rules(spec, listing)
    except ToolsUnavailable as error:
        yield "error", f"{error}; correct or remove that entry"
    yield from (("warning", doubt) for doubt in offer.doubts(spec, listing))
    if toolbox.folders.exposes_data(spec):
        fix = "write `cwd: own`, or `per: conversation` for the checkout"
        yield "warning", f"`.` is the company file's folder, which holds the node's data; {fix}"
    yield from (("note", remark) for remark in offer.remarks(spec, listing))
    known = toolbox.listings.of(spec.address)
    if known.protocol:
        yield "note", f"the server is old; `protocol: {known.protocol}` saves the first attempt"
    if known.unused:
        yield "note", f"the server sent fields that are not used: {', '.join(sorted(known.unused))}"


@VERBS.add("tools.show", OneTool, where="owner", follows=True, counts_as="harmless")
async def show(node: NodeParts, args: OneTool, caller: Caller) -> Rows:
    if (builtin := (await _builtin_tools(node, args.handle)).get(args.tool)) is not None:
        own_tool, _ = builtin
        yield {**_builtin_row(own_tool), "parameters": own_tool.parameters}
        return
    offered = await _find(node, args.handle, args.tool)
    tool = offered.tool
    listed = offered.listed
    yield {
        **_row(offered.server, listed.name, tool.description, tool),
        "read_only_hint": listed.read_only,
        "timeout_s": offered.server.timeout_s,
        "parameters": tool.parameters,
    }


@VERBS.add(
    "tools.call",
    CallTool,
    target=the_handle,
    where="owner",
    follows=True,
    people_only=True,
    counts_as="harmless",
)
async def call(node: NodeParts, args: CallTool, caller: Caller) -> Rows:
    if (builtin := (await _builtin_tools(node, args.handle)).get(args.tool)) is None:
        offered = await _find(node, args.handle, args.tool)
        name = offered.tool.name
        if offered.tool.approve and not args.yes:
            why = f"{name} needs a person's approval; add --yes to give yours"
            raise Refused("needs_yes", why)
        log.warning("tool_called_by_operator", seat=args.handle, tool=name, actor=caller.user)
        result = await _call_server(node, args, offered)
    else:
        tool, source = builtin
        name = tool.name
        if tool.writes:
            instead = (
                f"; use `crewlet {name.partition('_')[0]}` as yourself" if tool.operation else ""
            )
            raise Refused("seats_only", f"only a turn calls {name} as a seat{instead}")
        outcome = await source.call(stand_in(node, args.handle), name, args.arguments)
        assert isinstance(outcome, ToolResult)  # only a server's tools ask a person
        result = outcome
    yield {
        "tool": name,
        "node": node.node_id,
        "failed": result.failed,
        "unknown": result.unknown,
        "text": result.text,
        **({"images": result.images} if result.images else {}),
    }


async def _call_server(node: NodeParts, args: CallTool, offered: OfferedTool) -> ToolResult:
    """Call a server's tool as the operator, who answers its questions with `args.answers`.

    If the server asks a question that has no fitting answer, the result is a failure that shows it.
    """
    operator = calls.Caller(await _scope(node, args.handle), args.answers)
    result = await _toolbox(node).call_offered(args.handle, offered, args.arguments, operator)
    assert isinstance(result, ToolResult)  # this caller never waits
    if operator.unanswered is None:
        return result
    why = f"the answer did not fit: {operator.fault}" if operator.fault else "give it with --answer"
    question = forms.question(offered.tool.name, operator.unanswered)
    text = f"{question}\nThe question was cancelled; {why}. The server then said: {result.text}"
    return ToolResult(text, failed=True, unknown=result.unknown)


_FOR_PEOPLE: Final[Mapping[str, Any]] = {"where": "owner", "follows": True, "people_only": True}


@VERBS.add("tools.authorize", StartLogin, counts_as="harmless", **_FOR_PEOPLE)
async def authorize(node: NodeParts, args: StartLogin, caller: Caller) -> Rows:
    """Yield the URL that a person must open, and the `state` with which the browser returns."""
    spec = _server_with_login(node, args)
    with _refusing(spec):
        request = await (await _toolbox(node).credentials.logins()).start(spec, args.port)
    yield {"url": request.url, "state": request.state}


@VERBS.add("tools.login", FinishLogin, target=the_handle, counts_as="harmless", **_FOR_PEOPLE)
async def login(node: NodeParts, args: FinishLogin, caller: Caller) -> Rows:
    spec = _server_with_login(node, args)
    with _refusing(spec):
        scopes = await (await _toolbox(node).credentials.logins()).finish(spec, args.callback)
    _toolbox(node).listings.of(spec.address).expire()  # another account may see other tools
    yield {"server": spec.name, "scopes": scopes}


@VERBS.add("tools.logout", OneServer, target=the_handle, counts_as="harmless", **_FOR_PEOPLE)
async def logout(node: NodeParts, args: OneServer, caller: Caller) -> Rows:
    spec = _server_with_login(node, args)
    with _refusing(spec):
        revoked = await (await _toolbox(node).credentials.logins()).end(spec)
    _toolbox(node).listings.of(spec.address).expire()
    yield {"server": spec.name, "revoked": revoked}


def _server_with_login(node: NodeParts, args: OneServer) -> ToolServerSpec:
    """Return the seat's server of that name. Raises Refused unless it has an OAuth login."""
    servers = {spec.name: spec for spec in agent_seat(node, args.handle).tools}
    if (spec := servers.get(args.server)) is None:
        why = f"{args.handle} has no tool server {args.server[:MAX_QUOTED_CHARS]!r}"
        raise Refused("unknown_server", why + nearest(args.server, list(servers)))
    if spec.address.oauth is None or spec.address.oauth.grant != "login":
        why = f"{spec.name} has no login; that needs a `url` and `oauth: {{grant: login}}`"
        raise Refused("no_login", why)
    return spec


@contextmanager
def _refusing(spec: ToolServerSpec) -> Iterator[None]:
    """Turn a failed step of a login into Refused."""
    try:
        yield
    except StartFailed as error:
        fix = f"; {error.fix}" if error.fix and not error.outage else ""
        raise Refused("login_failed", f"the tool server {spec.name} {error}{fix}", exit=1) from None


async def _scope(node: NodeParts, handle: str) -> calls.Scope:
    seat = agent_seat(node, handle)
    scope_for = node.features.operator_scope
    return await scope_for(node.agents, seat) if scope_for else calls.Scope()


async def _find(node: NodeParts, handle: str, name: str) -> OfferedTool:
    """Find an offered tool by its full name, or by the server's name for it if unique."""
    scope = await _scope(node, handle)
    try:
        if (found := await _toolbox(node).find(handle, name, scope)) is not None:
            return found
        offered = await _toolbox(node).offered(handle, scope)
    except ToolsUnavailable as error:
        raise Refused("tools_unavailable", _with_fix(error), exit=1) from None
    named = [each for each in offered.values() if each.listed.name == name]
    if len(named) == 1:
        return named[0]
    if named:
        names = " or ".join(each.tool.name for each in named)
        raise Refused("ambiguous_tool", f"several servers have this tool; write {names}")
    known = [*offered, *await _builtin_tools(node, handle)]
    raise Refused(
        "unknown_tool",
        f"{handle} is offered no tool {name[:MAX_QUOTED_CHARS]!r} "
        f"(`crewlet tools ls {handle} --all` lists what its servers have){nearest(name, known)}",
    )


async def _builtin_tools(node: NodeParts, handle: str) -> Mapping[str, tuple[Tool, ToolSource]]:
    """Return the seat's tools that come from no MCP server, by name, each with its source."""
    turn = stand_in(node, handle)
    sources = (one for one in node.agents.tool_sources if not isinstance(one, Toolbox))
    return {tool.name: (tool, one) for one in sources for tool in await one.tools(turn)}


def stand_in(node: NodeParts, handle: str) -> Turn:
    """Return an empty turn of the seat, for listing or calling its tools outside any turn.

    It has no id and no events, and its context is already closed.
    """
    seat = agent_seat(node, handle)
    handler = node.current.handlers.get(handle)
    turn = Turn(
        turn_id="",
        seat=SeatView(handle=handle, name=seat.name),
        company=node.company.name,
        conversation=Conversation(),
        events=(),
    )
    asker = asker_of(turn, Trace.root())
    runs_model = bool(handler and handler.runs_model)
    context = NodeTurnContext(
        asker, node.features.asks, node.turns, agents=node.agents, runs_model=runs_model
    )
    context.close()
    return turn.at(context)


def _toolbox(node: NodeParts) -> Toolbox:
    return next(each for each in node.agents.tool_sources if isinstance(each, Toolbox))


def _row(spec: ToolServerSpec, name: str, description: str, tool: Tool | None) -> dict[str, Any]:
    """Describe a server's tool. `tool` is None if the seat is not offered it."""
    access = "not offered" if tool is None else "write" if tool.writes else "read"
    return {
        "tool": full_name(spec.name, name),
        "server": spec.name,
        "access": access,
        "rules": [] if tool is None else _rules(tool),
        "description": description,
    }


def _builtin_row(tool: Tool) -> dict[str, Any]:
    """The row of a tool that has no server."""
    return {
        "tool": tool.name,
        "server": "",
        "access": "write" if tool.writes else "read",
        "rules": ["insiders"] if tool.insiders else [],
        "description": tool.description,
    }


def _rules(tool: Tool) -> list[str]:
    rules = {
        "insiders": tool.insiders,
        "approve": tool.approve,
        "idempotent": tool.idempotent,
        f"key={tool.key_argument}": bool(tool.key_argument),
        f"max_calls={tool.max_calls}": tool.max_calls > 0,
    }
    return [rule for rule, applies in rules.items() if applies]


def _problem(server: str, level: str, text: str) -> dict[str, str]:
    """Return the row for a note, a warning or an error. With '' it is about no single server."""
    return {"server": server, "level": level, "problem": text}


def _with_fix(error: ToolsUnavailable) -> str:
    return f"{error}; {error.fix}" if error.fix else str(error)

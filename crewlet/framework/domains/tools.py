"""Serves the tools of the tracker and other state logs to seats and to an operator's assistant.

The tools' reads are linearizable: each sees all writes that ended before it, on any node.
"""

import re
from collections.abc import Mapping, Sequence
from functools import cache
from typing import Any

from msgspec.structs import replace

from crewlet.agents.calls.long_results import PAGE_CHARS
from crewlet.common.redaction import redacted_data
from crewlet.company.sections.tool_settings import PRIVATE, is_for_insiders
from crewlet.framework.domains.calls import (
    OP_ID,
    OP_ID_SCHEMA,
    decoded,
    operator,
    refusal_of,
    take_op_id,
)
from crewlet.framework.domains.parts import DomainTool, LogAccess
from crewlet.framework.domains.placeholders import CLEAR, EXACT, with_cleared, without_placeholders
from crewlet.framework.domains.register import Domains, StateLog
from crewlet.framework.domains.replies import for_model, reply_of, tool_text, within_page
from crewlet.framework.domains.tool_schema import offer_of, schema_of
from crewlet.sources.native import filed_in_a_row
from crewlet.storage.statelog.answers import Surface, Written
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.envelope import SEAT, Author
from crewlet.storage.statelog.refusals import BadParams, LogRefusal
from crewlet.turns.contract.tool import Image, Tool, ToolResult
from crewlet.turns.contract.turn import Turn, state_of
from crewlet.turns.messages.outsiders import lacks_insiders_tools


class SeatTools:
    """The domains' tools for an agent's turn. Implements `ToolSource`.

    The turn's session supplies the operation id of each write, so that a repeat changes nothing.
    """

    def __init__(self, domains: Domains) -> None:
        self._domains = domains

    async def tools(self, turn: Turn) -> Sequence[Tool]:
        company = self._domains.company()
        offered = [
            replace(
                described(tool, len(domain.areas(company)) > 1),
                insiders=is_for_insiders(setting, writes=tool.writes),
                setting=domain.tools_key,
            )
            for tool, setting, domain in self._allowed(turn.seat.handle).values()
        ]
        return sorted(offered, key=lambda tool: tool.name)

    async def call(self, turn: Turn, name: str, arguments: Mapping[str, Any]) -> ToolResult:
        handle = turn.seat.handle
        outsider = await lacks_insiders_tools(turn)
        by = Author(name=handle, role=SEAT, seat=handle, turn=turn.turn_id, outsider=outsider)
        # Pass on how many items agents have created for one another, up to this turn's item.
        filed = (filed_in_a_row(event.source, event.metadata) for event in turn.events)
        is_limited = state_of(turn).tool_limit is not None
        by = replace(by, filed_in_a_row=max(filed, default=0), limited=is_limited)
        tool, setting, _ = self._allowed(handle).get(name, (None, "", None))
        if tool is None or (tool.writes and not by.turn):
            return ToolResult(f"The tool {name[:80]} is no longer available.", failed=True)
        if tool.writes:
            arguments = redacted_data(dict(arguments), tool.verbatim)
        # With the setting `private`, a stranger's words must not reach into other items.
        only_item = await _item_with_outsider_text(turn) if outsider and setting == PRIVATE else ""
        return await _call(tool, arguments, self._domains, by, "seat", turn, only_item)

    def _allowed(self, handle: str) -> dict[str, tuple[DomainTool, str, StateLog]]:
        """Return the seat's tools by name, each with its domain and the seat's setting for it.

        The setting `none` allows no tool of a domain, and `read` only those that do not write.
        """
        company = self._domains.company()
        allowed = {}
        for domain in self._domains.used_by(company):
            setting = domain.tool_settings(company).get(handle, PRIVATE)
            for tool in () if setting == "none" else domain.parts().tools:
                if not (tool.writes and setting == "read"):
                    allowed[tool.name] = (tool, setting, domain)
        return allowed


async def _item_with_outsider_text(turn: Turn) -> str:
    """Return the key of the turn's item if it has a stranger's words, or ''."""
    item = turn.work_item
    return item.id if item is not None and await state_of(turn).insiders_limit() else ""


class AssistantTools:
    """The tools of the operator `name`, for `crewlet mcp`.

    `of_turn` says that the caller is a process of an agent's turn. Its seat's settings must not be
    bypassed, so it gets no writing tool, and no tool at all if any seat may not read a domain.
    `by` is the author of the writes, by default the operator `name`."""

    def __init__(
        self, domains: Domains, name: str, *, of_turn: bool, by: Author | None = None
    ) -> None:
        self._by = by
        self._domains = domains
        self._name = name
        self._of_turn = of_turn

    async def tools(self) -> Sequence[Tool]:
        return [described(tool) for tool in self._allowed()]

    async def call(self, name: str, arguments: Mapping[str, Any]) -> ToolResult:
        tool = next((tool for tool in self._allowed() if tool.name == name), None)
        if tool is None:
            return ToolResult(f"The tool {name[:80]} is no longer available.", failed=True)
        by = self._by or operator(self._domains.company(), self._name)
        return await _call(tool, arguments, self._domains, by, "operator")

    def _allowed(self) -> list[DomainTool]:
        company = self._domains.company()
        tools = [tool for domain in self._domains.used_by(company) for tool in domain.parts().tools]
        if not self._of_turn:
            return tools
        withheld = self._domains.withholds_reads(company)
        return [tool for tool in tools if not (withheld or tool.writes)]


async def _call(
    tool: DomainTool,
    arguments: Mapping[str, Any],
    domains: Domains,
    by: Author,
    surface: Surface,
    turn: Turn | None = None,
    only_item: str = "",
) -> ToolResult:
    """Run a tool as the author `by`, and turn its reply or refusal into a `ToolResult`.

    Empty arguments that a model has filled in are dropped, and the reply to a model is shortened.
    Neither happens for a handler's code that sets the argument EXACT. `only_item` is the key of the
    one item that the tool may use, or '' for no limit.
    """
    cleaned = dict(arguments)
    service = domains.service
    company = domains.company()
    is_model = turn is not None and not arguments.get(EXACT) and company.has_model(by.seat)
    if not (cleaned.pop(EXACT, False) and surface == "seat"):
        required = described(tool).parameters.get("required", ())
        cleaned = without_placeholders(cleaned, required, writes=tool.writes)
    try:
        cleaned = with_cleared(cleaned, tool.clears)
        op_id = take_op_id(cleaned) if tool.writes else ""
        access = LogAccess(
            service=service,
            company=company,
            by=by,
            surface=surface,
            op_id=op_id,
            turn=turn,
            by_code=turn is not None and bool(arguments.get(EXACT)),
            only_item=only_item,
            provided=domains.provided,
        )
        args = decoded(cleaned, tool.args)
        outcome = await tool.run(access, args)
    except (LogRefusal, Rejected, BadParams) as error:
        refusal = refusal_of(error)
        if is_model and refusal["refused"] in ("bad_params", "not_found"):
            refusal |= _optional_in(cleaned, tool, refusal["message"])
        return ToolResult(tool_text(refusal), failed=True)
    unknown = isinstance(outcome, Written) and outcome.outcome == "unknown"
    reply = reply_of(outcome, tokens=True)
    images = tuple(Image(**image) for image in reply.pop("images", ()))
    if is_model:
        reply = for_model(reply)
        if "offset" in tool.offers:
            reply = within_page(reply, getattr(args, "offset", 0), PAGE_CHARS)
    # Move `next_offset` to the end. A result that is cut later then loses that field, and the model
    # reads on with the tool `read_more` instead of skipping the cut text.
    if "next_offset" in reply:
        reply["next_offset"] = reply.pop("next_offset")
    if ignored := [name for name in tool.clears if name in arguments and name not in cleaned]:
        reply["ignored"] = f"empty: {', '.join(ignored)}; to erase a field, name it in `{CLEAR}`"
    return ToolResult(tool_text(reply), failed=unknown, unknown=unknown, images=images)


def _optional_in(given: Mapping[str, Any], tool: DomainTool, message: str) -> dict[str, str]:
    """Return a `fix` that names the optional arguments which a refusal is about, or {}.

    Small models invent a value for every argument, and after a refusal invent another. They need to
    be told to leave it out.
    """
    required = described(tool).parameters.get("required", ())
    optional = (name for name in tool.offers if name in given and name not in required)
    refused = ", ".join(name for name in optional if _is_about(message, name, given[name]))
    return {"fix": f"leave out those that you do not need: {refused}"} if refused else {}


def _is_about(message: str, name: str, value: object) -> bool:
    """Whether a refusal's message is about the argument `name` with this `value`.

    It is if it has the argument's JSON path, or the first three words of the value.
    """
    if f"$.{name}" in message:
        return True
    message_words = " ".join(_words(message))
    values = value if isinstance(value, list) else [value]
    beginnings = (" ".join(_words(str(one))[:3]) for one in values)
    return any(f" {one} " in f" {message_words} " for one in beginnings)


def _words(text: str) -> list[str]:
    return re.findall(r"[\w-]+", text.casefold())


@cache
def described(tool: DomainTool, has_areas: bool = False) -> Tool:
    """Describe a domain's tool for a model or an MCP client.

    `has_areas` says that the company has several projects or spaces. Only then is a model offered
    the argument that chooses one.
    """
    parameters = schema_of(tool.args)
    if tool.clears:
        names = {"type": "string", "enum": list(tool.clears)}
        parameters["properties"][CLEAR] = {"type": "array", "items": names}
    area = {tool.area: f"A {tool.area}'s key; optional"} if has_areas and tool.area else {}
    outline = offer_of(parameters, {**tool.offers, **area})
    if tool.writes:
        parameters["properties"] = {**parameters["properties"], OP_ID: OP_ID_SCHEMA}
    return Tool(
        name=tool.name,
        description=tool.description,
        parameters={**parameters, "additionalProperties": False},
        writes=tool.writes,
        idempotent=tool.writes,
        key_argument=OP_ID if tool.writes else "",
        operation=tool.writes,
        exact_argument=EXACT,
        outline=outline,
        finishes=bool(tool.item_argument),
        item_argument=tool.item_argument,
    )

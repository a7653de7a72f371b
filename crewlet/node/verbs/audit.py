"""Records an operator's act as the event `operator_acted`: who, what, and by which way.

The arguments are left out, because they may hold private text.
"""

import re
from collections.abc import Mapping
from typing import Final

from actors.admin import Caller
from crewlet import topics
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import OperatorActed
from crewlet.node.core import NodeCore

_ITEM_KEY: Final = re.compile(r"[A-Z][A-Z0-9_]{0,31}-[0-9]{1,15}")


def _is_name(text: str) -> bool:
    return bool(topics.is_handle(text) or _ITEM_KEY.fullmatch(text))


def record_act(
    node: NodeCore,
    verb: str,
    target: str | None,
    outcome: str,
    caller: Caller,
    reply: object = None,
) -> None:
    """Record that the caller used `verb` on `target`, or on this node if that is None.

    The target is included only if it consists of handles or item keys, never as free text. `reply`
    may have the `op_id` and `position` of a write, or the code that it was `refused` with.
    """
    target = node.node_id if target is None else target
    safe_target = target if all(map(_is_name, target.split(","))) else ""
    reply_fields = reply if isinstance(reply, Mapping) else {}
    actor = caller.token or caller.person or caller.user
    by_tool = caller.transport == "mcp"
    tool = verb.replace(".", "_") if by_tool else ""
    # A listing of events shows only the summary, so the summary names the seat and the tool too.
    who = f"{actor} as {caller.seat}" if caller.seat not in ("", actor) else actor
    what = f"{tool or verb} {safe_target}".strip() + (" over MCP" if by_tool else "")
    body = OperatorActed(
        actor=actor,
        uid=caller.uid,
        verb=verb,
        target=safe_target,
        outcome=outcome,
        summary=f"{who}: {what}, {outcome}",
        via=caller.via,
        person=caller.person,
        actor_seat=caller.seat,
        transport=caller.transport or ("socket" if caller.uid >= 0 else "http"),
        tool=tool,
        op_id=str(reply_fields.get("op_id") or ""),
        position=str(reply_fields.get("position") or "") if "op_id" in reply_fields else "",
        refusal=str(reply_fields.get("refused") or ""),
    )
    now = node.clock.now()
    trace = Trace.current()
    event = Event.new(types.OPERATOR_ACTED, at=now, trace=trace, source="operator", body=body)
    node.queue.record_soon(event)

"""Decides whether only insiders sent a turn's events. No I/O.

An *insider* is a seat of the company, a schedule or an operator. Any other sender, such as a
stranger who comments on a public issue, is an *outsider*. Tools that are marked `insiders` are
offered only in a turn that no outsider has woken.
"""

from collections.abc import Sequence
from typing import Final

from crewlet.company import Company
from crewlet.company.sections.tool_settings import is_for_insiders
from crewlet.events import types
from crewlet.inbound.disabled import SENDER_DISABLED
from crewlet.inbound.recipients import UNKNOWN_SENDER, CompanyLike
from crewlet.sources.generic.rule import PREFIX
from crewlet.sources.github.ci import is_failed_run
from crewlet.sources.native import FROM_OUTSIDER, is_native
from crewlet.sources.registry import accounts
from crewlet.turns.contract.turn import TurnEvent
from crewlet.turns.messages.outsiders import is_marked

_INTERNAL: Final = frozenset({types.TASK_ASSIGNED, types.A2A_REQUEST})
"""The types of a task and of a colleague's question. A webhook cannot forge an event's type."""

RUN_EVENTS: Final = frozenset({types.RUN_COMPLETED, types.RUN_FAILED, types.RUN_ANSWERED})

FOLLOW_UPS: Final = RUN_EVENTS | {types.A2A_MESSAGE}
"""The types of events that an earlier turn of the same seat has caused."""


def from_insiders(
    events: Sequence[TurnEvent], company: CompanyLike, *, origin_was: bool = False
) -> bool:
    """Whether insiders sent all events, and none is marked as sent for an outsider.

    A colleague's answer to the seat's own question, or an event of its own long run, is trusted
    only as much as the earlier turn that caused it. `origin_was` says whether insiders woke that
    turn. Otherwise an outsider could gain the tools by having the seat ask a colleague anything.
    """
    return not any(map(is_marked, events)) and all(
        origin_was if event.type in FOLLOW_UPS else _is_insider(event, company) for event in events
    )


def _is_insider(event: TurnEvent, company: CompanyLike) -> bool:
    if event.type != types.EXTERNAL_NOTIFICATION:
        return event.type in _INTERNAL
    if is_native(event.source):
        # Only seats and operators can write to the node's own tracker and pages. But a seat may
        # have written there in an outsider's turn, and so have woken itself.
        return not event.metadata.get(FROM_OUTSIDER)
    # The sender of a custom webhook is a field of its payload, not an account that was verified.
    if event.sender in ("", UNKNOWN_SENDER) or event.source.startswith(PREFIX):
        return False
    if event.metadata.get(SENDER_DISABLED):
        return False
    # Only the exact account: `NAME` and `NAME[bot]` may have different owners.
    exact = accounts(event.source, event.sender)[:1]
    seat = company.by_contact(*exact[0]) if exact else None
    # The sender of a failed CI run is the seat that pushed the code.
    if seat and event.addressed and is_failed_run(event.source, event.event_type, event.metadata):
        return _only_insiders_push(seat.handle, company)
    # A chat's incoming webhook posts any text under the account of the person who created it.
    return seat is not None and not (seat.kind == "human" and event.metadata.get("bot") is True)


def _only_insiders_push(handle: str, company: CompanyLike) -> bool:
    """Whether the seat can push only in turns that insiders woke.

    Only then does a failed CI run of its code count as an insider's event. Otherwise an outsider
    could gain the tools by having the seat push code that fails CI.
    """
    if not isinstance(company, Company) or (seat := company.seat(handle)) is None:
        return False
    handler = company.handler_of(seat)
    workspace = company.workspaces.get(handle)
    if not (handler and (handler.agent or handler.program) and workspace):
        return False
    return is_for_insiders(workspace.tools, writes=True)

"""Decides whether a turn was woken only by insiders, and may use `insiders` tools. No I/O."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from crewlet.events import types
from crewlet.inbound.recipients import UNKNOWN_SENDER, CompanyLike
from crewlet.sources.registry import accounts
from crewlet.turn import TurnEvent

_INTERNAL: Final = frozenset({types.TASK_ASSIGNED, types.A2A_REQUEST})
"""Sent by the operator, a schedule or a colleague. A webhook cannot choose an event's type."""

_FOLLOW_UPS: Final = frozenset(
    {types.A2A_MESSAGE, types.RUN_COMPLETED, types.RUN_FAILED, types.RUN_ANSWERED}
)
"""Caused by an earlier turn of the same seat."""


def from_insiders(
    events: Sequence[TurnEvent], company: CompanyLike, history: Sequence[bool] = ()
) -> bool:
    """Whether insiders sent all events. `history` has the same verdict for the log's earlier turns.

    The answer to the seat's own question, or the end of its own run, counts only if all earlier
    turns did. Otherwise an outsider's text could gain the tools by having the seat ask anything.
    """
    follow_ups_count = bool(history) and all(history)
    return all(
        follow_ups_count if event.type in _FOLLOW_UPS else _is_insider(event, company)
        for event in events
    )


def _is_insider(event: TurnEvent, company: CompanyLike) -> bool:
    if event.type != types.EXTERNAL_NOTIFICATION:
        return event.type in _INTERNAL
    if not event.sender or event.sender == UNKNOWN_SENDER:
        return False
    return any(company.by_contact(*account) for account in accounts(event.source, event.sender))

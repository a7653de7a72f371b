"""`Alarm` and its codes."""

from datetime import datetime
from typing import Final

from msgspec import Struct

from crewlet.common.remedies import Remedy

CODES: Final = (
    "broker_away",
    "storage_full",
    "node_silent",
    "node_gone",
    "spare_lost",
    "node_behind",
    "storage_damaged",
    "row_unreadable",
    "seats_unplaceable",
    "handler_stuck",
    "run_stalled",
    "mail_stalled",
    "held_by_setup",
    "held_by_provider",
    "held_by_budget",
    "log_wrong_stream",
    "log_evicted",
    "log_stalled",
    "log_retained",
    "log_nearly_full",
    "log_not_backed_up",
    "chore_failing",
    "dead_letters",
    "answers_not_posted",
    "webhooks_refused",
    "record_full",
    "record_broken",
    "record_unwritable",
    "record_dropping",
    "history_partial",
    "search_degraded",
    "forge_failing",
    "usage_unpublished",
)
"""All codes, the most important first."""


class Alarm(Struct, frozen=True, kw_only=True):
    """One thing that is wrong now. `code` is stable, and `fix` is the way out.

    `node` is empty if the alarm concerns the fleet. `seat` is set if it concerns exactly one seat.
    `count` is the number of seats, letters, events or requests that it stands for.
    `remedies` are the commands of `fix` as verbs with arguments."""

    code: str
    since: datetime
    text: str
    fix: str
    node: str = ""
    seat: str = ""
    count: int = 1
    remedies: tuple[Remedy, ...] = ()
    seats: tuple[str, ...] = ()
    """The seats that are held."""
    causes: tuple[str, ...] = ()
    """Tells apart the problems that it sums up, in words that stay the same while they last."""

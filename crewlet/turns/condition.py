"""`Condition` has a seat's state as fields, such as the hold or outage that stops it.

The node that runs the seat reports it beside the text of `crewlet seats`.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Final

from msgspec import Struct

from crewlet.common.remedies import Remedy

_NAMED_HOLDS: Final = ("paused", "provider", "setup", "budget", "run", "no handler", "unconfirmed")


class Condition(Struct, frozen=True, omit_defaults=True):
    """`code` is one of `crewlet why`, or `absent`. The fields from `since` on are an outage's."""

    code: str
    detail: str = ""
    hold: str = ""
    since: datetime | None = None
    why: str = ""
    advice: str = ""
    remedies: tuple[Remedy, ...] = ()


def braked(holds: Sequence[str], flags: Sequence[str]) -> Condition:
    """Name one reason why a seat is stopped. A hold comes first, because a person must lift it."""
    if hold := next((name for name in _NAMED_HOLDS if name in holds), ""):
        return Condition(hold.replace(" ", "_"))
    if holds:
        return Condition("held", f"it has the hold {holds[0]}", holds[0])
    return Condition(flags[0])

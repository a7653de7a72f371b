"""`Condition` has a seat's state as fields, such as the hold or outage that stops it.

The node that runs the seat reports it beside the text of `crewlet seats`.
"""

from collections.abc import Sequence
from datetime import datetime
from typing import Final

from msgspec import Struct

from crewlet.common.remedies import Remedy

_NAMED_HOLDS: Final = ("paused", "provider", "setup", "budget", "run", "no handler", "unconfirmed")


class Condition(Struct, frozen=True, omit_defaults=True):
    """Why a seat is in its state. `code` is a code of `crewlet why`, or `absent`.

    The fields from `since` on are set only during an outage.
    """

    code: str
    detail: str = ""
    hold: str = ""
    since: datetime | None = None
    why: str = ""
    advice: str = ""
    remedies: tuple[Remedy, ...] = ()


def braked(holds: Sequence[str], flags: Sequence[str]) -> Condition:
    """Return the condition of a seat whose inbox hands out no messages.

    `holds` are the names of its holds, and `flags` its other causes, such as `quiesced`. Only one
    reason is named. A hold wins over the flags, because a person must lift it.
    """
    if hold := next((name for name in _NAMED_HOLDS if name in holds), ""):
        return Condition(hold.replace(" ", "_"))
    if holds:
        return Condition("held", f"it has the hold {holds[0]}", holds[0])
    return Condition(flags[0])

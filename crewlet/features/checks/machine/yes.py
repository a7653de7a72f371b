"""A person's yes, and the later words that end it. No I/O."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import Final

from msgspec import Struct

CLOCK_ERROR: Final = timedelta(seconds=3)
"""A forge tells its time in whole seconds, and the answer takes a while."""


class Yes(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Who has said yes to which change, and when."""

    by: str
    commit: str
    at: datetime
    heard: int = 0
    """The tracker's position of the last remark before it, or of the comment that is the yes."""
    review: int | None = None
    """The forge's id of the approving review, if it is one."""
    has_words: bool = False
    """That review says more than "LGTM", so it counts only together with a claim."""
    despite: str = ""
    """The code of the hold that the person saw."""
    waives: str = ""
    """The trouble with CI that its request named."""


class Remark(Struct, frozen=True, kw_only=True):
    """A person's comment on an item, their change of its task, or the drop of its goal.

    `at` is cut to the second. If it `is_copied` from a forge, `at` is when it was written there,
    perhaps in a `review`."""

    by: str
    position: int
    at: datetime
    is_yes: bool = False
    is_copied: bool = False
    review: int | None = None


def objection(yes: Yes, remarks: Sequence[Remark]) -> Remark | None:
    """Return a remark that ends the yes. If the order is in doubt, the remark is the later."""
    own = next((one for one in remarks if one.position == yes.heard and one.is_yes), None)
    return next((one for one in remarks if not one.is_yes and _is_later(one, yes, own)), None)


def _is_later(remark: Remark, yes: Yes, own: Remark | None) -> bool:
    if yes.review is not None:
        if remark.review is None:
            return remark.at >= yes.at.replace(microsecond=0)
        return remark.review != yes.review and (remark.at, remark.review) > (yes.at, yes.review)
    if own is not None and own.is_copied and remark.at != own.at:
        return remark.at > own.at
    was_only_copied_later = own is None and remark.is_copied and remark.at < yes.at - CLOCK_ERROR
    return remark.position > yes.heard and not was_only_copied_later

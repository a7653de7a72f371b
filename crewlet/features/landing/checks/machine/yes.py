"""Decides whether a person's comment came after a yes to merge, and so ends it. No I/O.

A yes comes as a command, a comment or an approving review. thread.py says which comments are
*words*, that is, possible objections. Words before a yes do not matter, because the person has said
yes in spite of them. Words after it end it. So all depends on their order, of which there are two
records:

- The tracker's positions are exact. But a comment from a forge gets one only when the node copies
  it, a minute or a night later, and a review without words gets none.
- Times cover all of them. But they are whole seconds, and the forge has its own clock.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import Final, Literal, TypeAlias

from msgspec import Struct

CLOCK_ERROR: Final = timedelta(seconds=3)
"""A forge tells its time in whole seconds, and the answer takes a while."""

CommentEffect: TypeAlias = Literal["yes", "no", "courtesy", "words", "answer"]
"""What a comment does. Courtesy does nothing, and an `answer` goes to another request."""


class Yes(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Who has said yes to which change, and when."""

    by: str
    commit: str
    at: datetime
    heard: int = 0
    """The tracker's position of the last change before it, or of the comment that is the yes."""
    is_comment: bool = False
    review: int | None = None
    """The forge's id of the approving review, if it is one."""
    despite: str = ""
    """The code of the hold that the person saw."""
    waives: str = ""
    """The trouble with CI that its request named."""


class Pass(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A change has first passed its check `at` that time.

    At `shown_at` it was offered, or on its pull request."""

    at: datetime
    shown_at: datetime | None = None


class Taken(Struct, frozen=True, array_like=True):
    """What the command or courtesy at this position has done. `event_id` is that of its message."""

    position: int
    effect: CommentEffect
    event_id: str


class Remark(Struct, frozen=True, kw_only=True):
    """A person's comment on an item or in a chat, their change of a task, or the drop of a goal.

    `at` is cut to the second. If it `is_copied` from a forge, `at` is when it was written there,
    perhaps in a `review`. Words that are not on the item have the position 0, and the node has
    found them at `read_at`. In a chat, they are the message `event_id`.

    One that `is_drop` changes a state or a link. It ends a yes, but stands against no review."""

    by: str
    position: int
    at: datetime
    is_yes: bool = False
    is_copied: bool = False
    read_at: datetime | None = None
    review: int | None = None
    is_drop: bool = False
    event_id: str = ""


def objection(yes: Yes, remarks: Sequence[Remark]) -> Remark | None:
    """Return a remark that ends the yes. If the order is in doubt, the remark is the later."""
    own = next((one for one in remarks if one.position == yes.heard and one.is_yes), None)
    return next((one for one in remarks if not one.is_yes and _is_later(one, yes, own)), None)


def _is_later(remark: Remark, yes: Yes, own: Remark | None) -> bool:
    """`own` is the comment that is the yes, if it is one."""
    if yes.review is not None:
        return _follows_review(remark, yes.at, yes.review)
    if own is not None and own.is_copied:
        return _follows_copy(remark, own)
    if remark.read_at is not None and remark.read_at < yes.at:
        return False  # both times are the node's, so no clock's error matters
    if remark.is_copied and remark.at < yes.at - CLOCK_ERROR:
        return False  # it was only copied later, by more than the two clocks can differ
    return not remark.position or remark.position > yes.heard


def _follows_review(remark: Remark, at: datetime, review: int) -> bool:
    """A review has no position, so times decide."""
    if remark.review is None:
        return remark.at >= at.replace(microsecond=0)
    if remark.review == review:
        return True  # they may be a condition
    return (remark.at, remark.review) > (at, review)  # the forge's ids break a tie


def _follows_copy(remark: Remark, own: Remark) -> bool:
    """The node copies one thread of the forge after the other, so times decide before positions."""
    if remark.at == own.at:
        return not remark.position or remark.position > own.position
    return remark.at > own.at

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
"""How far a forge's time may be off: it comes in whole seconds, over a network."""

CommentEffect: TypeAlias = Literal["yes", "no", "courtesy", "words", "answer"]
"""What a comment does. Courtesy does nothing, and an `answer` goes to another request."""


class Yes(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Who has said yes to which change, and when."""

    by: str
    commit: str
    at: datetime
    heard: int = 0
    """The position in the tracker's log of the last change before the yes, or of its comment."""
    is_comment: bool = False
    review: int | None = None
    """The forge's id of the approving review, if it is one."""
    despite: str = ""
    """The code of the hold that the person saw, and has overridden with this yes."""
    waives: str = ""
    """The problems with CI that the request named. This yes merges in spite of them."""


class Pass(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """When a change first passed its check (`at`), and when people could first see it.

    `shown_at` is when a person was asked to merge it, or when it appeared on its pull request.
    """

    at: datetime
    shown_at: datetime | None = None


class Taken(Struct, frozen=True, array_like=True):
    """What a handled command or courtesy has done. `position` and `event_id` name the comment."""

    position: int
    effect: CommentEffect
    event_id: str


class Remark(Struct, frozen=True, kw_only=True):
    """An act of a person whose order with a yes matters.

    It is a comment on an item or in a chat, an edit of the item, or the dropping of a goal.

    - `at` is its time, cut to the second. If it `is_copied` from a forge, that is by the forge's
      clock.
    - `position` is its place in the tracker's log. It is 0 if it is not on the item, and `read_at`
      then says when the node found it.
    - `review` is the id of the forge's review that it is part of, and `event_id` its chat message.
    - `is_drop`: it changes a state or a link. That ends an earlier yes. Unlike a comment, it does
      not keep a later approving review from counting.
    """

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
    """Whether the remark came after the yes. `own` is the comment that is the yes, if any."""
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
    """Whether the remark came after an approving review. That has no position, so times decide."""
    if remark.review is None:
        return remark.at >= at.replace(microsecond=0)
    if remark.review == review:
        return True  # the review's own text may be a condition
    return (remark.at, remark.review) > (at, review)  # the forge's ids break a tie


def _follows_copy(remark: Remark, own: Remark) -> bool:
    """Whether the remark came after a yes that was copied from a forge.

    Times decide before positions, because the node copies one thread after the other, and so not in
    the order of writing.
    """
    if remark.at == own.at:
        return not remark.position or remark.position > own.position
    return remark.at > own.at

"""Decides which objections of people still stand against a merge, and if `automerge` holds.

The input is the work's *lineage*: all that people did on its item, on the goals above it, and in
the conversations that led to it. Each act that is not harmless is *words*, such as any comment, or
a *no*. Either makes the node ask before it merges. Only two things end it: the same person's later
`automerge` (a yes in advance), and on a goal an approver's later yes there.

Ada comments "Use tabs", and then sets `automerge`: her comment is now an instruction, and the work
may merge. If Bob comments afterwards, the node asks again. This module does no I/O.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from datetime import datetime
from typing import Final, Literal, TypeAlias

from msgspec import Struct

from crewlet.features.landing.checks.machine.yes import CLOCK_ERROR, Remark, Yes

Effect: TypeAlias = Literal["words", "no", "yes", "automerge", "off"]
"""`yes` is an approver's yes on a goal, and `off` ends `automerge`."""

MAX_WORDS: Final = 30
MAX_OF_WRITER: Final = 3
"""In one place. So a flood of one person's words hides no other's."""


class Words(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A person's words or no. `where` is a phrase, such as "on its goal ENG-1".

    `text` is empty if it is not known; the event `event_id` may have it. `is_own`: they are on the
    work's own item or in its own conversation, and `is_in_thread` if that shows them too.
    `goal` is the key of the work's goal, if they are on one. At `shown_at`, a request first
    quoted them."""

    by: str
    at: datetime
    where: str
    text: str = ""
    is_no: bool = False
    is_own: bool = False
    is_in_thread: bool = False
    goal: str = ""
    event_id: str = ""
    shown_at: datetime | None = None

    @property
    def key(self) -> tuple[str, str, datetime]:
        return self.by, self.where, self.at


class Touch(Struct, frozen=True, kw_only=True):
    """One act in the item or conversation `place`. Only acts on items have a `position`.

    If it `is_copied` from a forge, its time is when it was written there. It `is_unread` while it
    waits in the mailbox of the work's own seat."""

    effect: Effect
    place: str
    words: Words
    position: int = 0
    is_copied: bool = False
    is_unread: bool = False


class Lineage(Struct, frozen=True, kw_only=True):
    """The acts of people, without those of givers who lack the right.

    A branch may have the work of several items or conversations. `pieces` has the places of each.
    `doubt` says why a person must decide in any case. With `is_cut`, words may be missing.
    `awaits_yes`: an approver's yes waits in the mailbox of the work's own seat."""

    touches: tuple[Touch, ...] = ()
    pieces: tuple[frozenset[str], ...] = ()
    doubt: str = ""
    is_cut: bool = False
    awaits_yes: bool = False


class Consent(Struct, frozen=True, kw_only=True):
    """What a lineage says about its work.

    - `words` are those that stand, the oldest first.
    - `automerge` names its giver if it is in force for all of the work, since `given_at`.
    - `instructions` are the words from elsewhere that `automerge` has ended.
    - `has_unread`: such words wait in the mailbox of the work's own seat.
    - `refused_at` is the time of the last no, also of an ended one.
    """

    words: tuple[Words, ...] = ()
    automerge: str = ""
    given_at: datetime | None = None
    instructions: tuple[Words, ...] = ()
    has_unread: bool = False
    refused_at: datetime | None = None
    doubt: str = ""
    is_cut: bool = False
    awaits_yes: bool = False

    def mode(self, merge: str) -> str:
        """Return the seat's `workspace.merge` as it holds for this work."""
        return "auto" if merge == "ask" and self.automerge else merge


def consent_of(lineage: Lineage) -> Consent:
    """Sort the acts into those that stand and those that have ended."""
    touches = sorted(lineage.touches, key=lambda one: (one.words.at, one.position))
    objections = [one for one in touches if one.effect in ("words", "no")]
    offs = [one for one in touches if one.effect == "off"]
    given = [one for one in touches if one.effect == "automerge" and not _any_later(offs, one)]
    yeses = [one for one in touches if one.effect == "yes"]

    standing, ended = [], []
    for one in objections:
        if any(_is_instruction(one, automerge, lineage) for automerge in given):
            ended.append(one)
        elif not any(yes.place == one.place and not is_later(one, yes) for yes in yeses):
            standing.append(one)

    in_force = [one for one in given if not _any_later(objections, one)]
    places = {one.place for one in in_force}
    covers_all = bool(in_force) and all(piece & places for piece in lineage.pieces)
    return Consent(
        words=_latest([one.words for one in standing]),
        automerge=in_force[-1].words.by if covers_all else "",
        given_at=in_force[-1].words.at if covers_all else None,
        instructions=tuple(one.words for one in ended if not one.words.is_own)[-MAX_WORDS:],
        has_unread=any(one.is_unread for one in ended),
        refused_at=max((one.words.at for one in objections if one.effect == "no"), default=None),
        doubt=lineage.doubt,
        is_cut=lineage.is_cut,
        awaits_yes=lineage.awaits_yes,
    )


def _is_instruction(words: Touch, automerge: Touch, lineage: Lineage) -> bool:
    """Whether this `automerge` ends the words: it is their writer's, later, and covers them."""
    is_covered = any({words.place, automerge.place} <= piece for piece in lineage.pieces)
    return words.words.by == automerge.words.by and is_covered and not is_later(words, automerge)


def _any_later(touches: Sequence[Touch], other: Touch) -> bool:
    return any(is_later(one, other) for one in touches)


def is_later(one: Touch, other: Touch) -> bool:
    """Whether `one` came after `other`. If the order is in doubt, it did.

    Two things that came in one act, such as a comment with `automerge`, are not later than each
    other.
    """
    has_positions = bool(one.position and other.position)
    if has_positions and (one.position == other.position or not (one.is_copied or other.is_copied)):
        return one.position > other.position
    if one.is_copied and other.is_copied:  # the forge's times are whole seconds
        return (one.words.at, one.position) > (other.words.at, other.position) or not one.position
    if one.is_copied:
        is_known = has_positions and one.position < other.position
        return not is_known and one.words.at >= other.words.at - CLOCK_ERROR
    return one.words.at > other.words.at


def _latest(words: Sequence[Words]) -> tuple[Words, ...]:
    """Keep the newest words, within MAX_OF_WRITER and MAX_WORDS."""
    counts = Counter[tuple[str, str]]()
    kept = []
    for one in reversed(words):
        counts[one.by, one.where] += 1
        if counts[one.by, one.where] <= MAX_OF_WRITER:
            kept.append(one)
    return tuple(reversed(kept[:MAX_WORDS]))


def remarks_from_elsewhere(consent: Consent, yes: Yes | None, now: datetime) -> list[Remark]:
    """Return the words that no thread of the work has, dated as the giver of a yes has seen them.

    Ada writes "stop" to the lead, and Bob then approves in a comment on the item. He could not see
    her words before a request quoted them, so they end his yes."""
    giver = yes.by.removeprefix("operator ") if yes else ""
    seen = [
        (one.by, one.at if one.is_own or one.by == giver else one.shown_at or now)
        for one in consent.words
        if not one.is_in_thread
    ]
    if consent.is_cut and (yes is None or yes.review is not None):
        seen.append(("the sender of an unread message", now))
    return [Remark(by=by, position=0, at=at, read_at=at) for by, at in seen]

"""Decides which objections of people still count against a merge, and if `automerge` applies.

The input is the work's *lineage*: all that people did on its item, on the goals above it, and in
the conversations that led to it. Each act that is not harmless is *words*, such as any comment, or
a *no*. Either makes the node ask before it merges. Only two things end it: the same person's later
`automerge` (a yes in advance), and on a goal an approver's later yes there.

Ada comments "Use tabs", and then sets `automerge`: her comment is now an instruction, and the work
may merge. If Bob comments afterwards, the node asks again. This module does no I/O.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from datetime import datetime
from typing import Final, Literal, TypeAlias

from msgspec import Struct
from msgspec.structs import replace

from crewlet.common.redaction import redacted_for_storage
from crewlet.features.landing.checks.machine.yes import CLOCK_ERROR, Remark, Yes

Effect: TypeAlias = Literal["words", "no", "yes", "automerge", "off"]
"""`yes` is an approver's yes on a goal, and `off` ends `automerge` and counts as words."""

MAX_WORDS: Final = 30
"""How many objections a branch keeps. Its request to merge quotes them all."""
WORDS_CHARS: Final = 500
"""How much of an objection's text a row keeps."""

MANY_INSTRUCTIONS: Final = (
    f"Its agent is told at most {MAX_WORDS} instructions, and there are more, so a person decides."
)


class Words(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One objection of a person: a comment, another act that is not harmless, or a no.

    - `where` is a phrase for people, such as "on its goal ENG-1".
    - `text` is empty if it is not known. The event `event_id` may have it.
    - `is_own`: it is on the work's own item or in its own conversation.
    - `is_in_thread`: that item or conversation also shows it, as it does a comment but not a stop.
    - `goal` is the key of the goal that it is on, if it is on a goal above the work.
    - `shown_at` is when a request to merge first quoted it.
    """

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

    def source(self) -> str:
        """Return who wrote it and where, such as "ada on its goal ENG-1"."""
        return f"{self.by} {self.where}"

    def stored(self) -> Words:
        """Return the objection as a row keeps it."""
        return replace(self, text=redacted_for_storage(self.text)[:WORDS_CHARS])

    def among(self, stored: Sequence[Words] | None) -> Words | None:
        """Return the stored objection that is the same act as this one, or None.

        Only the text tells apart two changes in one write, or two posts in one second on a forge.
        A text that is not known, or was erased, fits any, except that of another message.
        """
        for one in stored or ():
            if (one.by, one.where, one.at) != (self.by, self.where, self.at):
                continue
            if one.text and self.text:
                if one.text in (self.text, self.stored().text):
                    return one
            elif not (one.event_id and self.event_id) or one.event_id == self.event_id:
                return one
        return None


class Touch(Struct, frozen=True, kw_only=True):
    """One act of a person in the item or conversation `place`. `words` has who, when and what.

    - `position` is its number in the tracker's log, or 0 if it has none, as in a conversation.
    - `is_copied`: it was written on a forge, so its time is by the forge's clock.
    - `is_unread`: it still waits in the mailbox of the seat that does the work.
    """

    effect: Effect
    place: str
    words: Words
    position: int = 0
    is_copied: bool = False
    is_unread: bool = False


class Lineage(Struct, frozen=True, kw_only=True):
    """All acts of people that bear on one branch. An `automerge` without the right is left out.

    - `pieces`: a branch may have the work of several items or conversations. Each such *piece* is
      given as the names of all items and conversations that it descends from (its *places*).
    - `doubt` says why a person must decide in any case, or is empty.
    - `is_cut`: a part could not be read, so objections may be missing.
    - `awaits_yes`: an approver's yes still waits in the mailbox of the seat that does the work.
    """

    touches: tuple[Touch, ...] = ()
    pieces: tuple[frozenset[str], ...] = ()
    doubt: str = ""
    is_cut: bool = False
    awaits_yes: bool = False


class Consent(Struct, frozen=True, kw_only=True):
    """What the acts in a lineage mean for the merge.

    - `words` are the objections that still count, the oldest first.
    - `left_out` has the `Words.source` of those beyond MAX_WORDS.
    - `automerge` names who has set it, and `given_at` says when. Both are empty unless it is in
      force for all of the branch's work.
    - `instructions` are objections that their writer's `automerge` has ended, from outside the
      work's own item and conversation. The agent must be told of them before the merge.
      Of more than MAX_WORDS it has the latest, and `doubt` says so.
    - `has_unread`: an objection that `automerge` has ended still waits in the agent's mailbox.
    - `refused_at` is the time of the last no, even if that has ended.
    - `doubt`, `is_cut` and `awaits_yes` are as in `Lineage`.
    """

    words: tuple[Words, ...] = ()
    left_out: tuple[str, ...] = ()
    automerge: str = ""
    given_at: datetime | None = None
    instructions: tuple[Words, ...] = ()
    has_unread: bool = False
    refused_at: datetime | None = None
    doubt: str = ""
    is_cut: bool = False
    awaits_yes: bool = False

    def mode(self, merge: str) -> str:
        """Return `merge`, the seat's `workspace.merge`, but `auto` for `ask` with `automerge`."""
        return "auto" if merge == "ask" and self.automerge else merge


def consent_of(lineage: Lineage) -> Consent:
    """Decide which objections still count, and whether `automerge` is in force.

    `automerge` is in force if no objection and no `off` came after it, and if each piece of the
    work descends from a place where it is set.
    """
    touches = sorted(lineage.touches, key=lambda one: (one.words.at, one.position))
    objections = [one for one in touches if one.effect in ("words", "no", "off")]
    offs = [one for one in touches if one.effect == "off"]
    given = [one for one in touches if one.effect == "automerge" and not _any_later(offs, one)]
    yeses = [one for one in touches if one.effect == "yes"]

    standing, ended = [], []
    for one in objections:
        if any(_is_instruction(one, automerge, lineage) for automerge in given):
            ended.append(one)
        elif not any(yes.place == one.place and not is_later(one, yes) for yes in yeses):
            standing.append(one)

    to_tell = [one.words for one in ended if not one.words.is_own and one.effect != "off"]
    in_force = [one for one in given if not _any_later(objections, one)]
    places = {one.place for one in in_force}
    covers_all = bool(in_force) and all(piece & places for piece in lineage.pieces)
    kept, rest = split_latest([one.words for one in standing], MAX_WORDS, Words.source)
    return Consent(
        words=kept,
        left_out=tuple(dict.fromkeys(map(Words.source, rest)))[:MAX_WORDS],
        automerge=in_force[-1].words.by if covers_all else "",
        given_at=in_force[-1].words.at if covers_all else None,
        instructions=tuple(to_tell[-MAX_WORDS:]),
        has_unread=any(one.is_unread for one in ended),
        refused_at=max((one.words.at for one in objections if one.effect == "no"), default=None),
        doubt=lineage.doubt or (MANY_INSTRUCTIONS if len(to_tell) > MAX_WORDS else ""),
        is_cut=lineage.is_cut,
        awaits_yes=lineage.awaits_yes,
    )


def _is_instruction(words: Touch, automerge: Touch, lineage: Lineage) -> bool:
    """Whether this `automerge` ends the objection `words`.

    It does if the same person set it, with the objection or later, and one piece of the work
    descends from the places of both.
    """
    is_covered = any({words.place, automerge.place} <= piece for piece in lineage.pieces)
    return words.words.by == automerge.words.by and is_covered and not is_later(words, automerge)


def _any_later(touches: Sequence[Touch], other: Touch) -> bool:
    return any(is_later(one, other) for one in touches)


def is_later(one: Touch, other: Touch) -> bool:
    """Whether `one` came after `other`. In doubt, an act `one` from a forge counts as later.

    Positions in the tracker's log are exact, so they decide where they can. But a post from a forge
    gets its position only when the node copies it, so for such a post the times decide. Two things
    that came in one act, such as a comment with `automerge`, are not later than each other.
    """
    has_positions = bool(one.position and other.position)
    if has_positions and (one.position == other.position or not (one.is_copied or other.is_copied)):
        return one.position > other.position
    if one.is_copied and other.is_copied:  # the forge's times are whole seconds
        return (one.words.at, one.position) > (other.words.at, other.position) or not one.position
    if one.is_copied:
        was_copied_before = has_positions and one.position < other.position
        return not was_copied_before and one.words.at >= other.words.at - CLOCK_ERROR
    return one.words.at > other.words.at


def split_latest[T](
    acts: Sequence[T], most: int, source: Callable[[T], str]
) -> tuple[tuple[T, ...], list[T]]:
    """Return `most` of the acts and the rest, each in their order.

    It takes the latest of each source, then the one before it, and so on. So a flood from one
    person hides no other's.
    """
    counts = Counter[str]()
    ranks = {}
    for index, one in reversed([*enumerate(acts)]):
        counts[source(one)] += 1
        ranks[index] = counts[source(one)]
    order = sorted(ranks, key=ranks.__getitem__)
    kept = tuple(acts[index] for index in sorted(order[:most]))
    return kept, [acts[index] for index in sorted(order[most:])]


def remarks_from_elsewhere(consent: Consent, yes: Yes | None, now: datetime) -> list[Remark]:
    """Return the objections that the work's own threads lack, dated for comparison with `yes`.

    Ada writes "stop" to the lead, and Bob then approves in a comment on the item. He could not see
    her message until a request quoted it. So it is dated at that quote, or `now` if there was none,
    and ends his earlier yes. An objection keeps its real time if it is on the work's own item or
    conversation, or if the giver of the yes wrote it.

    If a part of the lineage could not be read, the result has a made-up objection. It has none if
    a person has said yes by a command or a comment, and not by a review on the forge.
    """
    giver = yes.by.removeprefix("operator ") if yes else ""
    seen = [
        (one.by, one.at if one.is_own or one.by == giver else one.shown_at or now)
        for one in consent.words
        if not one.is_in_thread
    ]
    if consent.is_cut and (yes is None or yes.review is not None):
        seen.append(("the sender of an unread message", now))
    return [Remark(by=by, position=0, at=at, read_at=at) for by, at in seen]

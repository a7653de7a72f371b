"""The one rule for a merge: it gives the reason, or says what is missing. No I/O.

The node asks it, with facts that it has just read, before each push to a base and each merge on a
forge. docs/reference/checks.md states the rule in words.
"""

from __future__ import annotations

from typing import TypeAlias

from msgspec import Struct

from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.objections import last_writer
from crewlet.features.landing.checks.machine.row import PAUSED, Hold, Landing
from crewlet.features.landing.checks.machine.verdict import Finding


class Facts(Struct, frozen=True, kw_only=True):
    """`found` is the verdict on the current base, and `merge` the seat's `workspace.merge`.

    `doubt` is a finding besides that of the check. `writer` has last written words about the
    work. `on_goal` names their words on a goal."""

    merge: str
    found: Finding
    hold: Hold | None = None
    is_paused: bool = False
    doubt: str = ""
    writer: str = ""
    on_goal: str = ""
    on_forge: bool = False


class Merge(Struct, frozen=True):
    reason: str


class Offer(Struct, frozen=True):
    """Only a yes is missing. With `is_lasting`, no later claim takes its place."""

    why: str = ""
    is_lasting: bool = True


class Keep(Struct, frozen=True):
    """The work is not meant to be merged by the node."""

    why: str = ""


Ruling: TypeAlias = Merge | Offer | Hold | Keep


def ruling(row: Landing, facts: Facts) -> Ruling:
    found = facts.found
    if found.verdict != "passed" or found.head != row.head:
        return Hold("check", "its check")
    if facts.merge == "off":
        return Keep()
    if not (row.is_offered or row.approved_by):
        return Keep(sentences.UNCLAIMED)
    is_review = row.yes is not None and row.yes.review is not None
    if any(is_review or not row.has_yes_since(move.at) for move in row.moves):
        return Hold("check", f"the answer of {row.seat}, which has moved its item back")
    if facts.hold is not None and not outranks(row, facts.hold, on_forge=facts.on_forge):
        return facts.hold
    if row.approved_by:
        return Merge(sentences.said_yes(row))
    if offer := _need_for_a_yes(row, facts):
        return offer
    if facts.is_paused:
        return Hold(PAUSED, f"the pause of {row.seat} to end")
    return Merge(sentences.called_finished(row))


def outranks(row: Landing, hold: Hold, *, on_forge: bool) -> bool:
    """On a forge, a yes outranks only the hold that the person saw."""
    if row.yes is None or not row.approved_by:
        return False
    return not on_forge or hold.code == row.yes.despite


def _need_for_a_yes(row: Landing, facts: Facts) -> Offer | None:
    if row.yes_ended:
        return Offer(f"{row.yes_ended} {facts.doubt}".strip())
    is_about_the_push = facts.doubt == sentences.FOREIGN if facts.doubt else not row.is_claimed
    if row.foreign == row.head and is_about_the_push:
        return Offer(sentences.pushed_by_person(row.head))
    if why := facts.doubt or (row.needs_person if facts.merge == "auto" else ""):
        return Offer(why)
    if facts.merge == "auto" and row.has_outsider:
        return Offer(sentences.OUTSIDER)
    if row.claims and (row.is_stopped or not row.is_claimed):
        return Offer(sentences.STOPPED if row.is_stopped else sentences.NOT_CLAIMED_AGAIN)
    if facts.merge != "auto":
        return Offer()
    if writer := facts.writer or last_writer(row.said):
        return Offer(sentences.discussed_by(writer))
    if not row.is_claimed:
        return Offer(sentences.NOT_CLAIMED, is_lasting=False)
    if "review" in row.claims.values():
        return Offer(sentences.WANTS_REVIEW)
    if facts.found.doubt:  # the verdict names it
        return Offer()
    # It comes last and does not last, so a yes on the goal frees work that has no other obstacle.
    return Offer(facts.on_goal, is_lasting=False) if facts.on_goal else None

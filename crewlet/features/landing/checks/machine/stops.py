"""Stops a merge when its item is moved back to `todo` or `doing`, or its branch is deleted.

Either act ends the agent's claim that the work is finished, and any earlier yes of a person. A
later yes counts. After a move, the agent's next claim only asks a person to merge. No I/O.
"""

from __future__ import annotations

from msgspec.structs import replace

from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.inputs import Answered, MovedBack, TakingBack
from crewlet.features.landing.checks.machine.row import ENDED, Hold, Landing, Move, SetState
from crewlet.features.landing.checks.machine.transitions import (
    asked,
    doubted,
    entered,
    held,
    owing,
    with_check,
)


def taking_back(row: Landing, given: TakingBack) -> Landing:
    """The agent's own move only holds the merge at first, because its turn may claim again."""
    move = given.move
    for earlier in row.moves:
        if earlier.step != move.step:
            row = moved_back(row, MovedBack(earlier))
    return replace(row, moves=(*(one for one in row.moves if one.key != move.key), move))


def after_answer(row: Landing, given: Answered) -> Landing:
    """Decide the agent's own moves. Only a claim in the same turn undoes one."""
    claimed = {item.key for item in given.items if item.claim}
    for move in row.moves:
        if move.step != given.source.step or move.key not in claimed:
            row = moved_back(row, MovedBack(move))
        elif row.state in ("waiting", "submitted"):
            row = owing(row, SetState(move.key, "review"))
    return replace(row, moves=())


def moved_back(row: Landing, given: MovedBack) -> Landing:
    """End the claim and an earlier yes. The row may get the same move many times."""
    move = given.move
    row = replace(row, moves=tuple(one for one in row.moves if one != move))
    if row.state == "withdrawn" and row.pull is not None:  # a person has reopened the item
        return replace(row, refused_at=max(row.refused_at or move.at, move.at))
    if row.state in ENDED:
        return row
    is_known = row.refused_at is not None and move.at <= row.refused_at
    if is_known and not row.claim:
        return row
    row = replace(row, claim="", refused_at=row.refused_at if is_known else move.at)
    if row.has_yes_since(move.at):
        return row
    if move.by != row.seat:
        row = replace(row, stopped_by=move.by)
    row = replace(row, automerge="")
    held_for = asked if move.is_persons else doubted  # the lineage has a person's move as words
    if row.yes is not None:
        row = replace(held_for(row, sentences.moved_after_yes(move, row.yes.by)), yes=None)
    elif move.key in row.claims:
        row = held_for(row, sentences.STOPPED)
    elif row.has_pull and not move.is_persons:
        row = doubted(row, sentences.STOPPED)
    items = tuple(replace(one, claim="") if one.key == move.key else one for one in row.items)
    return _at_rest(replace(row, items=items), move)


def _at_rest(row: Landing, move: Move) -> Landing:
    if row.state in ("pushed", "failed", "declined"):
        return row
    if row.claims or row.check is None:  # the lander then asks a person about the other items
        return held(row, Hold("check", "its check"))
    return with_check(entered(row, "passed"), row.check.held_by(sentences.moved_back(move)))


def with_branch(row: Landing, *, is_deleted: bool) -> Landing:
    """Require a person once the branch is found deleted. Git does not say when that happened."""
    if is_deleted and not row.is_deleted:
        row = replace(row, claim="", yes=None, needs_person=sentences.BRANCH_DELETED)
        row = replace(row, is_only_asked=False)
    return replace(row, is_deleted=is_deleted)

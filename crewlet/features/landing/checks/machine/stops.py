"""Stops a merge when its item is moved back to `todo` or `doing`, or its branch is deleted.

Either act ends the agent's claim that the work is finished, and any earlier yes of a person. A
later yes counts. After a move, the agent's next claim only asks a person to merge. No I/O.
"""

from msgspec.structs import replace

from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.inputs import Answered, MovedBack, TakingBack
from crewlet.features.landing.checks.machine.row import ENDED, Hold, Landing, Move, SetState
from crewlet.features.landing.checks.machine.transitions import (
    asked,
    doubted,
    entered,
    held,
    owing,
    with_act,
    with_check,
)


def taking_back(row: Landing, given: TakingBack) -> Landing:
    """Note that the agent's running turn has moved its own item back.

    For now that only holds the merge, because the same turn may claim the item again. Moves that
    earlier turns have left become final.
    """
    move = given.move
    for earlier in row.moves:
        if earlier.step != move.step:
            row = moved_back(row, MovedBack(earlier))
    return replace(row, moves=(*(one for one in row.moves if one.key != move.key), move))


def after_answer(row: Landing, given: Answered) -> Landing:
    """Make the agent's own moves final, except those whose item the same turn has claimed again."""
    claimed = {item.key for item in given.items if item.claim}
    for move in row.moves:
        if move.step != given.source.step or move.key not in claimed:
            row = moved_back(row, MovedBack(move))
        elif row.state in ("waiting", "submitted"):
            row = owing(row, SetState(move.key, "review"))
    return replace(row, moves=())


def moved_back(row: Landing, given: MovedBack) -> Landing:
    """End the claim, and a yes from before the move. It is safe to repeat with the same move."""
    move = given.move
    row = replace(row, moves=tuple(one for one in row.moves if one != move))
    stop = Act(effect="stop", by="", at=move.at)  # it names no one who would have to take it back
    if row.state == "withdrawn" and row.pull is not None:  # a person has reopened the item
        return with_act(row, stop)
    if row.state in ENDED:
        return row
    is_known = row.refused_at is not None and move.at <= row.refused_at
    if is_known and not row.claim:
        return row
    if row.has_yes_since(move.at):
        return with_act(replace(row, claim=""), stop)
    row = with_act(replace(row, claim=""), replace(stop, by="" if move.by == row.seat else move.by))
    # A person's move is an objection that their `automerge` can end. After an agent's, only a yes
    # merges the work.
    needing_person = asked if move.is_persons else doubted
    if row.yes is not None:
        row = replace(needing_person(row, sentences.moved_after_yes(move, row.yes.by)), yes=None)
    elif move.key in row.claims:
        row = needing_person(row, sentences.STOPPED)
    elif row.has_pull and not move.is_persons:
        row = doubted(row, sentences.STOPPED)
    items = tuple(replace(one, claim="") if one.key == move.key else one for one in row.items)
    return _at_rest(replace(row, items=items), move)


def _at_rest(row: Landing, move: Move) -> Landing:
    """Take the work off the way to its merge, after one of its items was moved back."""
    if row.state in ("pushed", "failed", "declined"):
        return row
    if row.claims or row.check is None:  # the lander then asks a person about the other items
        return held(row, Hold("check", "its check"))
    return with_check(entered(row, "passed"), row.check.held_by(sentences.moved_back(move)))


def with_branch(row: Landing, *, is_deleted: bool) -> Landing:
    """Note whether the branch exists. If it is newly found deleted, a new yes is needed.

    Git does not say when it was deleted, so any claim or yes so far may be older.
    """
    if is_deleted and not row.is_deleted:
        row = replace(row, claim="", yes=None, needs_person=sentences.BRANCH_DELETED)
    return replace(row, is_deleted=is_deleted)

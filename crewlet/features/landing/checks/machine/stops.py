"""Stops a merge when its item is moved back to `todo` or `doing`, or its branch is deleted.

Either act ends the agent's claim that the work is finished, and any earlier yes of a person. A
later yes counts. After a move, the agent's next claim only asks a person to merge. No I/O.
"""

from msgspec.structs import replace

from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.inputs import Answered, MovedBack, TakingBack
from crewlet.features.landing.checks.machine.landing import ENDED, Hold, Landing, Move, SetState
from crewlet.features.landing.checks.machine.transitions import (
    held,
    needing_consent,
    needing_yes,
    with_act,
    with_check,
    with_effects,
    with_state,
)


def taking_back(landing: Landing, given: TakingBack) -> Landing:
    """Note that the agent's running turn has moved its own item back.

    For now that only holds the merge, because the same turn may claim the item again. Moves that
    earlier turns have left become final.
    """
    move = given.move
    for earlier in landing.moves:
        if earlier.step != move.step:
            landing = moved_back(landing, MovedBack(earlier))
    return replace(landing, moves=(*(one for one in landing.moves if one.key != move.key), move))


def after_answer(landing: Landing, given: Answered) -> Landing:
    """Make the agent's own moves final, except those whose item the same turn has claimed again."""
    claimed = {item.key for item in given.items if item.claim}
    for move in landing.moves:
        if move.step != given.source.step or move.key not in claimed:
            landing = moved_back(landing, MovedBack(move))
        elif landing.state in ("waiting", "submitted"):
            landing = with_effects(landing, SetState(move.key, "review"))
    return replace(landing, moves=())


def moved_back(landing: Landing, given: MovedBack) -> Landing:
    """End the claim, and a yes from before the move. It is safe to repeat with the same move."""
    move = given.move
    landing = replace(landing, moves=tuple(one for one in landing.moves if one != move))
    stop = Act(effect="stop", by="", at=move.at)  # it names no one who would have to take it back
    if landing.state == "withdrawn" and landing.pull is not None:  # a person has reopened the item
        return with_act(landing, stop)
    if landing.state in ENDED:
        return landing
    is_known = landing.refused_at is not None and move.at <= landing.refused_at
    if is_known and not landing.claim:
        return landing
    if landing.has_yes_since(move.at):
        return with_act(replace(landing, claim=""), stop)
    landing = with_act(
        replace(landing, claim=""), replace(stop, by="" if move.by == landing.seat else move.by)
    )
    # A person's move is an objection that their `automerge` can end. After an agent's, only a yes
    # merges the work.
    needing_person = needing_consent if move.is_persons else needing_yes
    if landing.yes is not None:
        landing = replace(
            needing_person(landing, sentences.moved_after_yes(move, landing.yes.by)), yes=None
        )
    elif move.key in landing.claims:
        landing = needing_person(landing, sentences.STOPPED)
    elif landing.has_pull and not move.is_persons:
        landing = needing_yes(landing, sentences.STOPPED)
    items = tuple(replace(one, claim="") if one.key == move.key else one for one in landing.items)
    return _at_rest(replace(landing, items=items), move)


def _at_rest(landing: Landing, move: Move) -> Landing:
    """Take the work off the way to its merge, after one of its items was moved back."""
    if landing.state in ("pushed", "failed", "declined"):
        return landing
    if landing.claims or landing.check is None:
        # The lander then asks a person about the other items.
        return held(landing, Hold("check", "its check"))
    return with_check(
        with_state(landing, "passed"), landing.check.held_by(sentences.moved_back(move))
    )


def with_branch(landing: Landing, *, is_deleted: bool) -> Landing:
    """Note whether the branch exists. If it is newly found deleted, a new yes is needed.

    Git does not say when it was deleted, so any claim or yes so far may be older.
    """
    if is_deleted and not landing.is_deleted:
        landing = replace(landing, claim="", yes=None, needs_person=sentences.BRANCH_DELETED)
    return replace(landing, is_deleted=is_deleted)

"""Stops a merge when its item is moved back to `todo` or `doing`, or its branch is deleted.

By then, the agent may have called the work finished (its claim), and a person may have approved it.
Neither counts any more, but a later approval does. If the agent calls the work finished again after
a move, the node asks a person, even under `merge: auto`. No I/O.
"""

from msgspec.structs import replace

from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.inputs import Answered, MovedBack, MovedBackInTurn
from crewlet.features.landing.checks.machine.landing import (
    ENDED_STATES,
    Hold,
    Landing,
    Move,
    SetState,
)
from crewlet.features.landing.checks.machine.transitions import (
    held,
    requiring_approval,
    suspending_auto_merge,
    with_act,
    with_check,
    with_effects,
    with_state,
)


def note_own_move(landing: Landing, input: MovedBackInTurn) -> Landing:
    """Note that the agent's running turn has moved its own item back.

    For now that only holds the merge, because the same turn may claim the item again. Moves that
    earlier turns have left become final.
    """
    move = input.move
    for earlier in landing.moves:
        if earlier.turn_key != move.turn_key:
            landing = apply_move_back(landing, MovedBack(earlier))
    return replace(landing, moves=(*(one for one in landing.moves if one.key != move.key), move))


def confirm_own_moves(landing: Landing, input: Answered) -> Landing:
    """Make the agent's own moves final, except those whose item the same turn has claimed again."""
    reclaimed_keys = {item.key for item in input.items if item.claimed_state}
    for move in landing.moves:
        if move.turn_key != input.last_turn.turn_key or move.key not in reclaimed_keys:
            landing = apply_move_back(landing, MovedBack(move))
        elif landing.state in ("waiting", "submitted"):
            landing = with_effects(landing, SetState(move.key, "review"))
    return replace(landing, moves=())


def apply_move_back(landing: Landing, input: MovedBack) -> Landing:
    """Clear the claim, and any approval from before the move. It is safe to repeat."""
    move = input.move
    landing = replace(landing, moves=tuple(one for one in landing.moves if one != move))
    # Every stop records the time of the move. If it also names who moved the item (`by`), later
    # commits need an approver too, and an approving review is not enough. That would be wrong if
    # the move only reopens withdrawn work, if an approval has followed it, or if the seat itself
    # made it. In those three cases `by` stays empty.
    stop = Act(effect="stop", by="", at=move.at)
    if landing.state == "withdrawn" and landing.pull is not None:  # a person has reopened the item
        return with_act(landing, stop)
    if landing.state in ENDED_STATES:
        return landing
    is_already_recorded = landing.refused_at is not None and move.at <= landing.refused_at
    if is_already_recorded and not landing.claimed_commit:
        return landing
    if landing.has_approval_since(move.at):
        return with_act(replace(landing, claimed_commit=""), stop)
    landing = with_act(
        replace(landing, claimed_commit=""),
        replace(stop, by="" if move.by == landing.seat else move.by),
    )
    # A person's move is an objection that their `automerge` can end. After an agent's, only an
    # approval merges the work.
    require_person = suspending_auto_merge if move.is_persons else requiring_approval
    if landing.approval is not None:
        landing = replace(
            require_person(landing, sentences.moved_after_approval(move, landing.approval.by)),
            approval=None,
        )
    elif move.key in landing.claimed_states:
        landing = require_person(landing, sentences.STOPPED)
    elif landing.has_pull and not move.is_persons:
        landing = requiring_approval(landing, sentences.STOPPED)
    items = tuple(
        replace(one, claimed_state="") if one.key == move.key else one for one in landing.items
    )
    return _halt_merge(replace(landing, items=items), move)


def _halt_merge(landing: Landing, move: Move) -> Landing:
    """Take the work off the way to its merge, after one of its items was moved back."""
    if landing.state in ("pushed", "failed", "declined"):
        return landing
    if landing.claimed_states or landing.check is None:
        # The lander then asks a person about the other items.
        return held(landing, Hold("check", "its check"))
    return with_check(
        with_state(landing, "passed"), landing.check.with_obstacle(sentences.moved_back(move))
    )


def note_deleted_branch(landing: Landing, *, is_deleted: bool) -> Landing:
    """Note whether the branch exists. If it is newly found deleted, a new approval is needed.

    Git does not say when it was deleted, so any claim or approval so far may be older.
    """
    if is_deleted and not landing.is_deleted:
        landing = replace(
            landing, claimed_commit="", approval=None, why_needs_person=sentences.BRANCH_DELETED
        )
    return replace(landing, is_deleted=is_deleted)

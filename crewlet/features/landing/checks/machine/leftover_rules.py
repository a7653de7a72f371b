"""Keeps a branch that has passed its check from being forgotten before its merge. No I/O.

An open tracker item reminds people of its branch. Work for a chat or a colleague has no such item,
so its stored state, the `Landing`, keeps the commit in `unmerged_commit` until it is merged or
refused. background/leftovers.py watches these branches, and sends one of three inputs:

- `Stranded`: the branch waits for a colleague's reply that no turn will read. A person is asked to
  merge it.
- `LeftOver`: its task has ended without a merge. No person is asked, but the report names it.
- `Cleared`: it was merged or deleted by hand, or its item was dropped. It is no longer watched.
"""

from msgspec.structs import replace

from crewlet.features.landing.checks.machine import inputs, sentences
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.machine.transitions import (
    requiring_approval,
    with_lasting_request,
)


def with_unmerged_commit(landing: Landing) -> Landing:
    """Note the checked head as unmerged, unless an open item already tracks it."""
    return replace(landing, unmerged_commit=landing.head if landing.has_no_open_item else "")


def needs_further_turn(landing: Landing) -> bool:
    """Whether only a further turn would merge the work or ask a person about it."""
    if landing.has_pull or landing.effects:
        return False  # the node still follows its pull request, or has steps left to carry out
    if landing.state == "approved":
        return landing.in_turn  # a turn was to merge it; otherwise a background task does
    # In `waiting`, a person is being asked. With a hold, the node goes on once that hold ends.
    return landing.state != "waiting" and landing.hold is None


def is_delegated_work(landing: Landing) -> bool:
    """Whether the agent did this work at a colleague's request, for the colleague's item.

    It cannot claim that item, so no person would be asked about the merge in the usual way.
    """
    origin = landing.last_turn.origin
    was_asked = bool(origin.chain) and not origin.conversation_identity
    return was_asked and landing.needs_claim and landing.has_work and not landing.items


def as_delegated_work(landing: Landing, *, has_outsider_text: bool) -> Landing:
    """Detach the work from the colleague's item, and store that item's key in `delegated_from`.

    A person can then be asked to merge the work without a claim, and can send it back even after
    the item is closed.

    If an outsider has written on the item, its turns have limited tools. Later turns on the
    detached work lack that limit, so they are marked as not trusted.
    """
    last_turn = landing.last_turn
    assert last_turn.origin.work_item is not None
    key = last_turn.origin.work_item.id
    origin = replace(last_turn.origin, work_item=None)
    last_turn = replace(
        last_turn, origin=origin, is_trusted=last_turn.is_trusted and not has_outsider_text
    )
    return replace(
        requiring_approval(landing, sentences.asked_for(key)),
        last_turn=last_turn,
        delegated_from=key,
    )


def ask_about_stranded(landing: Landing, input: inputs.Stranded) -> Landing:
    """Ask a person to merge work that has passed its check, because no turn will continue it.

    `input.channels` has the ids of the agent's questions to colleagues whose replies no turn will
    read. If there are any, the request gives that as its reason.
    """
    if (
        landing.state not in ("held", "passed")
        or landing.check is None
        or landing.check.verdict != "passed"
    ):
        raise inputs.Stale(f"the work is {landing.state}")
    check_result = landing.check
    if is_delegated_work(landing):
        landing = as_delegated_work(landing, has_outsider_text=input.has_outsider_text)
    landing = replace(
        landing, last_turn=replace(landing.last_turn, abandoned_questions=input.channels)
    )
    why = (
        sentences.STRANDED if input.channels else landing.why_needs_person or landing.why_auto_asks
    )
    return with_lasting_request(with_unmerged_commit(landing), check_result.with_obstacle(why))


def mark_left_over(landing: Landing, input: inputs.LeftOver) -> Landing:
    return replace(landing, left_over_at=landing.left_over_at or input.at)


def forget_unmerged(landing: Landing, input: inputs.Cleared) -> Landing:
    return replace(landing, unmerged_commit="", left_over_at=None)

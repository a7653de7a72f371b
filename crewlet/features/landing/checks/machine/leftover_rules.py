"""Keeps passed work that has no open item from being forgotten. No I/O.

An open item reminds people of its branch. Work for a chat or a colleague has no such item, so its
stored state keeps the passed commit in `unmerged_commit` until it is merged or refused.
background/leftovers.py finds out when its task has ended. A person is then asked, or the report
names it.
"""

from msgspec.structs import replace

from crewlet.features.landing.checks.machine import inputs, sentences
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.machine.transitions import (
    requiring_approval,
    with_lasting_request,
)


def with_unmerged_commit(landing: Landing) -> Landing:
    """Note the passed head as unmerged, unless an open item already tracks it."""
    return replace(landing, unmerged_commit=landing.head if landing.has_no_open_item else "")


def needs_further_turn(landing: Landing) -> bool:
    """Whether only a further turn would merge the work or ask a person about it."""
    if landing.has_pull or landing.effects:
        return False
    if landing.state == "approved":
        return landing.in_turn
    return landing.state != "waiting" and landing.hold is None


def is_delegated_work(landing: Landing) -> bool:
    """Whether the agent did this work at a colleague's request, for the colleague's item.

    It cannot claim that item, so no person would be asked about the merge in the usual way.
    """
    origin = landing.last_turn.origin
    was_asked = bool(origin.chain) and not origin.conversation_identity
    return was_asked and landing.needs_claim and landing.has_work and not landing.items


def as_delegated_work(landing: Landing, *, has_outsider_text: bool) -> Landing:
    """Detach work for a colleague from the colleague's item, and keep its key.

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


def stranded(landing: Landing, input: inputs.Stranded) -> Landing:
    """Ask a person to merge passed work, because no turn will continue it."""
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


def left_over(landing: Landing, input: inputs.LeftOver) -> Landing:
    return replace(landing, left_over_at=landing.left_over_at or input.at)


def cleared(landing: Landing, input: inputs.Cleared) -> Landing:
    return replace(landing, unmerged_commit="", left_over_at=None)

"""Keeps passed work that has no open item from being forgotten. No I/O.

An open item reminds people of its branch. Work for a chat or a colleague has no such item, so its
landing notes the passed commit as `unmerged`, until that is merged or refused.
background/leftovers.py finds out when its task has ended. A person is then asked, or the report
names it.
"""

from msgspec.structs import replace

from crewlet.features.landing.checks.machine import inputs, sentences
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.machine.transitions import offered, requiring_approval


def with_pass(landing: Landing) -> Landing:
    """Note the passed head as unmerged, unless an open item already tracks it."""
    return replace(landing, unmerged=landing.head if landing.is_unattended else "")


def is_at_rest(landing: Landing) -> bool:
    """Whether only a further turn would offer or merge the work."""
    if landing.has_pull or landing.effects:
        return False
    if landing.state == "approved":
        return landing.in_turn
    return landing.state != "waiting" and landing.hold is None


def is_help(landing: Landing) -> bool:
    """Whether the agent did this work at a colleague's request, for the colleague's item.

    It cannot claim that item, so the work would never be offered in the usual way.
    """
    origin = landing.source.origin
    was_asked = bool(origin.chain) and not origin.conversation_identity
    return was_asked and landing.needs_claim and landing.has_work and not landing.items


def as_help(landing: Landing, *, has_guest: bool) -> Landing:
    """Detach work for a colleague from the colleague's item, and note that item in `helps`.

    The work can then be offered to a person without a claim, and be sent back even after the item
    is closed. `has_guest` says that an outsider has written on the item. Later turns no longer get
    the item's limit on tools, so they are then marked as not trusted.
    """
    source = landing.source
    assert source.origin.work_item is not None
    key = source.origin.work_item.id
    origin = replace(source.origin, work_item=None)
    source = replace(source, origin=origin, is_trusted=source.is_trusted and not has_guest)
    return replace(requiring_approval(landing, sentences.asked_for(key)), source=source, helps=key)


def stranded(landing: Landing, input: inputs.Stranded) -> Landing:
    """Offer passed work to a person, because no turn will take it up."""
    if (
        landing.state not in ("held", "passed")
        or landing.check is None
        or landing.check.verdict != "passed"
    ):
        raise inputs.Stale(f"the work is {landing.state}")
    found = landing.check
    if is_help(landing):
        landing = as_help(landing, has_guest=input.has_guest)
    landing = replace(landing, source=replace(landing.source, given_up=input.channels))
    why = sentences.STRANDED if input.channels else landing.needs_person or landing.asked
    return offered(with_pass(landing), found.held_by(why))


def left_over(landing: Landing, input: inputs.LeftOver) -> Landing:
    return replace(landing, left_at=landing.left_at or input.at)


def cleared(landing: Landing, input: inputs.Cleared) -> Landing:
    return replace(landing, unmerged="", left_at=None)

"""Keeps passed work that has no open item from being forgotten. No I/O.

An open item reminds people of its branch. Work for a chat or a colleague has no such item, so its
landing notes the passed commit as `unmerged`, until that is merged or refused. leftovers.py finds
out when its task has ended. A person is then asked, or the report names it.
"""

from msgspec.structs import replace

from crewlet.features.landing.checks.machine import inputs, sentences
from crewlet.features.landing.checks.machine.row import Landing
from crewlet.features.landing.checks.machine.transitions import doubted, offered


def with_pass(row: Landing) -> Landing:
    """Note the passed head as unmerged, unless an open item already tracks it."""
    return replace(row, unmerged=row.head if row.is_unattended else "")


def is_at_rest(row: Landing) -> bool:
    """Whether only a further turn would offer or merge the work."""
    if row.has_pull or row.effects:
        return False
    if row.state == "approved":
        return row.in_turn
    return row.state != "waiting" and row.hold is None


def was_overlooked(row: Landing) -> bool:
    """Whether passed work without an open item was put aside, but not noted as `unmerged`."""
    if row.unmerged or row.check is None or row.check.verdict != "passed" or not row.is_unattended:
        return False
    is_meant_to_merge = bool(row.check.obstacle)  # with `merge: off` there is no obstacle
    return is_meant_to_merge and row.state in ("passed", "withdrawn")


def is_help(row: Landing) -> bool:
    """Whether the agent did this work at a colleague's request, for the colleague's item.

    It cannot claim that item, so the work would never be offered in the usual way.
    """
    origin = row.source.origin
    was_asked = bool(origin.chain) and not origin.conversation_identity
    return was_asked and row.needs_claim and row.has_work and not row.items


def as_help(row: Landing, *, has_guest: bool) -> Landing:
    """Detach work for a colleague from the colleague's item, and note that item in `helps`.

    The work can then be offered to a person without a claim, and be sent back even after the item
    is closed. `has_guest` says that an outsider has written on the item. Later turns no longer get
    the item's limit on tools, so they are then marked as not trusted.
    """
    source = row.source
    assert source.origin.work_item is not None
    key = source.origin.work_item.id
    origin = replace(source.origin, work_item=None)
    source = replace(source, origin=origin, is_trusted=source.is_trusted and not has_guest)
    return replace(doubted(row, sentences.asked_for(key)), source=source, helps=key)


def overlooked(row: Landing, given: inputs.Overlooked) -> Landing:
    return with_pass(row) if was_overlooked(row) else row


def stranded(row: Landing, given: inputs.Stranded) -> Landing:
    """Offer passed work to a person, because no turn will take it up."""
    if row.state not in ("held", "passed") or row.check is None or row.check.verdict != "passed":
        raise inputs.Stale(f"the work is {row.state}")
    found = row.check
    if is_help(row):
        row = as_help(row, has_guest=given.has_guest)
    row = replace(row, source=replace(row.source, given_up=given.channels))
    why = sentences.STRANDED if given.channels else row.needs_person or row.asked
    return offered(with_pass(row), found.held_by(why))


def left_over(row: Landing, given: inputs.LeftOver) -> Landing:
    return replace(row, left_at=row.left_at or given.at)


def cleared(row: Landing, given: inputs.Cleared) -> Landing:
    return replace(row, unmerged="", left_at=None)

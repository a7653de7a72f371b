"""Passes facts from one item to related ones: an outsider's origin, and the drop of a goal.

A text from outside the company is not trusted. An item that is filed
from such a text, or by a turn on such an item, is marked as an outsider's. A person who drops a
parent item is told which of its children are still open.
"""

import dataclasses
from collections import deque
from typing import Final

from msgspec.structs import replace

from crewlet.features.work.tracker.arguments import CreateByPerson
from crewlet.features.work.tracker.eligibility import ELIGIBILITY, OfSeat
from crewlet.features.work.tracker.items import OPEN_STATES
from crewlet.features.work.tracker.lookup import read_item
from crewlet.framework.domains.parts import LogAccess
from crewlet.sources.native import TRACKER
from crewlet.storage.statelog.domain import Rejected
from crewlet.turns.contract.branch import listed
from crewlet.turns.contract.turn import Turn

MAX_READS: Final = 200
MAX_LISTED_PARTS: Final = 20


async def for_new_item(access: LogAccess, new: CreateByPerson) -> LogAccess:
    """Return the access for creating the item, with an author that tells the text's origin."""
    if (turn := access.turn) is None:
        by = replace(access.by, outsider=True, guest=True) if new.outsider else access.by
        return dataclasses.replace(access, by=replace(by, machine=by.machine or new.by_machine))
    outsider = access.by.outsider or await _is_on_outsiders_item(access, turn)
    return dataclasses.replace(access, by=replace(access.by, outsider=outsider))


async def _is_on_outsiders_item(access: LogAccess, turn: Turn) -> bool:
    if turn.work_item is None or turn.work_item.backend != TRACKER:
        return False
    try:
        item = await access.read(ELIGIBILITY, OfSeat(key=turn.work_item.id, seat=turn.seat.handle))
    except Rejected:  # it was purged
        return False
    return item.value.is_for_outsider


async def about_open_parts(access: LogAccess, key: str) -> str:
    """Return a note that names the open parts below a dropped item, or ''. Raises LogRefusal."""
    unread = deque([key])
    parts: list[str] = []
    for _ in range(MAX_READS):
        if unread and (item := await read_item(access.service, unread.popleft(), stale=True)):
            unread += (one.key for one in item.children)
            parts += (one.key for one in item.children if one.state in OPEN_STATES)
    if not parts:
        return ""
    return (
        f"These parts stay open: {listed(parts, MAX_LISTED_PARTS)}. "
        "The node asks before it starts or merges one. To call one off, drop it too."
    )

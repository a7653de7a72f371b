"""Finds an item for another feature. The rest of the tracker is imported on first use.

A read with `surface="seat"` is linearizable: it asks the broker for the end of the log, and waits
for it. One with `surface="rest"` may be stale, so this node's copy answers it alone. Its
`min_position` makes it include this node's own writes, and the changes that woke its seats.
"""

from contextlib import suppress
from typing import TYPE_CHECKING

from crewlet.agents.workspaces.service import conversation_of
from crewlet.errors import StoreUnavailable
from crewlet.sources.native import TRACKER
from crewlet.storage.statelog.answers import Freshness
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.refusals import LogRefusal
from crewlet.storage.statelog.service import StateLogService
from crewlet.turns.contract.turn import Turn

if TYPE_CHECKING:
    from crewlet.features.work.tracker.reads.surroundings import Surroundings
    from crewlet.features.work.tracker.results import Detail


def item_of(turn: Turn) -> str:
    """Return the key of the item on whose branch the turn works, or ''."""
    kind, _, key = conversation_of(turn).partition(":")
    return key if kind == TRACKER else ""


def note_id(position: int) -> str:
    """The id of the note about a change. It is in the ledger once a turn has read that note."""
    return f"change-{position}"


async def read_item(logs: StateLogService, key: str, *, stale: bool = False) -> Detail | None:
    """Return the item, or None if there is no such item or no tracker. Raises LogRefusal.

    The read includes every confirmed write. With `stale` it includes only those that this node
    knows of.
    """
    from crewlet.features.work.tracker import queries
    from crewlet.features.work.tracker.reads import questions

    if all(domain.name != TRACKER for domain in logs.domains()):
        return None
    try:
        args = queries.Show(key=key, comments=1)
        if not stale:
            return (await logs.read(questions.SHOW, args, surface="seat")).value
        freshness = Freshness(
            level="stale", min_position=logs.floors.of(logs.register[TRACKER].stream)
        )
        return (await logs.read(questions.SHOW, args, surface="rest", freshness=freshness)).value
    except Rejected, ValueError:
        return None


async def strangers_copy(logs: StateLogService, key: str) -> str:
    """Return the key of the item, or of one above it, that is a copy of a stranger's text.

    Return '' if there is none. Raises StoreUnavailable.
    """
    from crewlet.features.work.tracker.eligibility import STRANGERS_COPY
    from crewlet.features.work.tracker.queries import OneItem

    if all(domain.name != TRACKER for domain in logs.domains()):
        return ""
    freshness = Freshness(level="stale", min_position=logs.floors.of(logs.register[TRACKER].stream))
    try:
        args = OneItem(key=key)
        with suppress(Rejected):  # this node may not have the item yet
            return (
                await logs.read(STRANGERS_COPY, args, surface="rest", freshness=freshness)
            ).value
        return (await logs.read(STRANGERS_COPY, args, surface="seat")).value
    except Rejected, ValueError:  # it was purged, or the key is malformed
        return ""
    except LogRefusal as error:
        raise StoreUnavailable(f"cannot read {key}: {error}") from error


async def read_surroundings(logs: StateLogService, key: str) -> Surroundings | None:
    """Return the item's blockers and what people have added to the items above it, or None.

    For a child item the read includes every confirmed write, because its merge later assumes that
    the turn was told of them. Raises StoreUnavailable.
    """
    from crewlet.features.work.tracker.queries import OneItem
    from crewlet.features.work.tracker.reads.surroundings import SURROUNDINGS

    if all(domain.name != TRACKER for domain in logs.domains()):
        return None
    freshness = Freshness(level="stale", min_position=logs.floors.of(logs.register[TRACKER].stream))
    try:
        args = OneItem(key=key)
        found = (await logs.read(SURROUNDINGS, args, surface="rest", freshness=freshness)).value
        if not found.is_part:
            return found
        return (await logs.read(SURROUNDINGS, args, surface="seat")).value
    except Rejected, ValueError:  # it was purged, or the key is malformed
        return None
    except LogRefusal as error:
        raise StoreUnavailable(f"cannot read {key}: {error}") from error

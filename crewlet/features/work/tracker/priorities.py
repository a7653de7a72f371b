"""Lets a seat work on urgent items first: turns each item's priority into a head start.

The seat's inbox treats the item's messages as if they had come that much earlier.
"""

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from actors.delivery import ReceivedMessage
from crewlet.broker.queue.decode import event_of
from crewlet.features.work.tracker.items import find, paths_of_key
from crewlet.features.work.tracker.schema import NAME
from crewlet.sources.native import POSITION
from crewlet.storage.statelog.answers import Freshness
from crewlet.storage.statelog.domain import Question, Tables
from crewlet.storage.statelog.position import Position
from crewlet.storage.statelog.service import StateLogService

HEAD_START_S: Final = {"urgent": 86_400.0, "high": 3600.0, "normal": 0.0, "low": -3600.0}
"""The head start for each priority. A strict order could leave an item waiting for ever."""

_PREFIX: Final = f"{NAME}:"


class Keys(Struct, frozen=True):
    keys: list[str]


class Priorities(Struct, frozen=True):
    by_key: dict[str, str]


async def head_starts(
    service: StateLogService, waiting: Sequence[ReceivedMessage]
) -> dict[str, float]:
    """Return the head start of each item with waiting messages, by conversation.

    The priorities are read from the tracker, because the messages are not enough: a colleague's
    answer has no priority, and a seat that changes a priority itself gets no message. Raises
    ReadRefused.
    """
    on_items = [one for one in waiting if one.conversation.startswith(_PREFIX)]
    if not on_items:
        return {}
    for message in on_items:
        if position := event_of(message).value(POSITION, str, ""):
            service.raise_floor(Position.parse(position))
    floor = service.floors.of(service.register[NAME].stream)
    keys = Keys(sorted({one.conversation.removeprefix(_PREFIX) for one in on_items}))
    freshness = Freshness(level="stale", min_position=floor)
    answer = await service.read(PRIORITY_OF, keys, surface="rest", freshness=freshness)
    return {_PREFIX + key: HEAD_START_S[priority] for key, priority in answer.value.by_key.items()}


def _priorities(tables: Tables, args: Keys) -> Priorities:
    return Priorities({key: item.priority for key in args.keys if (item := find(tables, key))})


def _scope(tables: Tables, args: Keys) -> tuple[str, ...]:
    return tuple(path for key in args.keys for path in paths_of_key(tables, key))


PRIORITY_OF: Final = Question(NAME, "priorities", Keys, Priorities, _scope, _priorities)

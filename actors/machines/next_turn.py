"""Chooses the next turn among the partitions that a consumer has fetched ahead.

A partition's `letters` are its messages.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping, Sequence
from typing import Final

from actors.delivery import MAX_BATCH, Partition
from actors.machines.batching import partitions

MAX_WAITING_BYTES: Final = 64 * 1024 * 1024
"""Fetching ahead stops at this size, because 100 of the largest messages would be 800 MiB."""


def candidates(waiting: Sequence[Partition], head_starts: Mapping[str, float]) -> list[Partition]:
    """The partitions that may be next, in order. A single conversation offers only its first."""
    if len({(one.letters[0].conversation, one.letters[0].is_chat) for one in waiting}) == 1:
        return [waiting[0]]
    return in_order(waiting, head_starts)


def in_order(waiting: Sequence[Partition], head_starts: Mapping[str, float]) -> list[Partition]:
    """Sort the partitions by age, counting each conversation's head start in seconds.

    No partition counts as older than one before it. A retry therefore stays behind the messages
    that waited when it returned, and without head starts the order does not change.
    """
    ranks = []
    newest = -math.inf
    for partition in waiting:
        first = partition.letters[0]
        newest = max(newest, first.timestamp or 0.0)
        ranks.append(newest - head_starts.get(first.conversation, 0.0))
    return [waiting[index] for index in sorted(range(len(waiting)), key=ranks.__getitem__)]


def may_start(partition: Partition, running: Collection[Partition], at_once: int) -> bool:
    """Whether the partition may start beside the running ones.

    A conversation has one turn at a time, and one of the `at_once` turns is kept for a chat.
    """
    if not running:
        return True
    first = partition.letters[0]
    others = [one.letters[0] for one in running]
    if len(others) >= at_once or any(one.conversation == first.conversation for one in others):
        return False
    return first.is_chat or sum(not one.is_chat for one in others) < at_once - 1


def take(waiting: list[Partition], first: Partition, cap: int) -> Partition:
    """Remove `first` from `waiting`, and merge it with the later partitions of its key that fit."""
    waiting.remove(first)
    messages = list(first.letters)
    for later in [one for one in waiting if one.key == first.key]:
        if len(messages) + len(later.letters) > cap:
            break
        waiting.remove(later)
        messages += later.letters
    return partitions(messages)[0]


def room(waiting: Sequence[Partition]) -> int:
    """How many more messages may be fetched ahead."""
    sizes = [len(message.delivery.body) for one in waiting for message in one.letters]
    return max(0, MAX_BATCH - len(sizes)) if sum(sizes) < MAX_WAITING_BYTES else 0

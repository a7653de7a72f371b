"""Chooses the next turn among the partitions that a consumer has fetched ahead."""

import heapq
import math
from collections.abc import Collection, Mapping, Sequence
from typing import Final

from msgspec import Struct

from actors.delivery import MAX_BATCH, BatchOptions, Partition
from actors.machines.batching import partitions

MAX_WAITING_BYTES: Final = 64 * 1024 * 1024
"""Fetching ahead stops at this size, because 100 of the largest messages would be 800 MiB."""

SKIP_AT_MESSAGES: Final = 20
SKIP_AT_BYTES: Final = MAX_WAITING_BYTES // 8
"""A conversation is skipped once so many of its messages wait, or a whole batch if that is more,
or so many bytes."""


class Window(Struct, frozen=True):
    """How many more messages may be fetched ahead, and of which conversations none may."""

    room: int
    skipped: frozenset[str] = frozenset()


def candidates(waiting: Sequence[Partition], head_starts: Mapping[str, float]) -> list[Partition]:
    """The partitions that may be next, in order. Each conversation offers only its first."""
    # A conversation's chat messages and its other messages count as two conversations here.
    count = len({(one.messages[0].conversation, one.messages[0].is_chat) for one in waiting})
    if count == 1:
        return [waiting[0]]
    if count == len(waiting):
        return in_order(waiting, head_starts)
    firsts: dict[tuple[str, bool], Partition] = {}
    for one in in_order(waiting, head_starts):
        firsts.setdefault((one.messages[0].conversation, one.messages[0].is_chat), one)
    return list(firsts.values())


def in_order(waiting: Sequence[Partition], head_starts: Mapping[str, float]) -> list[Partition]:
    """Sort the partitions by age, counting each conversation's head start in seconds.

    No partition counts as older than one before it. A retry therefore stays behind the messages
    that waited when it returned, and without head starts the order does not change.
    """
    ranks = []
    newest = -math.inf
    for partition in waiting:
        first = partition.messages[0]
        newest = max(newest, first.timestamp or 0.0)
        ranks.append(newest - head_starts.get(first.conversation, 0.0))
    return [waiting[index] for index in sorted(range(len(waiting)), key=ranks.__getitem__)]


def may_start(partition: Partition, running: Collection[Partition], at_once: int) -> bool:
    """Whether the partition may start beside the running ones.

    A conversation has one turn at a time, and one of the `at_once` turns is kept for a chat.
    """
    if not running:
        return True
    first = partition.messages[0]
    others = [one.messages[0] for one in running]
    if len(others) >= at_once or any(one.conversation == first.conversation for one in others):
        return False
    return first.is_chat or sum(not one.is_chat for one in others) < at_once - 1


def take(waiting: list[Partition], first: Partition, cap: int) -> Partition:
    """Remove `first` from `waiting`, and merge it with the later partitions of its key that fit."""
    waiting.remove(first)
    messages = list(first.messages)
    for later in [one for one in waiting if one.key == first.key]:
        if len(messages) + len(later.messages) > cap:
            break
        waiting.remove(later)
        messages += later.messages
    return partitions(messages)[0]


def window(
    waiting: Sequence[Partition], options: BatchOptions, *, can_skip_conversations: bool
) -> Window:
    """Decide what may be fetched ahead.

    Of the `at_once` conversations that have the most waiting, only the first message counts. So if
    there is no room, more conversations wait than the seat has slots. Those few are skipped once
    they have their share, which bounds what the consumer holds.
    """
    messages = [message for one in waiting for message in one.messages]
    may_skip = can_skip_conversations and options.at_once > 1
    if not may_skip or len({message.conversation for message in messages}) == len(messages):
        return Window(_room([len(message.delivery.body) for message in messages]))
    sizes: dict[str, list[int]] = {}
    for message in messages:
        sizes.setdefault(message.conversation, []).append(len(message.delivery.body))
    # For each conversation, the fraction of its share that it uses: by count or by bytes.
    share = max(SKIP_AT_MESSAGES, options.cap)
    used = {
        name: max(len(own) / share, sum(own) / SKIP_AT_BYTES)
        for name, own in sizes.items()
        if len(own) > 1
    }
    longest = heapq.nlargest(options.at_once, used, key=used.__getitem__)
    # If all their messages counted, they could fill the window and leave the other slots idle.
    for name in longest:
        del sizes[name][1:]
    counted = [size for own in sizes.values() for size in own]
    return Window(_room(counted), frozenset(name for name in longest if used[name] >= 1))


def _room(sizes: Sequence[int]) -> int:
    """Return how many more messages may be fetched, given the bytes of each that waits."""
    return max(0, MAX_BATCH - len(sizes)) if sum(sizes) < MAX_WAITING_BYTES else 0

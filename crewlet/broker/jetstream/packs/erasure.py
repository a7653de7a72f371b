"""Erases single events, and keeps the others of their packs."""

import asyncio
import math
from collections import defaultdict
from collections.abc import Sequence
from datetime import datetime
from itertools import batched

from actors.failpoints import reached
from crewlet import topics
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.batch_write import EXPECT, TTL
from crewlet.broker.jetstream.erasure import MAX_CONCURRENT_DELETES, erase_messages
from crewlet.broker.jetstream.packs.format import (
    PACKED_AT,
    POSITIONS_PER_MESSAGE,
    encode,
    members_of,
)
from crewlet.broker.jetstream.packs.reader import next_remainder
from crewlet.broker.jetstream.streams import SECOND
from crewlet.broker.jetstream.wire.api import Api, StreamMessage, timestamp


async def erase_events(api: Api, positions: Sequence[int]) -> None:
    """Delete the events at these positions. It may be repeated after any error."""
    slots: dict[int, set[int]] = defaultdict(set)
    for position in positions:
        slots[position // POSITIONS_PER_MESSAGE].add(position % POSITIONS_PER_MESSAGE)
    await erase_messages(api, names.EVENTS, [one for one in slots if 0 in slots[one]])
    packs = [one for one in slots if 0 not in slots[one]]
    for some in batched(packs, MAX_CONCURRENT_DELETES, strict=False):
        await asyncio.gather(*(_erase_from(api, pack, slots[pack]) for pack in some))


async def _erase_from(api: Api, pack: int, slots: set[int]) -> None:
    """Store the pack's other events as its remainder, and then erase each earlier version of it."""
    if not (versions := await _versions(api, pack)):
        return
    newest = versions[-1]
    members = members_of(newest.subject, newest.body)
    kept = [None if slot in slots else one for slot, one in enumerate(members, 1)]
    if any(kept) and kept == members:  # an interrupted erasure has stored this remainder
        versions.pop()
    elif any(kept):
        await _store_remainder(api, pack, newest, encode(kept))
        reached("after_pack_rest")
    for version in versions:  # oldest first, because readers take the oldest that is left
        await erase_messages(api, names.EVENTS, [version.sequence])


async def _versions(api: Api, pack: int) -> list[StreamMessage]:
    """Return the pack, if it is still stored, and its remainders, oldest first."""
    original = await api.message(names.EVENTS, {"seq": pack})
    versions = [] if original is None else [original]
    while remainder := await next_remainder(
        api, pack, (versions[-1].sequence if versions else pack) + 1
    ):
        versions.append(remainder)
    return versions


async def _store_remainder(api: Api, pack: int, newest: StreamMessage, body: bytes) -> None:
    """Store the version after `newest`. It expires when the pack would have."""
    is_first = newest.sequence == pack
    packed_at = newest.at if is_first else timestamp(newest.headers[PACKED_AT])
    headers = {PACKED_AT: packed_at.isoformat(), EXPECT: "0" if is_first else str(newest.sequence)}
    if (left_s := await _left_s(api, packed_at)) < math.inf:
        headers[TTL] = str(max(1, math.ceil(left_s)))
    await api.ask(topics.pack_rest(pack), body, headers=headers)


async def _left_s(api: Api, stored_at: datetime) -> float:
    """Return how much longer the stream keeps a message of this time, by the server's clock."""
    info = await api.call(f"STREAM.INFO.{names.EVENTS}")
    kept_s: float = info["config"]["max_age"] / SECOND or math.inf
    return kept_s - (timestamp(info["ts"]) - stored_at).total_seconds()

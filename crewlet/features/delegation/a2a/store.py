"""Reads and conditionally writes channel records in the coordination store.

A channel is one question from a seat to a colleague, with its answer.

If a method raises ReplyRefused, or another writer came first, nothing has changed. After
StoreUnavailable, the write may or may not be stored.
"""

from collections.abc import Sequence
from contextlib import suppress
from functools import reduce
from typing import Final

from msgspec import Struct

from crewlet.broker.coordination.store import CHANNELS, Store
from crewlet.broker.coordination.table import StoreTable
from crewlet.errors import ReplyRefused
from crewlet.features.delegation.a2a.channel import Channel, Input, is_channel_id, step

ROWS: Final = StoreTable(
    CHANNELS, "{id}", Channel, until="its retention has passed", erasure="delete"
)
"""The channels by id. The bucket has no expiry, because that would also remove open channels."""

MAX_CACHED: Final = 1024
MAX_CACHED_CHARS: Final = 4096
"""How many written channels are cached in memory, and the most text that one may have."""


class StoredChannel(Struct, frozen=True):
    """A channel and the revision for its next conditional write."""

    channel: Channel
    revision: int


class ChannelStore:
    def __init__(self, store: Store) -> None:
        self._store = store
        self._cached: dict[str, StoredChannel] = {}  # by id, so that the next write needs no read

    async def open(self, channel: Channel) -> tuple[Channel, bool]:
        """Create the record unless it exists. Returns it and whether this call created it."""
        row = await ROWS.claim(self._store, channel.id, channel)
        self._cache(row.value, row.revision)
        return row.value, row.written

    async def get(self, id: str) -> StoredChannel | None:
        """The channel, or None if it does not exist or `id` is not a channel id."""
        row = await ROWS.read(self._store, id) if is_channel_id(id) else None
        return None if row is None else StoredChannel(row.value, row.revision)

    async def advance(self, id: str, *inputs: Input) -> tuple[Channel, bool]:
        """Apply inputs in one write. Returns the resulting channel and whether this changed it.

        Raises ReplyRefused if the channel refuses the input or does not exist.
        """
        if not is_channel_id(id):
            raise _no_channel(id)
        # Only a successful write proves that the cached channel is still the stored one.
        if cached := self._cached.pop(id, None):
            with suppress(ReplyRefused):
                after = reduce(step, inputs, cached.channel)
                if after != cached.channel and (
                    revision := await ROWS.try_write(self._store, id, after, cached.revision)
                ):
                    self._cache(after, revision)
                    return after, True

        def apply(before: Channel | None) -> Channel:
            if before is None:
                raise _no_channel(id)
            return reduce(step, inputs, before)

        updated = await ROWS.change(self._store, id, apply, None)
        assert updated.value is not None
        self._cache(updated.value, updated.revision)
        return updated.value, updated.written

    def _cache(self, channel: Channel, revision: int) -> None:
        """Cache a channel that a handler's `consult` has opened, until its last write.

        `consult` may ask hundreds of colleagues at once, so each saved read counts.
        """
        chars = len(channel.brief) + (len(channel.reply.text) if channel.reply else 0)
        is_from_consult = channel.answer_row is not None
        is_finished = channel.announced  # it is closed, and the event of that is recorded
        if is_from_consult and not is_finished and chars <= MAX_CACHED_CHARS:
            self._cached[channel.id] = StoredChannel(channel, revision)
            if len(self._cached) > MAX_CACHED:
                del self._cached[next(iter(self._cached))]

    async def advance_as_seen(self, stored: StoredChannel, input: Input) -> Channel | None:
        """Apply an input only if the channel is unchanged since it was read; else return None."""
        after = step(stored.channel, input)
        return (
            after if await ROWS.try_write(self._store, after.id, after, stored.revision) else None
        )

    async def all(self) -> Sequence[StoredChannel]:
        """All readable channels, ordered by id."""
        return [StoredChannel(row.value, row.revision) for row in await ROWS.readable(self._store)]

    async def forget(self, id: str) -> None:
        """Delete an expired record."""
        await ROWS.delete(self._store, id)


def _no_channel(id: str) -> ReplyRefused:
    return ReplyRefused(f"there is no channel {id[:64]!r}: no answer is expected")

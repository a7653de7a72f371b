"""Reads and conditionally writes channel records in the coordination store.

ReplyRefused or a lost race means that nothing changed. StoreUnavailable means unknown.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec
import structlog
from msgspec import Struct

from crewlet.broker.coordination.store import CHANNELS, Conflict, Entry, Store, update_row
from crewlet.errors import ReplyRefused, StoreUnavailable
from crewlet.features.delegation.a2a.channel import Channel, Input, is_channel_id, step

TRIES: Final = 16
"""The limit on conflicting writes for one change; more than a channel has writers."""

log = structlog.get_logger(__name__)


class StoredChannel(Struct, frozen=True):
    """A channel and the revision for its next conditional write."""

    channel: Channel
    revision: int


class ChannelStore:
    """The `channels` bucket. It has no expiry, because that would also remove open channels."""

    def __init__(self, store: Store) -> None:
        self._store = store

    async def open(self, channel: Channel) -> tuple[Channel, bool]:
        """Create the record unless it exists. Returns it and whether this call created it."""
        for _ in range(TRIES):
            try:
                await self._store.create(CHANNELS, channel.id, _encoded(channel))
                return channel, True
            except Conflict:
                if (stored := await self.get(channel.id)) is not None:
                    return stored.channel, False
        raise StoreUnavailable(
            f"could not open channel {channel.id}: too many conflicts; try again"
        )

    async def get(self, id: str) -> StoredChannel | None:
        """The channel, or None if it does not exist or `id` is not a channel id."""
        if not is_channel_id(id):
            return None
        entry = await self._store.get(CHANNELS, id)
        return None if entry is None else _readable(entry)

    async def advance(self, id: str, given: Input) -> tuple[Channel, bool]:
        """Apply an input. Returns the resulting channel and whether this call changed it.

        Raises ReplyRefused if the channel refuses the input or does not exist.
        """
        if not is_channel_id(id):
            raise _no_channel(id)

        def apply(entry: Entry | None) -> tuple[Channel, bool]:
            if entry is None:
                raise _no_channel(id)
            before = _readable(entry).channel
            after = step(before, given)
            return after, after is not before

        updated = await update_row(
            self._store, CHANNELS, id, apply, tries=TRIES, what=f"channel {id}"
        )
        return updated.value, updated.written

    async def advance_as_seen(self, stored: StoredChannel, given: Input) -> Channel | None:
        """Apply an input only if the channel is unchanged since it was read; else return None."""
        after = step(stored.channel, given)
        try:
            await self._store.update(CHANNELS, after.id, _encoded(after), stored.revision)
        except Conflict:
            return None
        return after

    async def all(self) -> Sequence[StoredChannel]:
        """All readable channels, ordered by id."""
        found = []
        for entry in await self._store.list(CHANNELS):
            try:
                found.append(_decoded(entry))
            except msgspec.MsgspecError as error:
                log.error("channel_unreadable", key=entry.key, error=str(error))
        return found

    async def forget(self, id: str) -> None:
        """Delete an expired record."""
        await self._store.delete(CHANNELS, id)


def _no_channel(id: str) -> ReplyRefused:
    return ReplyRefused(f"there is no channel {id[:64]!r}: no answer is expected")


def _readable(entry: Entry) -> StoredChannel:
    try:
        return _decoded(entry)
    except msgspec.MsgspecError as error:
        raise StoreUnavailable(f"channel {entry.key} cannot be read: {error}") from None


def _encoded(channel: Channel) -> bytes:
    return msgspec.json.encode(channel)


def _decoded(entry: Entry) -> StoredChannel:
    return StoredChannel(msgspec.json.decode(entry.value, type=Channel), entry.revision)

"""Changes the configuration of the streams from that of an earlier format to today's."""

from typing import Final

from actors.failpoints import reached
from crewlet.broker.coordination.archive import TRANSCRIPTS
from crewlet.broker.coordination.store import BUCKETS, LEASES
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.streams import (
    FORMAT,
    FORMAT_KEY,
    RESHAPED,
    Config,
    Topology,
    has_older_format,
)
from crewlet.broker.jetstream.upgrade.permissions import check_permissions
from crewlet.broker.jetstream.wire.api import Api

PURGED: Final = (LEASES, TRANSCRIPTS)
"""One bucket of each stream from which a step erases values."""


class StreamUpgrade:
    """Its methods raise ApiError, BrokerRefused and Unavailable."""

    def __init__(self, api: Api, topology: Topology) -> None:
        self._api = api
        self._topology = topology

    async def is_due(self) -> bool:
        seats = await self._topology.present(names.AGENT)
        return seats is not None and has_older_format(seats)

    async def check(self) -> None:
        """Raise BrokerRefused if the account may not do all of the migration. Changes nothing."""
        await check_permissions(self._api, updated=await self._changes(), purged=PURGED)

    async def run(self) -> None:
        """Update the streams. Idempotent. From the first update on, earlier versions refuse
        them."""
        await self._topology.ensure_bucket(TRANSCRIPTS)
        for name, config in (await self._changes()).items():
            await self._api.call(f"STREAM.UPDATE.{name}", config)
            reached("upgrade_after_stream")

    async def _changes(self) -> dict[str, Config]:
        """The new configuration of each stream that differs, the seats' stream last.

        Its format number says that the others are done. A start refuses their old configuration
        once that number is today's.
        """
        changes = {}
        buckets = map(self._topology.bucket, BUCKETS)
        wanted = {one["name"]: one for one in (*self._topology.streams(), *buckets)}
        for name, fields in RESHAPED.items():
            if (present := await self._topology.present(name)) is not None:
                config = present | {field: wanted[name][field] for field in fields}
                if config != present:
                    changes[name] = config
        if await self.is_due() and (seats := await self._topology.present(names.AGENT)):
            metadata = (seats.get("metadata") or {}) | {FORMAT_KEY: str(FORMAT)}
            changes[names.AGENT] = changes.pop(names.AGENT, seats) | {"metadata": metadata}
        return changes

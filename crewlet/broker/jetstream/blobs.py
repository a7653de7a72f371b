"""Blobs on JetStream: one message each, in a stream that is configured like a state log."""

import asyncio
from functools import partial
from typing import Any, Final

import structlog

from crewlet import topics
from crewlet.broker.blobs import MAX_BLOB_BYTES, STREAM, check_blob
from crewlet.broker.jetstream.state_logs.requests import LogRequests, NotYet
from crewlet.broker.jetstream.wire.api import CALL_TIMEOUT_S, Api
from crewlet.broker.logs import LogRefused, LogSpec, StateLogs

log = structlog.get_logger(__name__)

LEAF_PIECE_BYTES: Final = 128 * 2**10
"""The size of the blobs into which a node splits data if it connects through a NATS leaf node.

That link may be slow, and a large blob on it would delay the renewals of the node's lease.
"""

PUT_TIMEOUT_S: Final = 15.0


class JetStreamBlobs:
    """Implements `crewlet.broker.blobs.Blobs`.

    One blob travels at a time, so a request on the same connection waits for one at most."""

    def __init__(self, api: Api, logs: StateLogs) -> None:
        self._api = api
        self._logs = logs
        self._requests = LogRequests(api.connection)
        self._transfer_lock = asyncio.Lock()

    @property
    def piece_bytes(self) -> int:
        # A connection through a leaf names a JetStream domain.
        return LEAF_PIECE_BYTES if self._api.connection.domain else MAX_BLOB_BYTES

    async def ensure(self, max_bytes: int) -> None:
        spec = LogSpec(
            stream=STREAM,
            subjects=topics.BLOBS,
            max_bytes=max_bytes,
            max_record_bytes=MAX_BLOB_BYTES,
        )
        if (await self._logs.ensure(spec)).max_bytes != max_bytes:
            try:
                await self._logs.set_capacity(STREAM, max_bytes)
            except LogRefused as error:
                log.warning("blob_capacity_unchanged", wanted=max_bytes, reason=str(error))

    async def put(self, id: str, data: bytes) -> None:
        check_blob(id, len(data))
        async with self._transfer_lock:
            await self._logs.append(
                STREAM, topics.blob(id), data, message_id=id, within_s=PUT_TIMEOUT_S
            )

    async def get(self, id: str) -> bytes | None:
        check_blob(id)
        async with self._transfer_lock:
            entry = await self._logs.last(STREAM, topics.blob(id))
        return None if entry is None else entry.body

    async def has(self, id: str) -> bool:
        check_blob(id)
        subjects, _total = await self._page(topics.blob(id), 0)
        return bool(subjects)

    async def ids(self) -> frozenset[str]:
        found: list[str] = []
        while True:
            page, total = await self._page(topics.BLOBS, len(found))
            found += page
            if not page or len(found) >= total:
                return frozenset(subject.rpartition(".")[2] for subject in found)

    async def delete(self, id: str) -> None:
        check_blob(id)
        await self._logs.purge(STREAM, below=2**63, subject=topics.blob(id))

    async def _page(self, pattern: str, offset: int) -> tuple[list[str], int]:
        """Return a page of the stored subjects that match, and how many match in all."""
        request = {"subjects_filter": pattern, "offset": offset}
        info = await self._requests.run(
            "info", STREAM, partial(self._info, request), CALL_TIMEOUT_S
        )
        return list(info["state"].get("subjects") or ()), info.get("total", 0)

    async def _info(self, request: dict[str, Any], left_s: float) -> dict[str, Any]:
        info = await self._api.call(f"STREAM.INFO.{STREAM}", request, left_s)
        if info["config"]["num_replicas"] > 1 and not info.get("cluster", {}).get("leader"):
            raise NotYet("the stream has no leader")
        return info

"""Cases for compacted logs, which keep one record for each subject, and for their copies."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

from actors.system import SystemClock
from crewlet.broker.logs import HasStateLogs, LogFull, WrongSequence
from crewlet.common.chores import Chores
from crewlet.storage.statelog.derived import DerivedCopy, DerivedLog
from crewlet.storage.statelog.register import DomainSpec, NoBarrier
from crewlet.testing.conformance.harness import SOON_S, Harness, Table, raises

CASES: Final = Table()


class Rows(dict[str, bytes]):
    """A table by the last segment of each subject."""

    def put(self, subject: str, body: bytes) -> None:
        self[subject.rpartition(".")[2]] = body

    def drop(self, subject: str) -> None:
        self.pop(subject.rpartition(".")[2], None)


async def _log(harness: Harness, max_bytes: int = 2**24) -> DerivedLog:
    client = await harness.client()
    name = harness.name().replace("-", "_")
    assert isinstance(client, HasStateLogs), "this broker has no state logs"
    spec = DomainSpec(name=name, stream=f"TEST_{name.upper()}", no_barrier=NoBarrier("derived"))
    return DerivedLog(spec, client.logs, SystemClock(), max_bytes)


async def _set(log: DerivedLog, id: str, body: bytes) -> int:
    old = await log.get(log.subject(id))
    return await log.put(log.subject(id), body, 0 if old is None else old.seq)


@asynccontextmanager
async def _copy(log: DerivedLog) -> AsyncIterator[tuple[DerivedCopy, Rows]]:
    rows = Rows()
    copy = DerivedCopy(log, rows)
    copy.start(Chores(log.clock))
    try:
        assert await copy.catch_up(SOON_S)
        yield copy, rows
    finally:
        await copy.stop()


@CASES.case()
async def a_compacted_log_keeps_the_newest_record_of_each_subject(harness: Harness) -> None:
    log = await _log(harness)
    for id, body in (("a", b"x" * 10_000), ("b", b"1"), ("a", b"2")):
        await _set(log, id, body)
    state = await log.ensure()
    assert (state.first, state.last) == (2, 3) and state.bytes < 1000
    assert await log.logs.at(log.stream, 1) is None
    async with raises(WrongSequence):
        await log.put(log.subject("a"), b"late", 1)


@CASES.case()
async def a_full_compacted_log_drops_no_row_and_takes_a_deletion(harness: Harness) -> None:
    log = await _log(harness, max_bytes=25_000)
    for id in "ab":
        await _set(log, id, b"x" * 10_000)
    async with raises(LogFull):
        await _set(log, "c", b"x" * 10_000)
    await _set(log, "a", b"")
    await _set(log, "c", b"x" * 10_000)
    async with _copy(log) as (_, rows):
        assert sorted(rows) == ["b", "c"]


@CASES.case()
async def a_copy_follows_replacements_deletions_and_purges(harness: Harness) -> None:
    log = await _log(harness)
    async with _copy(log) as (copy, rows):
        assert not rows
        for id, body in (("a", b"1"), ("b", b"2"), ("c", b"3"), ("b", b"4"), ("c", b"")):
            last = await _set(log, id, body)
        assert await copy.catch_up(SOON_S) and rows == {"a": b"1", "b": b"4"}
        await log.logs.purge(log.stream, below=2)
        assert await copy.catch_up(SOON_S) and rows == {"b": b"4"}
    await log.logs.purge(log.stream, below=last + 1, subject=log.subject("c"))
    async with _copy(log) as (_, rows):  # the log's last record is gone
        assert rows == {"b": b"4"}


@CASES.case(needs="restart")
async def a_copy_goes_on_after_a_restart_of_the_broker(harness: Harness) -> None:
    log = await _log(harness)
    await _set(log, "a", b"1")
    async with _copy(log) as (copy, rows):
        await harness.restart()
        for _ in range(100):
            if await copy.catch_up(SOON_S):
                break
            await asyncio.sleep(0.1)
        await _set(log, "b", b"2")
        assert await copy.catch_up(SOON_S) and rows == {"a": b"1", "b": b"2"}

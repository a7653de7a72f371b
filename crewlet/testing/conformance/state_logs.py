"""Cases for state logs: conditional appends, reads from the leader, followers and purges."""

import asyncio
import contextlib
from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from crewlet import topics
from crewlet.broker.logs import (
    Appended,
    Follower,
    HasStateLogs,
    LogEntry,
    LogFull,
    LogMissing,
    LogRefused,
    LogSpec,
    LogState,
    LogUnreachable,
    NoQuorum,
    RecordTooLarge,
    StateLogs,
    WrongSequence,
)
from crewlet.testing.conformance.harness import SOON_S, Harness, Table, now, pass_time, raises

CASES: Final = Table()

MIB: Final = 2**20


class Listener:
    """Collects what a follower reports."""

    follower: Follower

    def __init__(self) -> None:
        self.entries: list[LogEntry] = []
        self.pending = -1
        self.doubts = 0
        self._changed = asyncio.Event()

    @property
    def seqs(self) -> list[int]:
        return [entry.seq for entry in self.entries]

    def heard(self, entries: Sequence[LogEntry], pending: int) -> None:
        self.entries += entries
        self.pending = pending
        self._changed.set()

    def doubt(self) -> None:
        self.doubts += 1
        self._changed.set()

    async def until(self, seq: int = 0, *, doubts: int = 0) -> None:
        """Wait until the record at `seq` and this many doubts have been reported."""
        async with asyncio.timeout(SOON_S):
            while (self.entries[-1].seq if self.entries else 0) < seq or self.doubts < doubts:
                self._changed.clear()
                await self._changed.wait()


class Log:
    """One log, as one client sees it."""

    def __init__(self, client: object, domain: str, max_bytes: int = 64 * MIB) -> None:
        assert isinstance(client, HasStateLogs), "this broker has no state logs"
        self.logs: StateLogs = client.logs
        self.domain = domain
        self.stream = f"TEST_{domain.upper()}"
        self.spec = LogSpec(
            stream=self.stream,
            subjects=topics.state_subjects(domain),
            max_bytes=max_bytes,
            max_record_bytes=MIB,
        )

    def subject(self, id: str) -> str:
        return topics.state_record(self.domain, "item", id)

    async def add(
        self, id: str, body: bytes = b"x", *, expect: int | None = None, message_id: str = ""
    ) -> Appended:
        return await self.logs.append(
            self.stream, self.subject(id), body, expect=expect, message_id=message_id
        )

    async def fill(self, ids: str) -> None:
        """Append one record for each letter, on the subject of that letter."""
        for id in ids:
            await self.add(id)

    async def follow(self, after: int = 0) -> Listener:
        listener = Listener()
        listener.follower = await self.logs.follow(
            self.stream, after, listener.heard, listener.doubt
        )
        return listener

    async def bounds(self) -> tuple[int, int]:
        state = await self.logs.state(self.stream)
        return state.first, state.last

    async def state_when_back(self) -> LogState:
        """Poll until the client has reconnected and the log has a leader."""
        async with asyncio.timeout(3 * SOON_S):
            while True:
                with contextlib.suppress(LogUnreachable, NoQuorum):
                    return await self.logs.state(self.stream)
                await asyncio.sleep(0.02)

    async def last_instead(self, id: str, expect: int) -> int:
        """The last sequence that the broker names when it refuses an append with `expect`."""
        try:
            await self.add(id, expect=expect)
        except WrongSequence as error:
            return error.last
        raise AssertionError(f"an append that expects {expect} was stored")


def _domain(harness: Harness) -> str:
    return harness.name().replace("-", "_")


async def _log(harness: Harness, domain: str = "", max_bytes: int = 64 * MIB) -> Log:
    """A new client's view of a log, which is new unless its domain is given."""
    log = Log(await harness.client(), domain or _domain(harness), max_bytes)
    await log.logs.ensure(log.spec)
    return log


@CASES.case()
async def nodes_that_create_a_log_together_agree_on_its_identity(harness: Harness) -> None:
    domain = _domain(harness)
    logs = [Log(await harness.client(), domain) for _ in range(3)]
    state, *others = await asyncio.gather(*(log.logs.ensure(log.spec) for log in logs))
    assert others == [state, state]
    assert (state.first, state.last, state.bytes, state.max_bytes) == (1, 0, 0, 64 * MIB)
    assert await logs[0].logs.ensure(replace(logs[0].spec, max_bytes=MIB)) == state
    another = Log(await harness.client(), _domain(harness))
    assert (await another.logs.ensure(another.spec)).identity not in ("", state.identity)


@CASES.case()
async def an_append_needs_the_last_sequence_of_its_own_subject(harness: Harness) -> None:
    log = await _log(harness)
    assert await log.last_instead("a", 7) == 0
    assert await log.add("a", expect=0) == Appended(1)
    assert await log.add("b", expect=0) == Appended(2)
    assert [await log.last_instead("a", expect) for expect in (0, 2, 9)] == [1, 1, 1]
    assert await log.add("a", expect=1) == Appended(3)
    assert await log.add("a") == Appended(4)


@CASES.case()
async def one_of_several_racing_appends_wins_and_the_others_learn_its_sequence(
    harness: Harness,
) -> None:
    one = await _log(harness)
    other = await _log(harness, one.domain)
    racing = (log.add("a", expect=0) for log in (one, other) * 4)
    results = await asyncio.gather(*racing, return_exceptions=True)
    assert results.count(Appended(1)) == 1
    assert [lost.last for lost in results if isinstance(lost, WrongSequence)] == [1] * 7


@CASES.case()
async def a_repeated_message_id_is_stored_once_on_any_subject(harness: Harness) -> None:
    log = await _log(harness)
    results = await asyncio.gather(*(log.add("a", message_id="op") for _ in range(4)))
    assert results.count(Appended(1)) == 1
    assert results.count(Appended(1, duplicate=True)) == 3
    assert await log.add("b", expect=0, message_id="op") == Appended(1, duplicate=True)
    assert await log.bounds() == (1, 1)


@CASES.case()
async def a_repeated_conditional_append_names_the_stored_record(harness: Harness) -> None:
    log = await _log(harness)
    await log.add("a", expect=0, message_id="op")
    try:
        repeat = await log.add("a", expect=0, message_id="op")
    except WrongSequence as error:
        repeat = Appended(error.last, duplicate=True)
    assert repeat == Appended(1, duplicate=True)
    assert await log.bounds() == (1, 1)


@CASES.case()
async def a_refused_append_does_not_use_up_its_message_id(harness: Harness) -> None:
    log = await _log(harness, max_bytes=1000)
    async with raises(WrongSequence):
        await log.add("a", expect=5, message_id="op")
    async with raises(LogFull):
        await log.add("a", bytes(2000), expect=0, message_id="op")
    assert await log.add("a", expect=0, message_id="op") == Appended(1)


@CASES.case(needs="virtual_time")
async def a_message_id_is_forgotten_after_two_minutes(harness: Harness) -> None:
    log = await _log(harness)
    await log.add("a", message_id="op")
    await pass_time(119)
    assert await log.add("a", message_id="op") == Appended(1, duplicate=True)
    await pass_time(2)
    assert await log.add("a", message_id="op") == Appended(2)


@CASES.case()
async def a_record_is_the_same_whether_it_is_read_or_followed(harness: Harness) -> None:
    log = await _log(harness)
    listener = await (await _log(harness, log.domain)).follow()
    await log.add("a", b"\x00\xff\r\n", expect=0, message_id="op:1")
    await log.add("a title, with spaces.", b"")
    await listener.until(2)
    first, second = listener.entries
    assert first == LogEntry(1, log.subject("a"), b"\x00\xff\r\n", first.at_us, "op:1")
    assert [await log.logs.at(log.stream, seq) for seq in range(4)] == [None, first, second, None]
    assert await log.logs.last(log.stream, second.subject) == second
    assert await log.logs.last(log.stream, log.subject("b")) is None


@CASES.case()
async def a_full_log_refuses_appends_and_drops_nothing(harness: Harness) -> None:
    log = await _log(harness, max_bytes=2500)
    await log.add("a", bytes(1000))
    await log.add("b", bytes(1000))
    async with raises(LogFull):
        await log.add("c", bytes(1000))
    async with raises(LogRefused):
        await log.logs.set_capacity(log.stream, 1500)
    before = await log.logs.state(log.stream)
    assert (before.first, before.last) == (1, 2)
    await log.logs.set_capacity(log.stream, 3600)
    assert await log.logs.state(log.stream) == replace(before, max_bytes=3600)
    assert await log.add("c", bytes(1000)) == Appended(3)
    await log.logs.purge(log.stream, below=2)
    assert await log.add("d", bytes(1000)) == Appended(4)


@CASES.case()
async def the_largest_record_fits_and_a_later_version_may_raise_the_limit(harness: Harness) -> None:
    log = await _log(harness)
    await log.add("a", bytes(MIB), expect=0, message_id="m" * 512)
    async with raises(RecordTooLarge):
        await log.add("a", bytes(MIB + 1))
    await log.logs.ensure(replace(log.spec, max_record_bytes=2 * MIB))
    assert await log.add("a", bytes(2 * MIB)) == Appended(2)


@CASES.case()
async def a_bad_subject_or_message_id_is_refused_before_it_is_sent(harness: Harness) -> None:
    log = await _log(harness)
    for subject in (log.spec.subjects, topics.event("other")):
        async with raises(ValueError):
            await log.logs.append(log.stream, subject, b"")
    async with raises(ValueError):
        await log.add("a", message_id="two\r\nlines")
    assert await log.bounds() == (1, 0)


@CASES.case()
async def calls_on_a_missing_log_say_so(harness: Harness) -> None:
    log = Log(await harness.client(), _domain(harness))
    for call in (
        lambda: log.add("a"),
        log.follow,
        log.bounds,
        lambda: log.logs.at(log.stream, 1),
        lambda: log.logs.purge(log.stream, below=2),
        lambda: log.logs.set_capacity(log.stream, MIB),
    ):
        async with raises(LogMissing):
            await call()


@CASES.case()
async def a_purge_removes_only_what_it_names_and_keeps_the_numbering(harness: Harness) -> None:
    log = await _log(harness)
    await log.fill("abab")
    for below in (0, 1):
        await log.logs.purge(log.stream, below=below)
    assert await log.bounds() == (1, 4)
    await log.logs.purge(log.stream, below=3, subject=log.subject("a"))
    assert await log.bounds() == (2, 4)
    assert await log.logs.at(log.stream, 1) is None
    await log.logs.purge(log.stream, below=4)
    assert await log.bounds() == (4, 4)
    assert await log.last_instead("a", 3) == 0
    await log.logs.purge(log.stream, below=100)
    assert await log.bounds() == (5, 4)
    assert await log.add("b", expect=0) == Appended(5)


@CASES.case()
async def the_first_record_since_a_time_is_found_across_gaps(harness: Harness) -> None:
    log = await _log(harness)
    assert await log.logs.first_since(log.stream, 0) == 1
    listener = await log.follow()
    for id in "abbab":
        await log.add(id)
        await pass_time(0.002)
    await listener.until(5)
    await log.logs.purge(log.stream, below=6, subject=log.subject("b"))
    times = [0, *(entry.at_us for entry in listener.entries), listener.entries[-1].at_us + 10**6]
    assert [await log.logs.first_since(log.stream, at) for at in times] == [1, 1, 4, 4, 4, 6, 6]


@CASES.case()
async def a_follower_starts_after_its_position_and_skips_purged_records(harness: Harness) -> None:
    log = await _log(harness)
    await log.fill("aababa")
    await log.logs.purge(log.stream, below=7, subject=log.subject("b"))
    behind = await log.follow(after=1)
    ahead = await log.follow(after=7)
    await behind.until(6)
    await log.fill("aa")
    await behind.until(8)
    await ahead.until(8)
    assert [seq for seq in behind.seqs if seq not in (3, 5)] == [2, 4, 6, 7, 8]
    assert (ahead.seqs, behind.pending, behind.doubts) == ([8], 0, 0)


@CASES.case()
async def a_follower_learns_that_nothing_is_pending_behind_purged_records(harness: Harness) -> None:
    log = await _log(harness)
    await log.fill("abb")
    await log.logs.purge(log.stream, below=4, subject=log.subject("b"))
    listener = await log.follow(after=1)
    await pass_time(0.001)
    assert (listener.seqs, listener.pending) == ([], 0)


@CASES.case()
async def an_idle_follower_hears_a_new_record_at_once(harness: Harness) -> None:
    log = await _log(harness)
    listener = await (await _log(harness, log.domain)).follow()
    for seq in (1, 2):
        await pass_time(harness.quiet_s)
        await log.add("a")
        stored = now()
        await listener.until(seq)
        assert now() - stored <= harness.slack_s


@CASES.case()
async def a_paused_follower_stops_within_a_backlog_and_resumes_without_a_gap(
    harness: Harness,
) -> None:
    log = await _log(harness)
    total = 4500
    for _ in range(total // 500):
        await asyncio.gather(*(log.add("a") for _ in range(500)))
    listener = await log.follow()
    listener.follower.pause()
    await pass_time(2 * harness.quiet_s)
    assert len(listener.entries) < total
    assert listener.pending != 0
    listener.follower.resume()
    await listener.until(total)
    assert listener.seqs == list(range(1, total + 1))
    assert (listener.pending, listener.doubts) == (0, 0)


@CASES.case()
async def a_closed_follower_reports_nothing(harness: Harness) -> None:
    log = await _log(harness)
    await log.add("a")
    closed = await log.follow()
    other = await log.follow()
    await closed.follower.close()
    await closed.follower.close()
    before = closed.seqs
    await log.add("a")
    await other.until(2)
    assert (closed.seqs, closed.doubts) == (before, 0)


@CASES.case()
async def a_stopped_client_cannot_reach_a_log(harness: Harness) -> None:
    client = await harness.client()
    log = Log(client, _domain(harness))
    await log.logs.ensure(log.spec)
    listener = await log.follow()
    await client.stop()
    async with raises(LogUnreachable):
        await log.add("a")
    await listener.follower.close()


@CASES.case()
async def a_cancelled_append_raises_only_the_cancellation(harness: Harness) -> None:
    log = await _log(harness)
    append = asyncio.create_task(log.add("a", message_id="op"))
    await asyncio.sleep(0)
    append.cancel()
    async with raises(asyncio.CancelledError):
        await append
    assert (await log.add("a", message_id="op")).seq == 1


@CASES.case()
async def the_subjects_of_the_domains_are_closed_to_queues(harness: Harness) -> None:
    client = await harness.client()
    for domain in ("tracker", "pages"):
        async with raises(ValueError):
            await client.publish(topics.state_record(domain, "item", "a"), b"", message_id="a")


@CASES.case(needs="restart")
async def a_log_survives_a_restart_and_its_followers_doubt_once(harness: Harness) -> None:
    log = await _log(harness)
    listener = await log.follow()
    await log.add("a", message_id="op")
    await listener.until(1)
    before = await log.logs.state(log.stream)
    await harness.restart()
    await listener.until(doubts=1)
    assert await log.state_when_back() == before
    assert await log.add("a", message_id="op") == Appended(1, duplicate=True)
    await log.add("a", expect=1)
    await (await log.follow(after=1)).until(2)
    assert (listener.seqs, listener.doubts) == ([1], 1)

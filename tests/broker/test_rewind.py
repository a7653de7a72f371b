"""How a client tells that its broker went back in time."""

import asyncio
from datetime import UTC, datetime

import pytest

from actors.fleet.lease import Fence, Fenced, era_of
from actors.system import run_virtual
from crewlet.broker import JetStreamBroker
from crewlet.broker.coordination.store import LEASES, LEDGER, Conflict
from crewlet.broker.jetstream.pull import ID_HEADER
from crewlet.broker.jetstream.rewind import KnownMessages, is_lost
from crewlet.broker.jetstream.wire.api import STREAM_MISSING, ApiError, StreamMessage
from crewlet.broker.jetstream.wire.dial import Address
from crewlet.errors import StoreUnavailable
from tests.broker.real import started
from tests.chaos.link import Link
from tests.chaos.processes import until
from tests.chaos.servers import make_servers
from tests.chaos.snapshots import copy_stores, replace_stores


class Stream:
    """Has `messages` as {sequence: (second, id)} and ends at `last`, but reports `reported`."""

    def __init__(self, messages, last, reported=None):
        self._messages = [
            StreamMessage("", seq, datetime.fromtimestamp(second, UTC), b"", {ID_HEADER: id})
            for seq, (second, id) in messages.items()
        ]
        self._last = last
        self._reported = last if reported is None else reported

    async def call(self, verb, wait_s):
        if self._last is None:
            raise ApiError(STREAM_MISSING, "stream not found")
        return {"state": {"last_seq": self._reported}}

    async def ask(self, subject, body, headers, wait_s):
        return {"seq": self._last + 1}

    async def message(self, stream, question, wait_s):
        if "seq" in question:
            return next((m for m in self._messages if m.sequence == question["seq"]), None)
        since = datetime.fromisoformat(question["start_time"])
        return next((m for m in self._messages if m.at >= since), None)


CASES = {
    "unchanged": (Stream({5: (50, ""), 6: (60, "mine")}, 6), False),
    "longer": (Stream({5: (50, ""), 6: (60, "mine"), 7: (70, "")}, 7), False),
    "both overwritten": (Stream({2: (20, ""), 9: (90, "")}, 9), False),
    "a deposed leader answers": (Stream({2: (20, "")}, 6, reported=2), False),
    "an earlier leader's clock was ahead": (Stream({4: (99, ""), 5: (50, "")}, 6), False),
    "missing": (Stream({}, None), True),
    "shorter": (Stream({2: (20, "")}, 2), True),
    "only the own write is lost": (Stream({5: (50, "")}, 5), True),
    "the own write's sequence is reused": (Stream({5: (50, ""), 6: (80, "other")}, 6), True),
    "a delivered sequence is reused": (Stream({5: (80, ""), 9: (90, "")}, 9), True),
    "reused and overwritten": (Stream({2: (20, ""), 4: (80, ""), 9: (90, "")}, 9), True),
}


@pytest.mark.parametrize("case", CASES)
def test_only_a_lost_history_counts_as_a_rewind(case):
    stream, lost = CASES[case]
    seen = KnownMessages()
    seen.delivered, seen.receipt = 5, f"$JS.ACK.stream.watch.1.5.1.{50 * 10**9}.0"
    seen.written, seen.write_id = 6, "mine"

    async def main():
        assert await is_lost(stream, seen) is lost

    run_virtual(main)


@pytest.mark.parametrize("answers", range(1, 5))
@pytest.mark.parametrize("news", ["write", "delivery"])
@pytest.mark.parametrize("case", CASES)
@pytest.mark.certifies(2160)
def test_what_arrives_during_a_check_does_not_change_its_result(case, news, answers):
    stream, lost = CASES[case]
    seen = KnownMessages()
    seen.delivered, seen.receipt = 5, f"$JS.ACK.stream.watch.1.5.1.{50 * 10**9}.0"
    seen.written, seen.write_id = 6, "mine"
    asked = []

    class Busy:
        def __getattr__(self, method):
            asked.append(method)
            if len(asked) == answers and news == "write":
                seen.written, seen.write_id = 20, "later"
            elif len(asked) == answers:
                seen.delivered, seen.receipt = 20, f"$JS.ACK.stream.watch.1.20.2.{99 * 10**9}.0"
            return getattr(stream, method)

    assert run_virtual(lambda: is_lost(Busy(), seen)) is lost


def with_a_far_client(tmp_path, test):
    """Run `test(servers, link, far)`. The client `far` reaches the server through `link`."""

    async def main():
        servers = make_servers(tmp_path, 1, None)
        link = Link([(servers[0].host, servers[0].port)])
        await servers[0].start()
        await link.start()
        try:
            async with started(JetStreamBroker(Address(tuple(link.urls)))) as far:
                await test(servers, link, far)
        finally:
            await link.stop()
            await servers[0].kill()

    asyncio.run(asyncio.wait_for(main(), 60))


@pytest.mark.long
def test_a_stale_turn_is_not_recorded_although_its_revision_names_the_new_lease(tmp_path):
    async def test(servers, link, far):
        await copy_stores(servers)
        old = await far.store.create(LEASES, "seat.dev", b"far")
        fence = Fence("seat:dev", 1, old)
        link.set("cut")
        await replace_stores(servers)
        async with started(JetStreamBroker(Address((servers[0].url,)))) as near:
            assert await near.store.create(LEASES, "seat.dev", b"near") == old
            waiting = asyncio.gather(
                far.store.record(LEDGER, {"dev.1": b""}, fence),
                far.store.update(LEASES, "seat.dev", b"released", old),
                return_exceptions=True,
            )
            link.set("open")
            for error in await waiting:
                assert isinstance(error, StoreUnavailable | Fenced | Conflict)
            await until(lambda: far._rewinds.trusted, 20)
            with pytest.raises(Fenced):
                await far.store.record(LEDGER, {"dev.1": b""}, fence)
            assert await near.store.list(LEDGER) == []
            assert (await near.store.get(LEASES, "seat.dev")).value == b"near"

    with_a_far_client(tmp_path, test)


@pytest.mark.long
def test_a_restart_of_the_server_is_no_rewind(tmp_path):
    async def test(servers, link, far):
        heard = []
        watch = await far.store.watch(LEASES, "", heard.append)
        revision = await far.store.create(LEASES, "seat.dev", b"far")
        await until(lambda: heard, 20)
        await servers[0].kill()
        await servers[0].start()
        await until(lambda: len(heard) > 1, 20)
        assert era_of(await far.store.update(LEASES, "seat.dev", b"again", revision)) == 0
        await watch.close()

    with_a_far_client(tmp_path, test)


@pytest.mark.long
def test_a_stream_that_is_deleted_on_a_running_server_is_a_rewind(tmp_path):
    async def test(servers, link, far):
        heard = []
        watch = await far.store.watch(LEASES, "", heard.append)
        await far.store.create(LEASES, "seat.dev", b"far")
        await until(lambda: heard, 20)
        await far._api.call("STREAM.DELETE.KV_crewlet_ownership")
        await until(lambda: heard[-1].gone, 20)
        assert era_of(await far.store.create(LEASES, "seat.dev", b"again")) == 1
        await watch.close()

    with_a_far_client(tmp_path, test)

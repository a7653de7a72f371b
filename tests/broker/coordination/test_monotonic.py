"""What the users of a store see when it goes back in time."""

import asyncio

import pytest

from actors.fleet.lease import ERA, Fence, Fenced
from actors.system import LoopClock, run_virtual
from crewlet.broker.coordination.store import LEASES, LEDGER, Conflict
from crewlet.features.work.wakes.cursor import Cursor, Superseded
from crewlet.web.api.authenticator import Authenticator
from tests.broker.coordination.restorable import Restorable


def test_a_revision_that_is_used_a_second_time_matches_no_old_fence_and_no_old_read():
    async def main():
        broker = Restorable()
        stale, backup = broker.client("stale"), broker.backup()
        old = await stale.create(LEASES, "seat.dev", b"stale")
        broker.restore(backup)
        assert await broker.client("new").create(LEASES, "seat.dev", b"new") == old
        broker.notices("stale")
        with pytest.raises(Fenced):
            await stale.record(LEDGER, {"dev.1": b""}, Fence("seat:dev", 1, old))
        with pytest.raises(Conflict):
            await stale.update(LEASES, "seat.dev", b"released", old)
        [row] = await stale.list(LEASES)
        assert row == await stale.get(LEASES, "seat.dev")
        assert (row.value, await stale.list(LEDGER)) == (b"new", [])
        taken = await stale.update(LEASES, "seat.dev", b"taken", row.revision)
        await stale.record(LEDGER, {"dev.1": b""}, Fence("seat:dev", 2, taken))

    run_virtual(main)


@pytest.mark.parametrize("outage_s", [0, 3])
def test_a_watch_reports_the_restored_values_and_the_lost_keys(outage_s):
    async def main():
        broker, heard = Restorable(), []
        store = broker.client("a")
        await store.put(LEASES, "changed", b"1")
        await store.put(LEASES, "deleted", b"1")
        backup = broker.backup()
        watch = await store.watch(LEASES, "", heard.append)
        await store.put(LEASES, "changed", b"2")
        await store.put(LEASES, "added", b"2")
        await store.delete(LEASES, "deleted")
        await asyncio.sleep(1)
        highest = heard[-1].revision
        heard.clear()
        broker.restore(backup)
        backup.down = bool(outage_s)
        broker.notices("a")
        await asyncio.sleep(outage_s)
        if outage_s:
            backup.down = False
        await asyncio.sleep(1)
        await store.put(LEASES, "changed", b"3")
        await asyncio.sleep(1)
        await watch.close()
        await store.put(LEASES, "changed", b"unheard")
        await asyncio.sleep(1)
        assert [(entry.key, entry.value, entry.gone) for entry in heard] == [
            ("changed", b"1", False),
            ("deleted", b"1", False),
            ("added", b"", True),
            ("changed", b"3", False),
        ]
        assert all(entry.revision > highest for entry in heard)

    run_virtual(main)


def test_a_token_that_the_store_has_lost_is_refused():
    async def main():
        broker = Restorable()
        guard = Authenticator(broker.client("a"), LoopClock(asyncio.get_running_loop()))
        backup = broker.backup()
        grant, secret = await guard.tokens.create("ci", "operator", 3600, "boss")
        assert await guard.check(secret, "token") == grant
        broker.restore(backup)
        broker.notices("a")
        await asyncio.sleep(1)
        assert await guard.check(secret, "token") is None
        await guard.stop()

    run_virtual(main)


def test_the_wake_cursor_passes_between_nodes_of_different_eras():
    async def holder(store):
        revision = await store.put(LEASES, "worker.wakes", b"")
        return Cursor(store, "tracker", revision, "worker:wakes")

    async def main():
        broker = Restorable()
        old = broker.client("old")
        broker.restore(broker.backup())
        broker.notices("old")
        await Cursor(old, "tracker", ERA + 900).advance((1, 4))  # a holder in the lost history
        first = await holder(old)
        assert await first.advance((1, 5)) == (1, 5)
        second = await holder(broker.client("new"))
        assert await second.advance((1, 6)) == (1, 6)
        with pytest.raises(Superseded):
            await first.advance((1, 7))

    run_virtual(main)

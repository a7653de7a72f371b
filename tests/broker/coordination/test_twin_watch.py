"""Across an outage, an in-memory watch behaves like a JetStream watch after a reconnect."""

import asyncio

import pytest

from crewlet.broker.coordination.store import LEASES, Entry
from crewlet.broker.memory import MemoryBroker
from crewlet.broker.memory.client import MemoryClient
from crewlet.errors import StoreUnavailable
from crewlet.testing import run_virtual


async def started(broker: MemoryBroker, name: str = "n1") -> MemoryClient:
    client = broker.client(name)
    await client.start()
    return client


def pairs(reported: list[Entry]) -> list[tuple[str, bytes]]:
    return [(entry.key, entry.value) for entry in reported]


@pytest.mark.parametrize("whole", [True, False])
def test_a_watch_reports_all_entries_again_after_an_outage(whole: bool) -> None:
    async def main() -> None:
        broker = MemoryBroker()
        client, reported = await started(broker), list[Entry]()
        await client.store.put(LEASES, "a", b"1")
        await client.store.put(LEASES, "b", b"2")
        watch = await client.store.watch(LEASES, "", reported.append)
        await client.store.delete(LEASES, "b")
        await client.store.put(LEASES, "a", b"3")  # in flight when the broker goes down
        _down(broker, whole, True)
        await asyncio.sleep(10)
        assert pairs(reported) == [("a", b"1"), ("b", b"2"), ("b", b"")]
        reported.clear()
        _down(broker, whole, False)
        await asyncio.sleep(0.1)
        assert [(one.key, one.value, one.gone) for one in reported] == [
            ("b", b"", True),
            ("a", b"3", False),
        ]
        await watch.close()

    run_virtual(main)


def _down(broker: MemoryBroker, whole: bool, down: bool) -> None:
    if whole:
        broker.down = down
    else:
        broker.shelves.down = down


def test_the_watch_of_a_crashed_node_stays_silent_after_a_restart() -> None:
    async def main() -> None:
        broker = MemoryBroker()
        client, peer = await started(broker), await started(broker, "n2")
        reported, control = list[Entry](), list[Entry]()
        await client.store.watch(LEASES, "", reported.append)
        await peer.store.watch(LEASES, "", control.append)
        client.crash()
        await peer.store.put(LEASES, "a", b"1")
        await client.start()
        await peer.store.put(LEASES, "a", b"2")
        broker.restart()
        await asyncio.sleep(1)
        assert reported == []
        assert len(control) == 3

    run_virtual(main)


def test_a_watch_that_failed_to_start_reports_nothing() -> None:
    async def main() -> None:
        broker = MemoryBroker()
        client, reported = await started(broker), list[Entry]()
        await client.store.put(LEASES, "a", b"1")
        asyncio.get_running_loop().call_soon(_down, broker, False, True)
        with pytest.raises(StoreUnavailable):
            await client.store.watch(LEASES, "", reported.append)
        broker.shelves.down = False
        await client.store.put(LEASES, "a", b"2")
        await asyncio.sleep(1)
        assert reported == []

    run_virtual(main)

"""Leases in their bucket: one holder each, unreadable rows and an unavailable store."""

import asyncio
from pathlib import Path

import msgspec
import pytest

from actors.fleet.lease import Lease, LeaseConflict, LeaseStore
from actors.ports import Unavailable
from crewlet.broker.coordination.leases import BucketLeases
from crewlet.broker.coordination.store import LEASES, Store, lease_key
from crewlet.broker.memory import MemoryBroker
from crewlet.testing import run_virtual
from tests.broker.coordination.stores import both, run


def lease(resource: str, *, node: str = "n1", epoch: int = 1, **more: object) -> Lease:
    row = Lease(resource=resource, owner=f"{node}/1", node=node, epoch=epoch, session=1)
    return msgspec.structs.replace(row, **more)


@pytest.mark.real
@both
@pytest.mark.certifies(269, 270)
def test_a_row_is_written_read_and_listed_as_it_was(kind: str, tmp_path: Path) -> None:
    async def play(store: Store, peer: Store) -> None:
        leases: LeaseStore = BucketLeases(store)
        theirs: LeaseStore = BucketLeases(peer)
        assert await leases.read("seat:dev") is None
        about = {"roles": "api,worker", "leaving": "no"}
        rows = [
            await leases.write(one)
            for one in (
                lease("node:n-1", about=about),
                lease("seat:dev", preferred="n2", released=True),
                lease("worker:router", node="n2"),
                lease("seat:a", epoch=7),
            )
        ]
        assert all(row.revision for row in rows)
        assert await theirs.read("seat:dev") == rows[1]
        assert await theirs.read("node:n-1") == rows[0]
        assert list(await theirs.list()) == [rows[3], rows[1], rows[2], rows[0]]

    run(kind, tmp_path, play)


@pytest.mark.real
@both
@pytest.mark.certifies(270, 271)
def test_a_write_needs_the_last_revision(kind: str, tmp_path: Path) -> None:
    async def play(store: Store, peer: Store) -> None:
        leases, theirs = BucketLeases(store), BucketLeases(peer)
        first = await leases.write(lease("seat:dev"))
        with pytest.raises(LeaseConflict):
            await theirs.write(lease("seat:dev", node="n2"))
        second = await theirs.write(msgspec.structs.replace(first, node="n2", epoch=2))
        assert second.revision > first.revision
        with pytest.raises(LeaseConflict):
            await leases.write(msgspec.structs.replace(first, preferred="n3"))
        assert await leases.read("seat:dev") == second

    run(kind, tmp_path, play)


@pytest.mark.real
@both
@pytest.mark.certifies(271)
def test_of_many_claimers_one_holds_and_epochs_only_rise(kind: str, tmp_path: Path) -> None:
    async def play(store: Store, peer: Store) -> None:
        granted: list[tuple[int, str]] = []

        async def claim(at: int) -> None:
            leases, name = BucketLeases((store, peer)[at % 2]), f"n{at}"
            for _ in range(5):
                row = await leases.read("seat:dev")
                if row is None:
                    wanted = lease("seat:dev", node=name)
                else:
                    wanted = msgspec.structs.replace(row, node=name, epoch=row.epoch + 1)
                try:
                    won = await leases.write(wanted)
                except LeaseConflict:
                    continue
                granted.append((won.epoch, name))

        await asyncio.gather(*(claim(at) for at in range(8)))
        epochs = [epoch for epoch, _ in granted]
        assert sorted(epochs) == list(range(1, len(epochs) + 1))
        last = await BucketLeases(store).read("seat:dev")
        assert last is not None and (last.epoch, last.node) == max(granted)

    run(kind, tmp_path, play)


@pytest.mark.real
@both
def test_a_watch_reports_existing_rows_then_each_write(kind: str, tmp_path: Path) -> None:
    async def play(store: Store, peer: Store) -> None:
        leases, theirs = BucketLeases(store), BucketLeases(peer)
        reported: list[Lease] = []
        rows = [await theirs.write(lease(one)) for one in ("node:n1", "seat:dev", "seat:a")]
        watch = await leases.watch(reported.append)
        assert reported == rows
        rows.append(await theirs.write(rows[1]))
        rows.append(await theirs.write(lease("worker:router")))
        async with asyncio.timeout(10):
            while len(reported) < len(rows):
                await asyncio.sleep(0.01)
        assert reported == rows
        await watch.close()

    run(kind, tmp_path, play)


@pytest.mark.real
@both
def test_an_unreadable_lease_row_is_skipped(kind: str, tmp_path: Path) -> None:
    async def play(store: Store, peer: Store) -> None:
        leases = BucketLeases(store)
        reported: list[Lease] = []
        for n, value in enumerate((b"", b"\xff", b"[]", b"{}", b'{"owner": 1}', b"[" * 9999)):
            await peer.put(LEASES, f"seat.bad-{n}", value)
            assert await leases.read(f"seat:bad-{n}") is None
        await peer.put(LEASES, "planet.mars", b"{}")
        await peer.put(LEASES, "seat", b"{}")
        await peer.put(LEASES, "seat.a.b", b"{}")
        good = await leases.write(lease("seat:good"))
        newer = msgspec.json.decode((await store.get(LEASES, "seat.good")).value)  # type: ignore[union-attr]
        await peer.put(LEASES, "seat.newer", msgspec.json.encode(newer | {"colour": "blue"}))
        watch = await leases.watch(reported.append)
        assert [one.resource for one in reported] == ["seat:good", "seat:newer"]
        assert [one.resource for one in await leases.list()] == ["seat:good", "seat:newer"]
        with pytest.raises(LeaseConflict):  # an unreadable row counts as owned
            await leases.write(lease("seat:bad-0"))
        await peer.delete(LEASES, "seat.good")
        after = await leases.write(lease("seat:after"))
        async with asyncio.timeout(10):
            while after not in reported:
                await asyncio.sleep(0.01)
        gone = reported[2]
        assert reported[0] == good and (gone.resource, gone.owner) == ("seat:good", "")
        assert reported[3:] == [after]
        await watch.close()

    run(kind, tmp_path, play)


@pytest.mark.certifies(270)
def test_an_unavailable_store_raises_unavailable() -> None:
    async def main() -> None:
        broker = MemoryBroker()
        client = broker.client("n1")
        await client.start()
        leases = BucketLeases(client.store)
        row = await leases.write(lease("seat:dev"))
        broker.shelves.down = True
        with pytest.raises(Unavailable):
            await leases.read("seat:dev")
        with pytest.raises(Unavailable):
            await leases.list()
        with pytest.raises(Unavailable):
            await leases.write(row)
        with pytest.raises(Unavailable):
            await leases.watch(lambda _: None)
        broker.shelves.down = False
        assert await leases.read("seat:dev") == row

    run_virtual(main)


@pytest.mark.parametrize(
    "resource",
    ["", "seat", "seat:", "seat:a.b", "seat:a b", "seat:*", "seat:a:b", "node:ä", "planet:mars"]
    + ["seat:" + "x" * 200],
)
def test_an_invalid_resource_raises_value_error(resource: str) -> None:
    async def main() -> None:
        client = MemoryBroker().client("n1")
        await client.start()
        leases = BucketLeases(client.store)
        with pytest.raises(ValueError, match=r"leased|not a valid key"):
            await leases.write(lease(resource))
        with pytest.raises(ValueError):
            await leases.read(resource)

    run_virtual(main)


def test_a_lease_key_is_kind_dot_name() -> None:
    assert lease_key("seat:dev") == "seat.dev"
    assert lease_key("node:host-1_a") == "node.host-1_a"
    assert lease_key("worker:router") == "worker.router"

"""Fenced completions on JetStream: lost answers, takeovers and a stale leader."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Any

import pytest

from actors.fleet.lease import Fence, Fenced
from actors.ports import Unavailable
from crewlet.broker.coordination.store import LEASES, LEDGER, Conflict, Store
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream import store as kv
from crewlet.broker.jetstream.batch_write import FencedBatchWrite
from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.store import JetStreamStore
from crewlet.broker.jetstream.streams import ABILITIES
from crewlet.broker.jetstream.wire.api import Api
from crewlet.broker.jetstream.wire.batches import AT, BATCH, COMMIT
from crewlet.errors import BrokerRefused, StoreUnavailable
from tests.broker.real import connected, freeze, serving, until

pytestmark = pytest.mark.real

Then = Callable[[], Awaitable[object]]

SIZES = pytest.mark.parametrize("keys", ["a", "abc"], ids=["one row", "three rows"])


class _LossyApi(Api):
    """The first `lose` writes get no answer; with `sent` they are stored. `then` runs after
    each."""

    def __init__(self, real: Api, lose: int, *, sent: bool, then: Then | None = None) -> None:
        self._real = real
        self._connection = real.connection
        self._lose = lose
        self._sent = sent
        self._then = then

    async def call(self, *words: Any, **named: Any) -> dict[str, Any]:
        return await self._real.call(*words, **named)

    async def ask(
        self,
        subject: str,
        body: bytes,
        *,
        headers: Mapping[str, str] | None = None,
        wait_s: float = 1.0,
    ) -> dict[str, Any]:
        if self._lose == 0:
            return await self._real.ask(subject, body, headers=headers, wait_s=wait_s)
        self._lose -= 1
        if self._sent:
            await self._real.ask(subject, body, headers=headers, wait_s=wait_s)
        if self._then is not None:
            await self._then()
        raise Unavailable("the answer was lost")


def lossy_store(client: JetStreamBroker, lose: int, **how: Any) -> JetStreamStore:
    return JetStreamStore(_LossyApi(client._api, lose, **how), client._topology.ensure_bucket)


async def taken(store: Store) -> Fence:
    return Fence("seat:dev", 1, await store.put(LEASES, "seat.dev", b"ours"))


def rows(keys: str, value: bytes = b"x") -> dict[str, bytes]:
    return dict.fromkeys(keys, value)


async def recorded(store: Store) -> dict[str, bytes]:
    return {entry.key: entry.value for entry in await store.list(LEDGER)}


@SIZES
@pytest.mark.parametrize("lose", [1, 2])
def test_a_completion_whose_answer_was_lost_succeeds(keys: str, lose: int, tmp_path: Path) -> None:
    async def play() -> None:
        async with connected(tmp_path) as client:
            fence = await taken(client.store)
            await lossy_store(client, lose, sent=True).record(LEDGER, rows(keys), fence)
            assert await recorded(client.store) == rows(keys)
            with pytest.raises(Conflict):
                await client.store.record(LEDGER, rows(keys, b"y"), fence)
            assert await recorded(client.store) == rows(keys)

    asyncio.run(asyncio.wait_for(play(), 30))


@SIZES
def test_a_lost_request_is_repeated(keys: str, tmp_path: Path) -> None:
    async def play() -> None:
        async with connected(tmp_path) as client:
            fence = await taken(client.store)
            await lossy_store(client, 2, sent=False).record(LEDGER, rows(keys), fence)
            assert await recorded(client.store) == rows(keys)

    asyncio.run(asyncio.wait_for(play(), 30))


@SIZES
def test_a_completion_that_came_before_the_takeover_counts(keys: str, tmp_path: Path) -> None:
    """The answer was lost, and the seat got a new owner before the write was repeated."""

    async def play() -> None:
        async with connected(tmp_path) as client:
            fence = await taken(client.store)
            take = lambda: taken(client.store)  # noqa: E731
            await lossy_store(client, 1, sent=True, then=take).record(LEDGER, rows(keys), fence)
            assert await recorded(client.store) == rows(keys)

    asyncio.run(asyncio.wait_for(play(), 30))


@SIZES
def test_a_completion_that_came_after_the_takeover_is_fenced(keys: str, tmp_path: Path) -> None:
    async def play() -> None:
        async with connected(tmp_path) as client:
            fence = await taken(client.store)
            take = lambda: taken(client.store)  # noqa: E731
            with pytest.raises(Fenced):
                await lossy_store(client, 1, sent=False, then=take).record(
                    LEDGER, rows(keys), fence
                )
            assert await recorded(client.store) == {}

    asyncio.run(asyncio.wait_for(play(), 30))


def test_a_row_that_a_stale_leader_does_not_show_is_not_overwritten(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def blind(self: FencedBatchWrite, wait_s: float) -> bool:
        return False

    async def play() -> None:
        async with connected(tmp_path) as client:
            store = client.store
            fence = await taken(store)
            await store.record(LEDGER, rows("a"), fence)
            await store.record(LEDGER, rows("bc"), fence)
            monkeypatch.setattr(FencedBatchWrite, "_is_written_already", blind)
            for key in "abc":
                with pytest.raises(Conflict) as conflict:
                    await store.record(LEDGER, rows(key, b"y"), fence)
                assert conflict.value.keys == (key,)
            await store.record(LEDGER, rows("d"), fence)
            assert await recorded(store) == rows("abcd")

    asyncio.run(asyncio.wait_for(play(), 30))


def test_a_hundred_seats_complete_at_once(tmp_path: Path) -> None:
    """These are more batches than a server keeps open for one stream."""

    async def play() -> None:
        async with connected(tmp_path) as client:
            store = client.store

            async def complete(n: int) -> None:
                revision = await store.create(LEASES, f"seat.s{n}", b"ours")
                fence = Fence(f"seat:s{n}", 1, revision)
                await store.record(LEDGER, {f"s{n}.{k}": b"x" for k in range(3)}, fence)
                await store.record(LEDGER, {f"s{n}.last": b"x"}, fence)

            await asyncio.gather(*(complete(n) for n in range(100)))
            assert len(await store.list(LEDGER)) == 400

    asyncio.run(asyncio.wait_for(play(), 60))


@SIZES
def test_a_frozen_server_raises_store_unavailable(
    keys: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:

    async def play() -> None:
        async with serving(tmp_path) as real:
            client = real.client()
            await client.start()
            fence = await taken(client.store)
            assert real.server.pid is not None
            await freeze(real.server.pid)
            monkeypatch.setattr(kv, "CALL_TIMEOUT_S", 0.6)
            monkeypatch.setattr(kv, "TRY_TIMEOUT_S", 0.2)
            try:
                with pytest.raises(StoreUnavailable):
                    await client.store.record(LEDGER, rows(keys), fence)
            finally:
                monkeypatch.undo()
                await real.restart()
            await until(lambda: client.connected)
            there = await recorded(client.store)
            assert there in ({}, rows(keys))
            if not there:
                await client.store.record(LEDGER, rows(keys), fence)
            assert await recorded(client.store) == rows(keys)
            await client.stop()

    asyncio.run(asyncio.wait_for(play(), 30))


def test_a_batch_that_lost_a_part_stores_nothing(tmp_path: Path) -> None:
    async def play() -> None:
        async with connected(tmp_path) as client:
            fence = await taken(client.store)
            client._connection.send(
                names.keys_of(LEDGER, "a"), b"x", headers={BATCH: "torn", AT: "1"}
            )
            assert await recorded(client.store) == {}
            await client.store.record(LEDGER, rows("ab"), fence)
            client._connection.send(
                names.keys_of(LEDGER, "c"), b"x", headers={BATCH: "torn", AT: "3", COMMIT: "1"}
            )
            assert await recorded(client.store) == rows("ab")

    asyncio.run(asyncio.wait_for(play(), 30))


@pytest.mark.parametrize("ability", ABILITIES)
def test_a_stream_that_cannot_fence_is_refused(ability: str, tmp_path: Path) -> None:
    async def play() -> None:
        async with serving(tmp_path, memory=True) as real:
            client = real.client()
            await client.start()
            config = client._topology.bucket(LEDGER)
            assert config == client._topology.bucket(LEASES)
            await client._api.call(f"STREAM.DELETE.{config['name']}")
            await client._api.call(f"STREAM.CREATE.{config['name']}", config | {ability: False})
            with pytest.raises(BrokerRefused, match=ability):
                await real.client("n2").start()
            await client.stop()

    asyncio.run(asyncio.wait_for(play(), 30))


def test_the_fence_of_a_batch_is_in_no_bucket(tmp_path: Path) -> None:
    async def play() -> None:
        async with connected(tmp_path) as client:
            fence = await taken(client.store)
            await client.store.record(LEDGER, rows("abc"), fence)
            keys = {entry.key for entry in await client.store.list(LEASES)}
            assert keys == {"seat.dev"}
            assert set(await recorded(client.store)) == set("abc")

    asyncio.run(asyncio.wait_for(play(), 30))

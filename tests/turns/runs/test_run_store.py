"""`RunStore`: arbitrary ids, conditional writes and protected replies."""

from collections.abc import Callable, Coroutine
from datetime import UTC, datetime
from typing import Any

import pytest

from crewlet.broker.coordination.store import RUNS, Conflict, Store
from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.testing import MemoryBroker, run_virtual
from crewlet.turns.runs.state_machine import (
    Asked,
    Ended,
    Origin,
    Replied,
    Run,
    RunNotice,
    RunReply,
    Told,
    step,
)
from crewlet.turns.runs.store import HoldsReply, RunStore, key_of

START = datetime(2026, 3, 1, 10, tzinfo=UTC)


def in_memory(play: Callable[[Store], Coroutine[Any, Any, None]]) -> None:
    async def main() -> None:
        client = MemoryBroker().client("n1")
        await client.start()
        await play(client.store)

    run_virtual(main)


def a_run(run_id: str, handle: str = "dev") -> Run:
    return Run(handle=handle, run_id=run_id, origin=Origin(turn_id="t1"), opened_at=START)


def notice(id: str) -> RunNotice:
    return RunNotice(id, START, "text")


@pytest.mark.parametrize("run_id", ["r1", "a.b.*.>", "é ü\u2028", "x" * 200, "dev.r1", "/"])
def test_any_run_id_gives_a_key_under_its_seat(run_id: str) -> None:
    async def play(backend: Store) -> None:
        store = RunStore(backend)
        kept = await store.create(a_run(run_id))
        await store.create(a_run(run_id, "dev-2"))
        assert await store.get("dev", run_id) == kept
        assert [one.run.handle for one in await store.list("dev")] == ["dev"]
        assert len(await store.list()) == 2

    in_memory(play)
    assert key_of("dev", run_id).startswith("dev.")


def test_the_second_of_two_writes_gets_a_conflict() -> None:
    async def play(backend: Store) -> None:
        store = RunStore(backend)
        kept = await store.create(a_run("r1"))
        with pytest.raises(Conflict):
            await store.create(a_run("r1"))
        await store.write(kept, step(kept.run, Asked(notice("q1"))))
        with pytest.raises(Conflict):
            await store.write(kept, step(kept.run, Ended(notice("c1"))))

    in_memory(play)


@pytest.mark.certifies(143)
def test_a_row_with_an_untaken_reply_is_not_deleted() -> None:
    async def play(backend: Store) -> None:
        store = RunStore(backend)
        run = step(a_run("r1"), Asked(notice("q1")))
        kept = await store.create(step(run, Replied(RunReply("m1", "{}"))))
        with pytest.raises(HoldsReply):
            await store.delete(kept)
        ended = await store.write(kept, step(kept.run, Ended(notice("c1"))))
        with pytest.raises(HoldsReply):
            await store.delete(ended)
        assert await store.get("dev", "r1") is not None

    in_memory(play)


def test_only_a_finished_run_can_be_deleted() -> None:
    async def play(backend: Store) -> None:
        store = RunStore(backend)
        kept = await store.create(a_run("r1"))
        with pytest.raises(ValueError, match="not over"):
            await store.delete(kept)
        run = step(step(kept.run, Ended(notice("c1"))), Told())
        await store.delete(await store.write(kept, run))
        assert await store.get("dev", "r1") is None

    in_memory(play)


def test_an_unreadable_run_fails_only_the_listing_of_its_seat() -> None:
    async def play(backend: Store) -> None:
        await backend.put(RUNS, key_of("dev", "r0"), b'{"state": "dreaming"}')
        store = RunStore(backend)
        await store.create(a_run("r1"))
        assert [kept.run.run_id for kept in await store.list()] == ["r1"]
        with pytest.raises(UnreadableRow):
            await store.list("dev")

    in_memory(play)

"""The cursor of the wakes: failover, fencing, and records that a node cannot apply."""

import asyncio
from contextlib import suppress
from datetime import timedelta

import pytest

from actors.system import run_virtual
from crewlet.broker.coordination.store import CONFIG
from crewlet.broker.memory import MemoryBroker
from crewlet.errors import CrewletError
from crewlet.features.work.tracker.writes import comments
from crewlet.features.work.wakes import feed
from crewlet.features.work.wakes.cursor import Cursor, Superseded, read_cursor
from crewlet.storage.statelog.position import NEVER
from tests.features.work.wakes.scene import COMPANY, in_scene, seat


def test_an_earlier_holder_cannot_move_the_cursor() -> None:
    async def main() -> None:
        client = MemoryBroker().client("n1")
        await client.start()
        old, new = (Cursor(client.store, "tracker", fence) for fence in (3, 9))
        assert await read_cursor(client.store, "tracker") == NEVER
        await old.advance((1, 5))
        assert await new.advance() == (1, 5)
        with pytest.raises(Superseded):
            await old.advance((1, 8))
        assert await new.advance((1, 2)) == await read_cursor(client.store, "tracker") == (1, 5)

    run_virtual(main)


@pytest.mark.certifies(121)
def test_a_successor_that_publishes_again_starts_no_second_turn() -> None:
    async def test(scene) -> None:
        await scene.new(assignee="dev", wait_s=310)  # the broker and the router forget the id
        await scene.first.node.broker.store.delete(CONFIG, "wakes.tracker")
        await scene.replace_node("n2")
        await scene.new(assignee="ops")
        assert scene.woken() == [("dev", "assigned"), ("ops", "assigned")]
        recorded = await scene.first.node.broker.recent("crewlet.events.turn_trigger_skipped", 9)
        assert len(recorded) == 1

    in_scene(test)


def test_a_backlog_is_published_in_order_and_the_cursor_passes_silent_records(monkeypatch) -> None:
    monkeypatch.setattr(feed, "BATCH_SIZE", 2)

    async def test(scene) -> None:
        node = scene.first.node
        await node.fleet.drain()
        await asyncio.sleep(5)
        await scene.new(assignee="dev", wait_s=0)
        for number in range(4):
            await scene.comment(f"note {number}", wait_s=0)
        await node.fleet.undrain()
        await asyncio.sleep(10)
        bodies = [event.body[-1] for turn in scene.turns for event in turn.events]
        assert bodies[1:] == ["0", "1", "2", "3"]
        silent = await scene.set(by=seat("dev"), state="doing", wait_s=feed.SAVE_CURSOR_S + 1)
        assert await read_cursor(node.broker.store, "tracker") == silent.position.offset

    in_scene(test)


def test_a_retained_record_holds_the_cursor_and_then_becomes_a_dead_letter(monkeypatch) -> None:
    monkeypatch.setattr(feed, "MAX_UNAPPLIED_WAIT", timedelta(seconds=30))

    async def test(scene) -> None:
        first = await scene.new(by=seat("dev"), assignee="dev")
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(comments, "name_of", lambda *_: 1 / 0)
            with suppress(CrewletError):
                await scene.comment("@lead look", wait_s=0)
            await scene.new(assignee="ops", wait_s=20)
            assert scene.woken() == []
            store = scene.first.node.broker.store
            assert await read_cursor(store, "tracker") == first.position.offset
            await asyncio.sleep(15)
            assert scene.woken() == [("ops", "assigned")]
        (letter,) = await scene.first.ask("dlq.list")
        assert "upgrade the node" in letter["reason"]
        await scene.replace_node("n2")
        await scene.first.ask("dlq.replay", ids=[letter["id"]])
        await asyncio.sleep(5)
        assert scene.woken() == [("dev", "followed"), ("lead", "mentioned")]

    in_scene(test)


def test_the_singleton_exists_only_while_the_company_uses_a_domain() -> None:
    async def test(scene) -> None:
        async def has_duty() -> bool:
            return any(row.resource == "worker:wakes" for row in await node.fleet.leases())

        node = scene.first.node
        assert not await has_duty()
        await scene.first.ask("apply", text=COMPANY)
        await asyncio.sleep(10)
        await scene.new(assignee="dev")
        assert await has_duty() and scene.woken() == [("dev", "assigned")]

    in_scene(test, company=COMPANY.replace("space: eng", "").replace("project: ENG", ""))


def test_the_singleton_leaves_a_node_whose_copy_does_not_follow() -> None:
    async def test(scene) -> None:
        leases = await scene.first.node.fleet.leases()
        (owner,) = [row.owner for row in leases if row.resource == "worker:wakes"]
        scene.nodes.sort(key=lambda one: owner.startswith(one.node.node_id))
        broken = scene.nodes[-1].node.state_logs.replica("tracker")
        await broken.stop()
        await scene.new(assignee="dev")
        assert scene.woken() == []
        await asyncio.sleep(30)
        assert scene.woken() == [("dev", "assigned")]

    in_scene(test, nodes=("n1", "n2"))


def test_a_copy_that_is_ahead_of_a_restored_broker_publishes_no_wakes_again() -> None:
    async def test(scene) -> None:
        node, logs = scene.first.node, scene.broker.logs
        copy = logs.copy("CREWLET_TRACKER_LOG")
        await scene.new(assignee="dev", wait_s=310)  # the broker and the router forget the id
        await node.fleet.drain()
        await asyncio.sleep(5)
        logs.restore(copy)
        await node.broker.store.delete(CONFIG, "wakes.tracker")
        await node.fleet.undrain()
        await asyncio.sleep(10)
        # This test keeps the ledger, so a second wake would be skipped.
        assert not await node.broker.recent("crewlet.events.turn_trigger_skipped", 9)

    in_scene(test)

"""An erasure reads its own conversation and not the history, and its index misses nothing."""

import asyncio
import shutil
from contextlib import asynccontextmanager

import pytest

from crewlet import Node
from crewlet.broker.jetstream.packs.format import POSITIONS_PER_MESSAGE
from crewlet.broker.jetstream.wire.api import Api
from crewlet.company import parse_company
from crewlet.errors import StoreUnavailable
from crewlet.node.erasure.index import FILE
from crewlet.storage import name_index
from crewlet.storage.name_index import NameIndex
from crewlet.turns.runs.state_machine import Origin, Run
from crewlet.turns.runs.store import ROWS as RUNS
from crewlet.turns.settling import reflect_outbox
from tests.broker.test_state_logs import until
from tests.node.erasure import traces
from tests.node.erasure.desk import play
from tests.node.erasure.test_without_events import drop_events
from tests.node.erasure.traces import MARK

COMPANY = f"""
name: Shop
roles: [{{name: code, max_concurrent: 8, handler: {{python: "{__name__}:answer"}}}}]
"""


async def answer(turn):
    return await turn.step("find", lambda key: turn.text)


@asynccontextmanager
async def started(folder):
    async with asyncio.timeout(120), Node(parse_company(COMPANY), data=folder, web=False) as node:
        yield node


async def serve(node, name, text, count):
    calls = (node.request("code", text, conversation=f"{name}{n}") for n in range(count))
    await asyncio.gather(*calls)


async def is_erased_whole(node, conversation):
    result = await node.erase("code", conversation)
    return (result.state, result.turns, await traces.in_broker(node.broker)) == ("done", 1, [])


@pytest.mark.real
@pytest.mark.quick
@pytest.mark.certifies(3950, 3955, 4100)
def test_it_reads_only_its_own_events_and_rows_also_after_a_restart_and_without_events(tmp_path):
    async def main():
        async with started(tmp_path) as node:
            await node.request("code", MARK, conversation="ada", id="a")
            await serve(node, "other", "hello", 40)
            await node.request("code", "of bob", conversation="bob")
            index = node.parts.erasures.host.indexer.index()
            await until(lambda: index.read >= 42 * 4)  # by itself, in the background
            await index.catch_up()
        async with started(tmp_path) as node:
            assert (await node.erase("code", "bob")).searched < 10
            await drop_events(node.broker, lambda body: b"chat:ada" not in body)
            assert await is_erased_whole(node, "ada")

    asyncio.run(main())


@pytest.mark.real
@pytest.mark.quick
@pytest.mark.certifies(3955)
def test_it_reads_no_tombstone_that_other_turns_and_runs_have_left(tmp_path, monkeypatch):
    message = Api.message
    read = []

    async def noted(api, stream, question, *args):
        read.append(question.get("last_by_subj", ""))
        return await message(api, stream, question, *args)

    async def test(desk):
        for name in ("ada", "bob", "carl"):
            await desk.node.request("lead", "Hi.", conversation=name)
        store = desk.node.broker.store
        origin = Origin(turn_id="turn", conversation_identity="chat:bob")
        run = Run(handle="code", run_id="ended", origin=origin, opened_at=desk.node.clock.now())
        await RUNS.put(store, "code.ended", run)
        await RUNS.delete(store, "code.ended")
        assert len(await store.names(reflect_outbox.UNSENT, "lead.")) == 3
        monkeypatch.setattr(Api, "message", noted)
        assert (await desk.node.erase("lead", "ada")).state == "done"
        assert len({one for one in read if ".unsent." in one}) <= 1
        assert not any("runs.code." in one for one in read)

    play(test, "jetstream", tmp_path)


@pytest.mark.certifies(3375)
def test_a_finished_turn_that_was_not_sent_to_its_reflection_goes(monkeypatch):
    async def leaves_the_row(*args):
        return True

    async def test(desk):
        await desk.node.request("lead", MARK, conversation="ada")
        await desk.node.request("lead", "I am Bob.", conversation="bob")
        store = desk.node.broker.store
        assert len(await reflect_outbox.EVENTS.rows(store)) == 2
        assert (await desk.node.erase("lead", "ada")).state == "done"
        assert await traces.in_broker(desk.node.broker) == []
        assert len(await reflect_outbox.EVENTS.rows(store)) == 1

    monkeypatch.setattr(reflect_outbox, "_publish", leaves_the_row)
    play(test)


@pytest.mark.real
@pytest.mark.certifies(4100)
def test_an_index_that_is_ahead_of_a_restored_broker_or_damaged_is_built_again(tmp_path):
    data, saved = tmp_path / "data", tmp_path / "saved"

    async def main():
        async with started(data) as node:
            await serve(node, "first", "hello", 2)
        shutil.copytree(data / "stream", saved)
        async with started(data) as node:
            await serve(node, "lost", "hello", 10)
            await node.erase("code", "none")
        shutil.copy(data / FILE, tmp_path)
        shutil.rmtree(data / "stream")
        saved.rename(data / "stream")
        async with started(data) as node:
            await node.request("code", MARK, conversation="ada", id="a")
            await serve(node, "later", "hello", 40)  # past the positions that the index has read
        shutil.copy(tmp_path / FILE, data)
        async with started(data) as node:
            assert await is_erased_whole(node, "ada")
            await node.request("code", MARK, conversation="bob", id="b")
            await node.erase("code", "none")
        number = name_index.number_of("chat:bob").to_bytes(6)
        stored = (data / FILE).read_bytes()
        assert number in stored
        (data / FILE).write_bytes(stored.replace(number, number[:5] + bytes([number[5] ^ 1])))
        async with started(data) as node:
            assert await is_erased_whole(node, "bob")

    asyncio.run(main())


@pytest.mark.real
@pytest.mark.certifies(4100)
def test_pruning_keeps_the_entries_of_all_that_the_broker_has(tmp_path, monkeypatch):
    async def main():
        async with started(tmp_path) as node:
            index = node.parts.erasures.host.indexer.index()
            await node.request("code", "hello", conversation="old")
            await index.catch_up()
            (*_, last) = sorted(await index.events(["chat:old"]))
            await drop_events(node.broker)
            await node.request("code", MARK, conversation="ada")
            assert await index.is_behind_events()
            await index.catch_up()
            await index.prune()
            assert await index.events(["chat:old"]) == set()
            assert min(await index.events(["chat:ada"])) >= last + POSITIONS_PER_MESSAGE
            await drop_events(node.broker)
            assert await is_erased_whole(node, "ada")

    monkeypatch.setattr(name_index, "MAX_ENTRIES_PER_RUN", 1)
    asyncio.run(main())


@pytest.mark.real
@pytest.mark.quick
@pytest.mark.certifies(4100)
def test_an_index_that_cannot_be_written_goes_on_in_memory(tmp_path):
    async def main():
        index = NameIndex(tmp_path / "no folder" / FILE)
        with pytest.raises(StoreUnavailable, match="built again"):
            await index.cursors()
        await index.add("log", [(7, "key"), (8, 3)], 1, b"cursor")
        assert await index.find("log", [7]) == [(7, "key")]
        await index.close()

    asyncio.run(main())

"""A replica keeps its search index up with its rows."""

import asyncio
import dataclasses
from contextlib import asynccontextmanager

import pytest

from actors.system import run_virtual
from actors.system.clock import LoopClock, SystemClock
from crewlet.broker.memory import MemoryBroker
from crewlet.features.knowledge.pages import commands, questions
from crewlet.features.knowledge.pages.arguments import ChangePage, CreatePage, SearchPages, SetSpace
from crewlet.features.knowledge.pages.domain import PAGES
from crewlet.storage.statelog.answers import Freshness
from crewlet.storage.statelog.copy.replica import Replica
from tests.features.knowledge.pages.wiki import DEV

pytestmark = pytest.mark.certifies(277)


@asynccontextmanager
async def running(broker, path, name="n1", domain=PAGES):
    client = broker.client(name)
    await client.start()
    clock = LoopClock(asyncio.get_running_loop()) if path is None else SystemClock()
    replica = Replica(domain, client.logs, node_id=name, clock=clock, path=path)
    await replica.start()
    try:
        yield replica
    finally:
        await replica.stop()
        await client.stop()


async def create(replica, title):
    await replica.write(commands.SET_SPACE, SetSpace(key="eng"), by=DEV)
    await replica.write(commands.CREATE, CreatePage(space="eng", title=title, body="word"), by=DEV)


async def found(replica, query="word"):
    async with asyncio.timeout(20):
        while True:
            answer = await replica.read(
                questions.SEARCH, SearchPages(query=query), Freshness(level="stale")
            )
            if not answer.value.indexing:
                return sorted(hit.page for hit in answer.value.hits)


@pytest.mark.real
def test_a_lost_or_corrupt_index_file_is_rebuilt_at_the_start(tmp_path):
    async def scenario():
        broker, index = MemoryBroker(), tmp_path / "pages.search"
        async with running(broker, tmp_path / "pages.db") as replica:
            await create(replica, "a")
            assert await found(replica) == ["eng/a"]
        for damage in (index.unlink, lambda: index.write_bytes(b"x" * 9000)):
            damage()
            async with running(broker, tmp_path / "pages.db") as replica:
                assert await found(replica) == ["eng/a"]

    asyncio.run(scenario())


def test_the_index_follows_an_adoption_that_brings_an_older_change(tmp_path):
    def apply_but_no_renames(tables, stored):
        if b"renamed" in bytes(stored.record.body):
            raise ValueError("this build retains the record")
        return PAGES.apply(tables, stored)

    async def scenario():
        broker, faulty = MemoryBroker(), dataclasses.replace(PAGES, apply=apply_but_no_renames)
        async with running(broker, None) as one, running(broker, None, "n2", faulty) as other:
            await create(one, "a")
            await one.write(commands.CHANGE, ChangePage(page="eng/a", title="renamed"), by=DEV)
            await create(one, "b")
            await asyncio.sleep(5)
            assert await found(other) == ["eng/a", "eng/b"]
            await one.snapshot(tmp_path / "copy")
            await other.adopt(tmp_path / "copy")
            assert await found(other, "renamed") == ["eng/renamed"]

    run_virtual(scenario)

"""A replica keeps its search index up with its rows."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from actors.system import run_virtual
from actors.system.clock import SystemClock
from crewlet.broker.memory import MemoryBroker
from crewlet.domains.pages import commands, questions
from crewlet.domains.pages.arguments import CreatePage, SearchPages, SetSpace
from crewlet.domains.pages.domain import PAGES
from crewlet.statelog.answers import Freshness
from crewlet.statelog.replica import Replica
from tests.domains.pages.wiki import DEV

pytestmark = pytest.mark.certifies(277)


@asynccontextmanager
async def running(broker, path, name="n1"):
    client = broker.client(name)
    await client.start()
    replica = Replica(PAGES, client.logs, node_id=name, clock=SystemClock(), path=path)
    await replica.start()
    try:
        yield replica
    finally:
        await replica.stop()
        await client.stop()


async def create(replica, title):
    await replica.write(commands.SET_SPACE, SetSpace(key="eng"), by=DEV)
    await replica.write(commands.CREATE, CreatePage(space="eng", title=title, body="word"), by=DEV)


async def found(replica):
    async with asyncio.timeout(20):
        while True:
            answer = await replica.read(
                questions.SEARCH, SearchPages(query="word"), Freshness(level="stale")
            )
            if not answer.value.indexing:
                return sorted(hit.page for hit in answer.value.hits)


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


def test_the_index_follows_an_adoption(tmp_path):
    async def scenario():
        async with running(MemoryBroker(), None) as one, running(MemoryBroker(), None) as other:
            await create(one, "a")
            await create(other, "b")
            assert await found(other) == ["eng/b"]
            await one.snapshot(tmp_path / "copy")
            await other.adopt(tmp_path / "copy")
            # The logs differ, so only the index is asked: the copy itself refuses reads.
            await asyncio.sleep(5)
            tables = other._store.read_now(lambda tables: tables)
            hit = other._indexer._index.search(tables, "a")
            assert (len(hit.ids), hit.indexing) == (1, False)

    run_virtual(scenario())

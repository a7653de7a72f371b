"""A real node starts on a store with an unreadable row in each table."""

import asyncio
import re
from contextlib import asynccontextmanager, suppress

import pytest

from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.broker.upgrade.lock import MIGRATION
from crewlet.company import parse_company
from crewlet.errors import CrewletError
from crewlet.node import Node
from crewlet.node.revisions.store import ACTIVE
from crewlet.node.tables import all_tables
from crewlet.node.tasks.sweep import sweep
from tests.broker.test_snapshots import running, stage
from tests.node.operated import Operated

pytestmark = pytest.mark.real

DAMAGED = b"\xff{"
COMPANY = """
name: T
roles:
  - {name: Dev, handle: dev}
  - {name: Bad, handle: bad}
"""
TOKENS = {"kind": "seat", "log": "tracker", "position": "1", "number": "1"}

NEEDED_TO_START = (MIGRATION, ACTIVE)
"""They say which format the data has, and which company runs."""


def key_of(table):
    return ".".join(TOKENS.get(name, "bad") for name in re.findall(r"\{(\w+)\}", table.layout))


def name_of(table):
    return f"{table.bucket.name}/{table.stored_key(key_of(table))}"


def can_be_unreadable(table):
    """The others have only keys, or any bytes."""
    try:
        table.codec.decode(DAMAGED)
    except ValueError:
        return True
    return False


async def plant(store, table):
    await store.put(table.bucket, table.stored_key(key_of(table)), DAMAGED)


async def has_planted(store, table):
    entry = await store.get(table.bucket, table.stored_key(key_of(table)))
    return entry is not None and entry.value == DAMAGED


@asynccontextmanager
async def node_in(data):
    async def turn(turn):
        return f"done by {turn.seat.handle}"

    async with Node(parse_company(COMPANY), turn=turn, data=data, web=False, admin=False) as node:
        yield Operated(node)


async def planted_in(data, tables):
    async with node_in(data) as one:
        assert await one.node.request("dev", "before", id="old") == "done by dev"
    async with running(data) as broker:
        for table in tables:
            await plant(broker.store, table)


async def reported(one):
    alarms = await one.ask("alarms")
    return {name for row in alarms if row["code"] == "row_unreadable" for name in row["causes"]}


@pytest.mark.quick
@pytest.mark.certifies(3275, 3276)
def test_an_unreadable_row_of_each_table_is_kept_and_reported_while_the_others_work(tmp_path):
    tables = [one for one in all_tables() if can_be_unreadable(one) and one not in NEEDED_TO_START]

    async def main():
        await planted_in(tmp_path, tables)
        async with node_in(tmp_path) as one:
            store = one.node.broker.store
            assert (await one.node.status("dev", "old")).answer == "done by dev"
            assert await one.node.request("dev", "after", id="new") == "done by dev"
            with suppress(UnreadableRow):
                await sweep(one.node.parts._task_host())
            for table in tables:
                await refuses_to_guess(store, table)
            assert await reported(one) == set(map(name_of, tables))
            assert [name_of(t) for t in tables if not await has_planted(store, t)] == []

    asyncio.run(main())


async def refuses_to_guess(store, table):
    key = key_of(table)
    for call in (
        table.get(store, key),
        table.put(store, key, None),
        table.change(store, key, pytest.fail, None),
        table.discard(store, key),
        table.rows(store),
    ):
        with pytest.raises(UnreadableRow):
            await call
    assert (await table.by_key(store))[key] is None


@pytest.mark.certifies(3275)
@pytest.mark.long
@pytest.mark.parametrize("table", NEEDED_TO_START, ids=lambda table: table.name)
def test_a_node_does_not_start_without_its_format_or_its_company(tmp_path, table):
    async def main():
        await planted_in(tmp_path, [table])
        with pytest.raises(CrewletError, match=name_of(table)):
            async with node_in(tmp_path):
                pass
        async with running(tmp_path) as broker:
            assert await has_planted(broker.store, table)

    asyncio.run(main())


@pytest.mark.long
@pytest.mark.certifies(3276, 3277)
def test_a_seat_whose_pause_is_unreadable_waits_until_a_person_drops_the_row(tmp_path):
    (pauses,) = (one for one in all_tables() if one.name == "pauses/paused.{handle}")

    async def main():
        await planted_in(tmp_path, [pauses])
        async with node_in(tmp_path) as one:
            waiting = asyncio.create_task(one.node.request("bad", "hello"))
            assert await one.node.request("dev", "hello") == "done by dev"
            assert await reported(one) == {"pauses/paused.bad"} and not waiting.done()
            for other in ("config/active", "pauses/paused.dev", "pauses/paused.a b", "nonsense"):
                assert (await one.refused("alarms.drop_row", row=other)).code == "not_found"
            await one.one("alarms.drop_row", row="pauses/paused.bad")
            assert await waiting == "done by bad"
            assert await reported(one) == set()

    asyncio.run(main())


@pytest.mark.certifies(3278)
def test_a_restored_backup_has_the_rows_of_each_table_that_does_not_say_otherwise(tmp_path):
    async def main():
        async with running(tmp_path / "old") as broker:
            for table in all_tables():
                await plant(broker.store, table)
            await stage(broker, tmp_path / "new")
        async with running(tmp_path / "new") as broker:
            lost = {one.name for one in all_tables() if not await has_planted(broker.store, one)}
        assert lost == {one.name for one in all_tables() if one.backup in ("never", "not_restored")}

    asyncio.run(main())

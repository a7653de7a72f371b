"""What a purge removes from a node's files at once."""

import asyncio

import msgspec
import pytest

from actors.system import SystemClock
from crewlet.broker.memory import MemoryBroker
from crewlet.features.knowledge.pages import commands as pages
from crewlet.features.knowledge.pages.domain import PAGES
from crewlet.features.work.tracker.domain import TRACKER
from crewlet.features.work.tracker.writes import commands as work
from crewlet.storage.statelog.copy.replica import Replica
from crewlet.storage.statelog.envelope import OPERATOR, Author
from crewlet.storage.statelog.position import NEVER

pytestmark = pytest.mark.real

TEXT = "hunter2x " * 2000
OF_AN_ITEM = [
    (work.CREATE, {"project": "ENG", "title": "hunter2x", "body": TEXT}),
    (work.CREATE, {"project": "ENG", "title": "Waits", "blocked_by": ["ENG-1"], "assignee": "qa"}),
    (work.UPDATE, {"key": "ENG-1", "state": "done", "body": "", "comment": "hunter2x"}),
    (work.UPDATE, {"key": "ENG-1", "project": "OPS"}),
    (work.PURGE_ITEM, {"key": "OPS-1"}),
]
OF_A_PAGE = [
    (pages.SET_SPACE, {"key": "eng"}),
    (pages.CREATE, {"space": "eng", "title": "Keys", "body": TEXT}),
    (pages.CREATE, {"space": "eng", "title": "Stays"}),
    (pages.CHANGE, {"page": "eng/Keys", "trashed": True, "note": "hunter2x"}),
    (pages.PURGE, {"page": "eng/Keys"}),
]


@pytest.mark.parametrize(
    ("domain", "writes", "left"),
    [
        (TRACKER, OF_AN_ITEM, ["item.created", "item.unblocked"]),
        (PAGES, OF_A_PAGE, ["page.created"]),
    ],
    ids=["item", "page"],
)
def test_purged_text_is_in_no_file_and_other_wakes_stay(tmp_path, domain, writes, left):
    async def main():
        client = MemoryBroker().client("n1")
        await client.start()
        path = tmp_path / "copy.db"
        replica = Replica(domain, client.logs, node_id="n1", clock=SystemClock(), path=path)
        await replica.start()
        try:
            for command, args in writes:
                by = Author(name="root", role=OPERATOR)
                await replica.write(command, msgspec.convert(args, command.args), by=by)
            return await replica.wakes(NEVER, 100)
        finally:
            await replica.stop()

    rows = asyncio.run(main()).rows
    assert [wake.event_type for row in rows for wake in row.wakes] == left
    assert b"hunter2x" not in (tmp_path / "copy.db").read_bytes()

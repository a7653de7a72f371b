"""A seat on a real leaf sees the change that woke it, and the leaf's commands use its member."""

import json

import pytest

from tests.broker.cluster import free_ports
from tests.end_to_end.commands import broker_of, crewlet, node_file
from tests.end_to_end.harness import Company, until
from tests.end_to_end.test_leaf_node import ENV, LEAF, MEMBER, _seats_of

COMPANY = """
name: Company T
project: ENG
space: eng
handler: {python: "seat:run"}
roles:
  - {name: Dev, placement: {node: away}}
"""

SEAT = """
import asyncio

async def run(turn):
    key = turn.events[-1].metadata["key"]
    item = await turn.work.get(key)
    page = await turn.pages.create(f"Notes on {key}", "first")
    await turn.pages.edit(page["id"], "first", "second")
    assert (await turn.pages.get(page["id"]))["body"] == "second"
    assert (await turn.pages.list(recent=True))["pages"][0]["id"] == page["id"]
    while not (await turn.pages.search(f'"Notes on {key}"'))["hits"]:
        await asyncio.sleep(0.1)
    while not (await turn.work.list(text=item["title"]))["items"]:
        await asyncio.sleep(0.1)
    await turn.work.update(key, state="done", comment="saw " + item["title"])
"""


@pytest.mark.long
@pytest.mark.certifies(245)
def test_a_seat_on_a_leaf_sees_its_trigger_also_after_the_members_server_died(tmp_path):
    (tmp_path / "home").mkdir()
    (tmp_path / "away").mkdir()
    home, away = Company(tmp_path / "home", COMPANY), Company(tmp_path / "away", COMPANY)
    for company in (home, away):
        (company.folder / "seat.py").write_text(SEAT)
    port, leaves = free_ports(2)

    def at(company, *args):
        done = crewlet(company.data, *args, "-o", "json", within_s=40)
        return json.loads(done.stdout) if done.returncode == 0 else {}

    def file_and_see(company, title):
        new = ("work", "new", title, "--assignee", "dev")
        key = until(lambda: at(company, *new).get("key"), 40, why="the item is filed")
        until(lambda: at(away, "work", "show", key).get("state") == "done", 60, why="it is done")
        item = at(away, "work", "show", key)
        assert (item["node"], item["comments"][0]["text"]) == ("home", f"saw {title}")
        [hit] = at(away, "page", "search", f'"Notes on {key}"')
        assert hit["page"] == f"eng/Notes on {key}"

    member = home.start(
        *node_file(home, MEMBER.format(port=port, leaves=leaves, name="home")), env=ENV
    )
    try:
        leaf = away.start(*node_file(away, LEAF.format(leaves=leaves, name="away")), env=ENV)
        try:
            until(lambda: _seats_of(member, "away"), 30, why="the leaf has the seat")
            file_and_see(home, "filed at the member")
            broker_of(member.process.pid).kill()
            file_and_see(away, "filed at the leaf")
            assert not (away.data / "state").exists()
        finally:
            leaf.end()
    finally:
        member.end()

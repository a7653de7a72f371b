"""What the stored parts of a lineage cost, how long they last, and what their loss does."""

import asyncio
from datetime import timedelta
from unittest.mock import patch

import pytest

from benchmarks import lineage as bench
from crewlet.features.landing.checks.lineage import sweep
from crewlet.features.landing.checks.storage.acts import IN_CONVERSATIONS, ON_ITEMS, ORIGINS
from tests.features.landing.checks.crew import crewed

pytestmark = pytest.mark.real

TABLES = {"origin": ORIGINS, "conversation": IN_CONVERSATIONS, "item": ON_ITEMS}
BUCKET = f".{ORIGINS.bucket.name}."
"""As in the subject of a write, or in the body of a read."""


@pytest.fixture
def crew(tmp_path):
    with crewed("python", tmp_path) as crew:
        yield crew


@pytest.mark.certifies(3008)
def test_a_merge_makes_no_request_for_each_earlier_message():
    """Leases and polls go on meanwhile, so two merges differ by a few requests."""
    more = 200

    async def requests_after(messages):
        async with bench.running() as company:
            await bench.fill_chat(company, messages, items=1)
            return (await bench.merge_next(company))[1]

    few, many = (asyncio.run(requests_after(count)) for count in (2, 2 + more))
    assert many - few < more / 2


@pytest.mark.certifies(3008)
def test_only_a_chat_from_which_work_descends_has_requests_for_the_lineage():
    async def main():
        async with bench.running() as company:
            await company.node.request("lead", "Hello")
            await company.node.request("lead", "Hello", conversation="other")
            connection = company.node.broker._connection
            with patch.object(connection, "send", wraps=connection.send) as sent:
                for number in range(20):
                    await company.node.request("lead", f"Thought {number}", conversation="other")
                assert sent.called and BUCKET not in str(sent.call_args_list)

                await bench.fill_chat(company, 2, items=1)
                assert BUCKET in str(sent.call_args_list)

    asyncio.run(main())


def stored(shop):
    return [name for name, table in TABLES.items() if shop.on_node(table.keys(shop.host.store))]


def lead_files(crew):
    """Dev's work comes from a chat. Call it while the crew is gated."""
    crew.shop.call("send", handle="lead", text="do file:dev", conversation="plans")
    crew.begun()


@pytest.mark.certifies(3009)
def test_old_parts_are_erased_only_once_no_open_work_descends_from_them(crew, monkeypatch):
    shop = crew.shop
    monkeypatch.setattr(sweep, "MIN_AGE", timedelta(0))
    with crew.gated():
        lead_files(crew)
        shop.call("workspace.automerge", key="ENG-1")
        shop.on_node(sweep.sweep(shop.host))
        assert stored(shop) == [*TABLES]
    assert crew.outcome() == ""

    shop.reaches("ENG-1", "done")
    shop.wait(lambda: shop.on_node(sweep.sweep(shop.host)) or not stored(shop))


@pytest.mark.quick
@pytest.mark.certifies(3009)
def test_the_record_of_a_chat_has_no_age_until_its_delayed_task_is_due(crew, monkeypatch):
    monkeypatch.setattr(sweep, "MIN_AGE", timedelta(0))
    for delay_s in (86_400, 0.1):  # the second task changes the record again
        crew.shop.call("send", handle="lead", text="Hello", conversation="plans", delay_s=delay_s)
    crew.shop.wait(lambda: len(crew.shop.call("task.delayed")) == 1)
    crew.shop.wait(lambda: not crew.shop.call("inbox.peek", handle="lead"))
    crew.shop.on_node(sweep.sweep(crew.shop.host))
    assert stored(crew.shop) == ["conversation"]


@pytest.mark.certifies(3009)
@pytest.mark.parametrize(
    ("name", "damage", "named"),
    [
        ("origin", None, "the conversation in which lead has filed ENG-1"),
        ("origin", b"{", "the stored record of its origin"),
        ("conversation", b"{", "the stored record of what people did in chat:plans of lead"),
        ("conversation", None, "the stored record of what people did in chat:plans of lead"),
        ("item", b"{", "the stored record of what people did on ENG-1"),
    ],
)
def test_auto_asks_and_names_a_part_that_is_missing_or_damaged(crew, name, damage, named):
    shop, table = crew.shop, TABLES[name]
    with crew.gated():
        lead_files(crew)
        shop.call("workspace.automerge", key="ENG-1")
        shop.wait(lambda: not shop.call("inbox.peek", handle="lead"))
        store = shop.host.store
        (row,) = shop.on_node(table.rows(store))
        if damage is None:
            shop.on_node(table.discard(store, row.key, row.revision))
        else:
            shop.on_node(
                store.update(table.bucket, table.stored_key(row.key), damage, row.revision)
            )
    assert f"The node cannot read {named}" in crew.outcome()

    shop.say("ENG-1", "yes")
    shop.wait(crew.is_merged)

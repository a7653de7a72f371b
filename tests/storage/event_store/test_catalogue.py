"""The catalogue in the code, in the docs and in the store is the same; rows say who did what."""

import asyncio
import inspect
import json
import re
from pathlib import Path
from urllib.parse import urlencode

import msgspec
import pytest

from crewlet.events import Event, Trace, bodies, decode, phases, types
from crewlet.storage.event_store.deliveries import masked
from crewlet.storage.event_store.rows import SEAT_FIELDS, Filter, row_of
from crewlet.storage.event_store.store import EventStore
from crewlet.turns.runs.events import control_message
from tests.inbound.test_router import delivery, with_router
from tests.storage.event_store.samples import NOON, SetClock, event, walk

ROOT = Path(__file__).parents[3]
PAGE = (ROOT / "docs/reference/events.md").read_text()


def table(heading):
    section = PAGE.split(f"## {heading}\n")[1].split("\n## ")[0]
    return [line.strip("| ").split(" | ") for line in section.splitlines() if line[:2] == "| "][1:]


@pytest.mark.certifies(154, 160, 164)
def test_the_map_the_docs_and_the_store_have_the_same_types():
    listed = table("Published types") + table("Reserved types")
    documented = {name: row[0] for row in listed for name in re.findall("`(.+?)`", row[1])}
    names = (*types.published_types(), *types.reserved_types())
    assert documented == {name: types.category(name) for name in names}
    assert set(documented.values()) == set(types.CATEGORIES)
    assert {n.strip("`"): why for n, why in table("Types that are not stored")} == types.NOT_STORED

    async def stored():
        store = EventStore(None, SetClock())
        for name in (*names, *types.NOT_STORED, "unknown"):
            store.add(event(name, turn_id="t"))
        return {row.type: row.category for row in await walk(store.page)}

    assert asyncio.run(stored()) == documented


def test_every_type_that_the_product_names_is_stored_or_has_a_reason():
    named = {v for k, v in vars(types).items() if k.isupper() and isinstance(v, str)}
    assert named <= {*types.published_types(), *types.NOT_STORED}
    spelled = re.compile(r'Event\.new\(\s*"')
    paths = [p for p in (ROOT / "crewlet").rglob("*.py") if "testing" not in p.parts]
    assert [path for path in paths if spelled.search(path.read_text())] == []


def test_every_body_of_a_turn_names_its_seat_in_a_field_that_the_store_reads():
    for _, body in (*inspect.getmembers(bodies), *inspect.getmembers(phases)):
        fields = set(getattr(body, "__struct_fields__", ()))
        assert "turn_id" not in fields or fields & set(SEAT_FIELDS), body


@pytest.mark.certifies(179)
def test_a_row_says_who_did_what_on_one_line():
    task = row_of(event(types.TASK_ASSIGNED, handle="dev", sender="ann", text="a\n<b>" + "c" * 999))
    assert task.summary.startswith("ann gave dev a task: a <b>c") and len(task.summary) == 300
    turn = {"turn_id": "t", "seat": {"handle": "dev"}}
    reflected = row_of(event(types.TURN_COMPLETED, turn=turn))
    assert (reflected.seat, reflected.turn_id) == ("dev", "t")
    assert row_of(event(types.CONFIG_REVISION_APPLIED, applied=False)).failed
    assert row_of(event(types.RUN_FAILED, turn_id="t")).failed
    assert row_of(control_message(types.RUN_FAILED, "r1", "a report, not the end", NOON)) is None
    wrong = dict.fromkeys(("agent_role", "text", "notification", "woken", "turn", "failed"), 7)
    for name in types.published_types():
        row = row_of(Event.new(name, at=NOON, trace=Trace.root(), body=wrong | {"turn_id": 1}))
        assert row.summary and row.actor == "system"


@pytest.mark.certifies(163)
def test_a_delivery_is_stored_once_with_its_exact_bytes():
    async def play(rig):
        sent = delivery().read(bodies.RawWebhook).body[:-1]
        sent += ' ,\r\n "n": 1.50, "é": "\\u00e9", "runners_token": "GR13"}'.encode()
        first, second = EventStore(None, SetClock()), EventStore(None, SetClock())
        for store in (first, second):
            rig.bench.queue.add_recorder(store.add)
            raw = delivery(id="", raw=sent)  # without an id, so no claim stops the second routing
            await rig.route(raw)
        (row,) = await walk(first.page, Filter(category="webhook"))
        assert row.summary == "github issues.opened woke dev, triage"
        kept = decode(bytes((await first.event(row.id)).body))
        assert kept.value("text", str, "").encode() == sent.replace(b"GR13", b"***")
        assert await walk(second.page) == []
        (published,) = await rig.bench.recorded(types.INBOUND_DELIVERY)
        assert "text" not in published.body

    with_router(play)


def test_secret_fields_are_masked_and_text_is_not():
    text = 'say "token": "mine" or ?token=mine&x'
    secrets = {"config": {"Secret": 'hid"den'}, "response_url": "https://chat.example/hidden"}
    payload = json.dumps({**secrets, "text": text, "token": ""})
    for body in (payload, urlencode({"payload": payload}), urlencode({**secrets, "text": text})):
        if not body.startswith("config"):
            assert b"den" not in masked(body.encode())
        assert b"hidden" not in masked(body.encode()) and masked(body.encode()).count(b"mine") == 2
    assert msgspec.json.decode(masked(payload.encode()))["text"] == text

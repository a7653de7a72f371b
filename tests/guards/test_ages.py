"""After the migration, no row that unfinished work needs has the TTL that it was written with."""

import asyncio

import pytest
from msgspec import structs

from actors.delivery import Dead
from crewlet import topics
from crewlet.broker.coordination.store import LEDGER, TASKS
from crewlet.events import encode
from crewlet.events.ids import named_id
from crewlet.node.tasks.rows import TaskRows
from crewlet.node.tasks.upgrade.ages import REMOVE_AGES
from crewlet.turns.ledger.store import Result, ledger_key
from crewlet.turns.messages.cancelled import CANCELLED, has_cancelled
from crewlet.turns.settling.reflect_outbox import UNSENT
from tests.guards.virtual import virtual
from tests.inbound.inbound_bench import Bench, event
from tests.upgrade.steps import run_step

WAITS, DEAD, DONE, GONE = (named_id("dev", id) for id in ("waits", "dead", "done", "gone"))
AGE_S = 3600


async def old(store, bucket, key, value=None):
    value = value or (await store.get(bucket, key)).value
    await store.put(structs.replace(bucket, age_s=AGE_S), key, value)


@pytest.mark.parametrize("has_rows", [True, False], ids=["rows", "rows have expired"])
@virtual
async def test_cancels_notices_and_open_tasks_outlast_their_old_age(has_rows):
    await (bench := Bench()).client.start()
    client, store, inbox = bench.client, bench.client.store, topics.inbox_of("dev")
    await client.ensure(inbox)
    for id in (DEAD, WAITS):
        sent = await client.publish(inbox.topic, encode(event(id)), message_id=id)
    (first,) = await client.fetch(await client.attach(inbox, 0), 1, 1)
    await client.settle([(first, Dead("broken"))])
    now = bench.clock.now()
    await old(store, CANCELLED, ledger_key("dev", GONE), f'"{now.isoformat()}"'.encode())
    await old(store, UNSENT, "dev.turn", b"{}")
    for id in (WAITS, DONE):
        await bench.ledger.record("dev", [id], turn_id="t", node="n", at=now, result=Result("ack"))
        await old(store, LEDGER, ledger_key("dev", id))
    for id in (DONE, GONE, *([WAITS] if has_rows else [])):
        await old(store, TASKS, id, b'{"handle": "dev"}')

    await run_step(REMOVE_AGES, client, bench.clock)
    await asyncio.sleep(2 * AGE_S)

    assert await has_cancelled(store, "dev", [GONE]) and await store.get(UNSENT, "dev.turn")
    assert [await bench.ledger.has("dev", id) for id in (WAITS, DONE)] == [True, False]
    rows = TaskRows(store, bench.clock)
    waits, dead, done, gone = [await rows.get(id) for id in (WAITS, DEAD, DONE, GONE)]
    assert (waits.position, waits.dead_letter, done.at, gone) == (sent.position, "", now, None)
    assert "broken" in dead.dead_letter and dead.failed_at and dead.letter

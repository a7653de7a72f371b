"""Cases for a client that is not live: every call raises NotLive and changes nothing.

The numbers of a case are the lines of tests/contract.md that it checks.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import Final

from actors.delivery import Done
from actors.ports import NotLive
from crewlet import topics
from crewlet.broker.coordination.store import LEDGER
from crewlet.errors import StoreUnavailable
from crewlet.testing.conformance.harness import (
    SOON_S,
    Harness,
    Seat,
    Table,
    bodies,
    now,
    pass_time,
    raises,
    seat,
    settled_to,
)

CASES: Final = Table()


@CASES.case(50)
async def a_stopped_client_is_not_live_for_every_verb(harness: Harness) -> None:
    box = await seat(harness)
    await box.send("held", "waiting")
    taken = await box.take(1)
    await box.begin(taken)
    verbs = _verbs(box)
    await box.client.stop()
    for name, verb in verbs.items():
        try:
            await verb()
        except NotLive:
            continue
        raise AssertionError(f"{name} of a stopped client did not raise NotLive")
    async with raises(NotLive):
        await box.client.settle([(taken[0], Done())])
    peer = await seat(harness, mailbox=box.mailbox)
    await settled_to(peer.client, peer.mailbox, waiting=1, held=1)


@CASES.case(50)
async def a_client_that_was_never_started_is_not_live(harness: Harness) -> None:
    box = await seat(harness)
    idle = await harness.client(started=False)
    assert not idle.connected
    for name, verb in _verbs(Seat(idle, box.mailbox, box.attachment)).items():
        try:
            await verb()
        except NotLive:
            continue
        raise AssertionError(f"{name} of a client that was not started did not raise NotLive")
    await settled_to(box.client, box.mailbox, waiting=0, held=0)


@CASES.case(50)
async def the_same_verbs_work_on_a_live_client(harness: Harness) -> None:
    """The positive control for the two cases above."""
    box = await seat(harness)
    await box.send("a")
    assert box.client.connected
    for verb in _verbs(box).values():
        await verb()


@CASES.case(50)
async def stopping_ends_a_fetch_at_once(harness: Harness) -> None:
    box = await seat(harness)
    fetch = asyncio.create_task(box.fetch())
    await pass_time(harness.quiet_s)
    began = now()
    await box.client.stop()
    with contextlib.suppress(NotLive):
        assert await fetch == []
    assert now() - began < SOON_S / 2
    peer = await seat(harness, mailbox=box.mailbox)
    await peer.send("a")
    assert bodies(await peer.fetch()) == ["a"]


@CASES.case(50)
async def starting_and_stopping_twice_is_once(harness: Harness) -> None:
    box = await seat(harness)
    await box.client.start()
    await box.send("a")
    assert bodies(await box.fetch()) == ["a"]
    await box.client.stop()
    await box.client.stop()
    assert not box.client.connected


@CASES.case(50)
async def the_store_of_a_stopped_client_does_not_answer(harness: Harness) -> None:
    client = await harness.client()
    key = harness.name()
    await client.store.put(LEDGER, key, b"x")
    await client.stop()
    async with raises(StoreUnavailable):
        await client.store.get(LEDGER, key)
    peer = await harness.client()
    found = await peer.store.get(LEDGER, key)
    assert found is not None and found.value == b"x"


def _verbs(box: Seat) -> dict[str, Callable[[], Awaitable[object]]]:
    """Every call that reaches the broker, except `settle`, which needs a delivery."""
    client = box.client
    mailbox = box.mailbox
    return {
        "ensure": lambda: client.ensure(mailbox),
        "attach": lambda: client.attach(mailbox, epoch=box.attachment.epoch),
        "fetch": lambda: client.fetch(box.attachment, 1, 0.05),
        "list": lambda: client.list(mailbox.topic),
        "reclaim": lambda: client.reclaim(mailbox),
        "outstanding": lambda: client.outstanding(mailbox),
        "sweep": lambda: client.sweep(mailbox),
        "publish": lambda: client.publish(mailbox.topic, b"x", message_id=f"{mailbox}-verb"),
        "subscribe": lambda: client.subscribe(topics.EVENTS, lambda topic, body: None),
        "serve": lambda: client.serve(topics.question("verb"), _echo),
        "ask": lambda: client.ask(topics.question("verb"), b"x", wanted=1, within_s=1.0),
        "recent": lambda: client.recent(topics.EVENTS, 1),
        "dead_letters": lambda: client.dead_letters(1),
        "dead_letter": lambda: client.dead_letter("999999999"),
        "drop_dead_letter": lambda: client.drop_dead_letter("999999999"),
        "delete": lambda: client.delete(mailbox),
    }


async def _echo(question: bytes) -> bytes:
    return question

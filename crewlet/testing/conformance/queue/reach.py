"""Cases for an outage of the broker. Errors distinguish "try again" from "stopped".

The numbers of a case are the lines of tests/contract.md that it checks. A message's headroom is the
number of deliveries that it has left: 24 on its first delivery.
"""

import asyncio
from collections.abc import Mapping
from typing import Final

from actors.ports import NotLive, Unavailable
from crewlet.broker.queue import EventQueue
from crewlet.errors import PublishUnknown
from crewlet.testing.conformance.harness import SOON_S, now, raises
from crewlet.testing.conformance.queue.bench import Bench
from crewlet.testing.conformance.queue.case import Table
from crewlet.testing.conformance.queue.reader import Reader
from crewlet.testing.conformance.queue.verbs import (
    Verb,
    all_raise,
    all_verbs,
    broker_verbs,
    local_verbs,
    publish_verb,
)

CASES: Final = Table()


async def _all_raise_at_once(verbs: Mapping[str, Verb], kind: type[BaseException]) -> None:
    """Run the calls concurrently, because each may wait for its whole deadline."""
    await asyncio.gather(*(all_raise({name: verb}, kind) for name, verb in verbs.items()))


async def _until_reconnected(queue: EventQueue, pattern: str) -> None:
    """Wait until this client has reconnected."""
    deadline = now() + SOON_S
    while True:
        try:
            await queue.list(pattern)
            return
        except Unavailable:
            assert now() < deadline, "the broker is up, but its client does not reconnect"


@CASES.case(50, needs="outage")
async def broker_verbs_say_that_the_broker_is_gone(bench: Bench) -> None:
    """Each call raises and has no effect after the outage. Then all of them work again."""
    box = await bench.mailbox()
    verbs = broker_verbs(box.queue, *box.pair)
    await bench.harness.down()
    await _all_raise_at_once(verbs, Unavailable)
    await bench.harness.up()
    await _until_reconnected(box.queue, box.topic)
    listed = [state.mailbox for state in await box.queue.list(box.topic)]
    assert listed == [box.mailbox]
    for verb in broker_verbs(box.queue, *box.pair).values():
        await verb()


@CASES.case(48, 50, needs="outage")
async def a_publish_that_nobody_answers_is_unknown(bench: Bench) -> None:
    """The result is unknown. Repeated under its id, the event is stored and reported once."""
    box = await bench.mailbox()
    heard: list[str] = []
    box.queue.add_listener(lambda topic, said: heard.append(said.id))
    verb = publish_verb(box.queue, box.topic, "a")["publish"]
    await bench.harness.down()
    async with raises(PublishUnknown):
        await verb()
    assert heard == []
    await bench.harness.up()
    while True:
        try:
            await verb()
            break
        except PublishUnknown:
            continue
    assert len(heard) == 1
    reader = await box.subscribe()
    await box.flows(reader)
    assert reader.names == ["a", "control"]


@CASES.case(48, needs="outage")
async def a_publish_outlasts_a_short_outage(bench: Bench) -> None:
    """The publish is retried until it is confirmed."""
    box = await bench.mailbox()
    reader = await box.subscribe()
    await bench.harness.down()
    sending = asyncio.create_task(box.send("a"))
    await bench.silence()
    assert not sending.done()
    await bench.harness.up()
    await sending
    await reader.until("a")
    await box.emptied()
    assert reader.names == ["a"]


@CASES.case(50, needs="outage")
async def local_verbs_answer_without_the_broker(bench: Bench) -> None:
    """They return promptly from local state, and their effect lasts beyond the outage."""
    box = await bench.mailbox()
    reader = await box.subscribe()
    await box.flows(reader)
    await box.emptied()
    await bench.harness.down()
    expected = {
        "hold": True,
        "lift": True,
        "quiesce": True,
        "unquiesce": True,
        "detach": True,
        "pause_delivery": None,
    }
    for name, verb in local_verbs(box.queue, *box.pair).items():
        began = now()
        assert await verb() is expected[name], name
        assert now() - began < SOON_S / 2, f"{name} waited for the broker"
    assert await box.queue.wait_for_handlers(0.0) == 0
    await bench.harness.up()
    await _until_reconnected(box.queue, box.topic)
    await box.queue.stop()
    heir = await box.peer()
    await heir.flows(await heir.subscribe(), "heir")
    assert reader.names == ["control"]


@CASES.case(50, 73, needs="outage")
async def a_question_is_refused_all_raise_at_once(bench: Bench) -> None:
    """No responder can be reached, so `ask` does not wait for its deadline."""
    box = await bench.mailbox()
    await bench.harness.down()
    began = now()
    async with raises(Unavailable):
        await box.queue.ask(bench.name(), b"?", within_s=SOON_S)
    assert now() - began < SOON_S / 2


@CASES.case(50, 69, needs="outage")
async def delete_still_detaches(bench: Bench) -> None:
    """`delete` reports that the broker was not reached, but this client is detached."""
    box = await bench.mailbox()
    reader = await box.subscribe()
    await box.flows(reader)
    await box.emptied()
    await bench.harness.down()
    async with raises(Unavailable):
        await box.queue.delete(*box.pair)
    assert await box.queue.detach(*box.pair) is False
    assert await box.queue.quiesce(*box.pair) is False
    await bench.harness.up()
    await _until_reconnected(box.queue, box.topic)
    assert await box.state() is not None
    await box.send("a")
    await bench.silence()
    assert reader.names == ["control"]
    assert await box.queue.delete(*box.pair) is True


@CASES.case(50, 71, needs="outage")
async def stopped_during_an_outage_is_not_live(bench: Bench) -> None:
    """Stopping needs no broker. Afterwards every call raises NotLive, never Unavailable."""
    box = await bench.mailbox()
    await box.subscribe()
    unstarted = await bench.queue(started=False)
    await bench.harness.down()
    began = now()
    await box.queue.stop()
    assert now() - began < SOON_S
    for queue in (box.queue, unstarted):
        await all_raise(all_verbs(queue, *box.pair), NotLive)
    async with raises(Unavailable):
        await unstarted.start()
    await all_raise(all_verbs(unstarted, *box.pair), NotLive)
    await bench.harness.up()
    await unstarted.start()
    await box.queue.start()
    await box.flows(await box.subscribe())


@CASES.case(35, 67, needs="outage")
async def an_outcome_of_an_outage_is_not_lost(bench: Bench) -> None:
    """The message of a handler that succeeds during the outage is not redelivered."""
    box = await bench.mailbox()
    reader = Reader()
    reader.hold("a")
    await box.subscribe(reader)
    await box.send("a")
    await reader.until("a")
    await bench.harness.down()
    reader.release("a")
    await reader.until_ended(1)
    await bench.silence()
    await bench.harness.up()
    await _until_reconnected(box.queue, box.topic)
    await box.emptied()
    await box.flows(reader)
    assert reader.names == ["a", "control"]


@CASES.case(50, 67, needs="outage")
async def detach_answers_while_an_outcome_waits_for_the_broker(bench: Bench) -> None:
    """The pending outcome is sent after the outage, although the mailbox is detached."""
    box = await bench.mailbox()
    for name in "ab":
        await box.send(name, key=name)
    reader = Reader()
    reader.hold("a")
    await box.subscribe_batch(reader)
    await reader.until("a")
    await bench.harness.down()
    await box.queue.hold(*box.pair, "run")
    reader.release("a")
    await reader.until_ended(1)
    began = now()
    assert await box.queue.detach(*box.pair) is True
    assert now() - began < SOON_S / 2
    await bench.harness.up()
    await _until_reconnected(box.queue, box.topic)
    peer = await box.peer()
    heir = await peer.subscribe()
    await heir.until("b")
    await peer.emptied()
    assert (reader.names, heir.names) == (["a"], ["b"])


@CASES.case(34, 50, needs="outage")
async def readers_go_on_after_an_outage(bench: Bench) -> None:
    """Subscriptions, streams and responders resume by themselves."""
    box = await bench.mailbox()
    other = await box.peer()
    name = bench.name()
    reader = await box.subscribe()
    heard = asyncio.Event()
    await box.queue.subscribe_stream(box.topic, lambda topic, said: heard.set())

    async def answer(question: bytes) -> bytes:
        return question

    await box.queue.serve(name, answer)
    await box.flows(reader, "before")
    heard.clear()
    await bench.harness.down()
    await bench.silence()
    await bench.harness.up()
    for queue in (box.queue, other.queue):
        await _until_reconnected(queue, box.topic)
    await other.send("a", "b")
    await reader.until("a", "b")
    async with asyncio.timeout(SOON_S):
        await heard.wait()
    assert list(await other.queue.ask(name, b"?", within_s=SOON_S)) == [b"?"]
    assert reader.names == ["before", "a", "b"]


@CASES.case(42, needs="outage")
async def an_outage_gives_nobody_s_mail_to_a_peer(bench: Bench) -> None:
    """A message in flight stays with its reader, whichever client reconnects first."""
    one = await bench.mailbox()
    two = await one.peer()
    first = Reader()
    second = Reader()
    first.hold("a")
    await one.subscribe(first)
    await one.send("a")
    await first.until("a")
    await two.subscribe(second)
    await bench.silence()
    await bench.harness.down()
    await bench.silence()
    await bench.harness.up()
    for queue in (one.queue, two.queue):
        await _until_reconnected(queue, one.topic)
    await two.flows(second)
    await bench.silence()
    assert second.names == ["control"]
    first.release("a")
    await one.emptied()
    assert (first.names, first.headrooms("a")) == (["a"], [24])

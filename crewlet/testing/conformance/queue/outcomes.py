"""Cases for ack, nak and defer: which messages return, when, in which order and how often.

The numbers of a case are the lines of tests/contract.md that it checks. A message's headroom is the
number of deliveries that it has left: 24 on its first delivery.
"""

import asyncio
from itertools import pairwise
from typing import Final

from actors.delivery import MAX_DELIVERIES, Defer, Nak
from actors.machines.retry_policy import Backoff
from crewlet.events import decode
from crewlet.testing.conformance.harness import pass_time
from crewlet.testing.conformance.queue.bench import Bench
from crewlet.testing.conformance.queue.case import Table
from crewlet.testing.conformance.queue.reader import Reader, ScriptedOutcome

CASES: Final = Table()

SLOW_BACKOFF: Final = Backoff(first_s=1.4, longest_s=1.4)
"""A backoff long enough that the waiting messages are certainly fetched first."""

LONG_DEFERRAL: Final = Defer("not mine", retry_after_s=3600.0)


@CASES.case(36, 45, 51)
async def handler_failure_triggers_redelivery(bench: Bench) -> None:
    """An exception and a Nak both redeliver the message, and the reader keeps running."""
    box = await bench.mailbox()
    reader = Reader({"a": [RuntimeError("planted"), Nak("planted")]})
    await box.subscribe(reader)
    await box.send("a")
    await reader.until("a", "a", "a")
    assert reader.headrooms("a") == [24, 23, 22]
    await box.flows(reader)
    await box.emptied()
    assert reader.names == ["a", "a", "a", "control"]


@CASES.case(47)
async def a_publishers_cancellation_never_reaches_a_handler(bench: Bench) -> None:
    """The handler continues after the publisher's task is cancelled and its client stopped."""
    box = await bench.mailbox()
    reader = Reader()
    reader.hold("a")
    await box.subscribe(reader)
    peer = await box.peer()

    async def send_and_block() -> None:
        await peer.send("a")
        await asyncio.Event().wait()

    publisher = asyncio.create_task(send_and_block())
    await reader.until("a")
    publisher.cancel()
    await peer.queue.stop()
    await bench.silence()
    assert reader.ended == 0
    reader.release("a")
    await reader.until_ended(1)
    await box.emptied()
    assert reader.names == ["a"]


@CASES.case(38)
async def a_failure_returns_behind_waiting_mail(bench: Bench) -> None:
    """The waiting messages are handled during the backoff."""
    box = await bench.mailbox(backoff=SLOW_BACKOFF)
    reader = Reader({"a": [Nak("planted")]})
    reader.hold("a")
    await box.subscribe(reader)
    await box.send("a", "b", "c")
    await reader.until("a")
    reader.release("a")
    await reader.until("a", "a", "b", "c")
    assert reader.names == ["a", "b", "c", "a"]


@CASES.case(38)
async def a_newer_message_of_the_conversation_overtakes_a_failed_one(bench: Bench) -> None:
    """Separate handler calls are not ordered: the newer message runs first, alone."""
    box = await bench.mailbox(backoff=SLOW_BACKOFF)
    reader = Reader({"a": [Nak("planted")]})
    reader.hold("a")
    await box.subscribe_batch(reader)
    await box.send("a", key="k")
    await reader.until("a")
    await box.send("b", key="k")
    reader.release("a")
    await reader.until("a", "a", "b")
    assert reader.batches == [["a"], ["b"], ["a"]]


@CASES.case(39)
async def a_deferral_returns_at_the_head(bench: Bench) -> None:
    """When the reader resumes, the deferred message precedes all waiting ones."""
    box = await bench.mailbox()
    reader = Reader({"a": [Defer("not now", retry_after_s=0.05)]})
    reader.hold("a")
    await box.subscribe(reader)
    await box.send("a", "b", "c")
    await reader.until("a")
    reader.release("a")
    await reader.until("a", "a", "b", "c")
    assert reader.names == ["a", "a", "b", "c"]


@CASES.case(38, 60)
async def redelivery_rotates_across_members(bench: Bench) -> None:
    """A failed message may be redelivered to another member of the group."""
    one = await bench.mailbox()
    two = await one.peer()
    naks: list[ScriptedOutcome] = [Nak("planted")] * 6
    first = Reader({"a": naks})
    second = Reader({"a": naks})
    await one.subscribe(first)
    await two.subscribe(second)
    await one.send("a")
    await one.emptied()
    assert first.names and second.names, "one member saw them all"
    assert sorted(first.headrooms("a") + second.headrooms("a"), key=lambda n: -(n or 0)) == [
        24 - n for n in range(len(first.names) + len(second.names))
    ]


@CASES.case(43, 44, 51)
async def exhausted_redeliveries_dead_letter_the_event(bench: Bench) -> None:
    """After 25 deliveries, the event is a complete dead letter and has left the mailbox."""
    box = await bench.mailbox()
    reader = Reader({"poison": [Nak("always")] * 40})
    await box.subscribe(reader)
    (published,) = await box.send("poison")
    await box.emptied()
    assert reader.headrooms("poison") == list(range(MAX_DELIVERIES - 1, -1, -1))
    (letter,) = await box.letters()
    assert (letter.deliveries, letter.reason) == (MAX_DELIVERIES, "always")
    dead = decode(letter.body)
    assert dead == published.event
    assert dead.node == "node-1"
    await box.flows(reader)
    assert reader.names.count("poison") == MAX_DELIVERIES


@CASES.case(39, 43)
async def a_deferral_on_the_last_delivery_is_a_dead_letter(bench: Bench) -> None:
    """The delivery limit applies to deferrals too."""
    box = await bench.mailbox()
    naks: list[ScriptedOutcome] = [Nak("planted")] * (MAX_DELIVERIES - 1)
    reader = Reader({"a": [*naks, Defer("too late", retry_after_s=0.0)]})
    await box.subscribe(reader)
    await box.send("a")
    await box.emptied()
    assert len(reader.names) == MAX_DELIVERIES
    (letter,) = await box.letters()
    assert letter.reason == "too late"
    await box.flows(reader)


@CASES.case(51, 54)
async def a_handler_is_told_how_many_deliveries_are_left(bench: Bench) -> None:
    """The count stays with the message through failures, deferrals and a change of reader."""
    box = await bench.mailbox()
    reader = Reader({"a": [RuntimeError("planted"), Nak("planted"), LONG_DEFERRAL]})
    await box.subscribe(reader)
    await box.send("a")
    await reader.until("a", "a", "a")
    await reader.until_ended(3)
    await box.queue.stop()
    heir = await box.peer()
    second = await heir.subscribe()
    await second.until("a")
    assert reader.headrooms("a") + second.headrooms("a") == [24, 23, 22, 21]
    assert second.calls[0].headroom == 21


@CASES.case(39, 66)
async def defer_delivery_leaves_the_event_and_stops_consuming(bench: Bench) -> None:
    """A deferral pauses the reader, and all messages wait until it resumes."""
    box = await bench.mailbox()
    reader = Reader({"a": [LONG_DEFERRAL]})
    await box.subscribe(reader)
    await box.send("a")
    await reader.until_ended(1)
    await box.send("b")
    await bench.silence()
    assert reader.names == ["a"]
    assert await box.queue.unquiesce(*box.pair) is True
    await reader.until("a", "a", "b")
    assert reader.names == ["a", "a", "b"]
    assert await box.queue.unquiesce(*box.pair) is False


@CASES.case(39)
async def a_deferral_ends_by_itself(bench: Bench) -> None:
    """The pause ends after the deferral's delay, and not earlier."""
    box = await bench.mailbox()
    reader = Reader({"a": [Defer("later", retry_after_s=0.5)]})
    await box.subscribe(reader)
    await box.send("a")
    await reader.until("a", "a")
    assert 0.45 <= reader.at[1] - reader.at[0] <= 0.55 + bench.slack_s


@CASES.case(40)
async def a_deferral_spends_one_delivery(bench: Bench) -> None:
    """A deferral costs exactly one delivery, also if a peer gets the message next."""
    one = await bench.mailbox()
    two = await one.peer()
    first = Reader({"a": [LONG_DEFERRAL]})
    second = Reader()
    await one.subscribe(first)
    await one.send("a")
    await first.until_ended(1)
    await two.subscribe(second)
    await second.until("a")
    assert (first.headrooms("a"), second.headrooms("a")) == ([24], [23])
    await two.emptied()
    assert first.names == second.names == ["a"]


@CASES.case(46)
async def what_cannot_be_read_is_dropped(bench: Bench) -> None:
    """An undecodable message is settled and reported. It reaches no handler and no dead letter."""
    box = await bench.mailbox()
    client = await bench.client()
    for body in (b"{", b"[]", b"\xff", b'{"id": "x"}'):
        await client.publish(box.topic, body, message_id=f"{box.topic}/{body!r}")
    reader = await box.subscribe()
    await box.flows(reader)
    await box.emptied()
    assert reader.names == ["control"]
    assert await box.letters() == []


@CASES.case(37, needs="virtual_time")
async def a_backoff_doubles_to_half_a_minute(bench: Bench) -> None:
    """The backoff starts at 1 s and doubles with each failure. A deferral is no failure."""
    box = await bench.mailbox(backoff=Backoff())
    naks: list[ScriptedOutcome] = [Nak("planted")] * 7
    reader = Reader({"a": [*naks[:1], Defer("moved", retry_after_s=0.0), *naks[1:]]})
    await box.subscribe(reader)
    await box.send("a")
    await pass_time(120)
    await box.emptied()
    gaps = [round(after - before, 1) for before, after in pairwise(reader.at)]
    assert gaps == [1, 0, 2, 4, 8, 16, 30, 30]

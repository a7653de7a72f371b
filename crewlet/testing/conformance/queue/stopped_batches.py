"""Cases for a batch that is stopped during its linger or between two partitions.

A reader that has a message lingers for more. It then calls its handler once for each partition: the
messages with one key. The cases' names call the collected batch a drain.

The numbers of a case are the lines of tests/contract.md that it checks. A message's headroom is the
number of deliveries that it has left: 24 on its first delivery.
"""

from typing import Final

from actors.delivery import Defer
from crewlet.testing.conformance.queue.bench import Bench, MailboxFixture
from crewlet.testing.conformance.queue.case import Table
from crewlet.testing.conformance.queue.reader import Reader

CASES: Final = Table()

LONG_S: Final = 60.0


async def _lingering_reader(
    bench: Bench, linger_s: float = LONG_S
) -> tuple[MailboxFixture, Reader]:
    """A batch reader that has received one message and waits for more."""
    box = await bench.mailbox()
    reader = await box.subscribe_batch(linger_s=linger_s)
    await box.send("a", key="k")
    await box.settled_to(waiting=0, in_flight=1)
    await bench.silence()  # the broker counts it in flight before the reader has it
    return box, reader


async def _three_partitions(bench: Bench, reader: Reader) -> MailboxFixture:
    """A batch of three partitions, with the handler blocked in the first."""
    box = await bench.mailbox()
    for name in "abc":
        await box.send(name, key=name)
    reader.hold("a")
    await box.subscribe_batch(reader)
    await reader.until("a")
    await box.settled_to(waiting=0, in_flight=3)
    return box


async def _peer_reads(box: MailboxFixture, *names: str) -> Reader:
    """Check that another node reads these events one by one, in this order."""
    peer = await box.peer()
    successor = await peer.subscribe()
    await successor.until(*names)
    await peer.emptied()
    assert successor.names == list(names)
    return successor


@CASES.case(74, 83)
async def stop_cancels_a_lingering_drain(bench: Bench) -> None:
    """The handler is not called, and the messages are requeued before `stop` returns."""
    box, reader = await _lingering_reader(bench)
    await box.queue.stop()
    successor = await _peer_reads(box, "a")
    assert reader.batches == []
    assert successor.headrooms("a") == [23]


@CASES.case(72, 83)
async def pause_during_linger_retains(bench: Bench) -> None:
    """A pause does not flush the batch: all of it is requeued."""
    box, reader = await _lingering_reader(bench)
    await box.queue.pause_delivery()
    successor = await _peer_reads(box, "a")
    assert reader.batches == []
    assert successor.headrooms("a") == [23]


@CASES.case(83, 136)
async def a_hold_during_linger_is_released_in_place(bench: Bench) -> None:
    """The batch is requeued, and the reader collects it again when the hold is lifted."""
    box, reader = await _lingering_reader(bench, linger_s=0.6 + bench.slack_s)
    await box.queue.hold(*box.pair, "run")
    await bench.silence()
    await box.send("b", key="k")
    await bench.silence()
    assert reader.batches == []
    await box.queue.lift(*box.pair, "run")
    await reader.until("a", "b")
    assert reader.batches == [["a", "b"]]
    assert (reader.headrooms("a"), reader.headrooms("b")) == ([23], [24])


@CASES.case(67, 83)
async def detach_during_linger_gives_the_drain_back(bench: Bench) -> None:
    """When `detach` returns, a peer gets the messages at once."""
    box, reader = await _lingering_reader(bench)
    assert await box.queue.detach(*box.pair) is True
    successor = await _peer_reads(box, "a")
    assert reader.batches == []
    assert successor.headrooms("a") == [23]


@CASES.case(65, 83)
async def quiesce_during_linger_gives_the_drain_back(bench: Bench) -> None:
    """The reader fetches nothing more and keeps nothing in flight."""
    box, reader = await _lingering_reader(bench)
    assert await box.queue.quiesce(*box.pair) is True
    await _peer_reads(box, "a")
    assert reader.batches == []


@CASES.case(39, 84)
async def a_deferral_stops_the_rest(bench: Bench) -> None:
    """The deferred partition and the rest are requeued in order, and each loses one delivery."""
    reader = Reader({"a": [Defer("not mine", retry_after_s=3600.0)]})
    box = await _three_partitions(bench, reader)
    reader.release("a")
    successor = await _peer_reads(box, "a", "b", "c")
    assert reader.batches == [["a"]]
    assert [successor.headrooms(name) for name in "abc"] == [[23], [23], [23]]


@CASES.case(84, 136)
async def a_hold_between_partitions_stops_the_rest(bench: Bench) -> None:
    """The running call finishes and counts. The other partitions are requeued."""
    reader = Reader()
    box = await _three_partitions(bench, reader)
    await box.queue.hold(*box.pair, "run")
    reader.release("a")
    await reader.until_ended(1)
    await bench.silence()
    assert reader.batches == [["a"]]
    await box.queue.lift(*box.pair, "run")
    await reader.until("b", "c")
    assert reader.batches == [["a"], ["b"], ["c"]]
    assert (reader.headrooms("b"), reader.headrooms("c")) == ([23], [23])


@CASES.case(72, 84)
async def a_pause_between_partitions_stops_the_rest(bench: Bench) -> None:
    """The drain of a client ends with the running call."""
    reader = Reader()
    box = await _three_partitions(bench, reader)
    await box.queue.pause_delivery()
    reader.release("a")
    assert await box.queue.wait_for_handlers(10.0) == 0
    successor = await _peer_reads(box, "b", "c")
    assert reader.batches == [["a"]]
    assert (successor.headrooms("b"), successor.headrooms("c")) == ([23], [23])


@CASES.case(67, 84)
async def a_detach_between_partitions_stops_the_rest(bench: Bench) -> None:
    """The other partitions are requeued at once. The running handler's outcome applies."""
    reader = Reader()
    box = await _three_partitions(bench, reader)
    assert await box.queue.detach(*box.pair) is True
    peer = await box.peer()
    successor = await peer.subscribe()
    await successor.until("b", "c")
    assert reader.ended == 0
    reader.release("a")
    await peer.emptied()
    assert (reader.batches, successor.names) == ([["a"]], ["b", "c"])
    assert (successor.headrooms("b"), successor.headrooms("c")) == ([23], [23])


@CASES.case(84, 85)
async def a_publish_in_the_middle_does_not_move_the_splice(bench: Bench) -> None:
    """Requeued messages precede those published meanwhile, whatever their timestamps."""
    reader = Reader({"a": [Defer("not mine", retry_after_s=3600.0)]})
    box = await _three_partitions(bench, reader)
    await box.send("d", key="d", at=0.0)
    reader.release("a")
    successor = await _peer_reads(box, "a", "b", "c", "d")
    assert successor.headrooms("d") == [24]


@CASES.case(11, 84)
async def stop_hands_back_what_it_cuts(bench: Bench) -> None:
    """A running handler is cancelled, and a peer gets all messages at once and in order."""
    reader = Reader()
    box = await _three_partitions(bench, reader)
    await box.queue.stop()
    successor = await _peer_reads(box, "a", "b", "c")
    assert reader.ended == 1
    assert box.queue.in_flight_count == 0
    assert [successor.headrooms(name) for name in "abc"] == [[23], [23], [23]]

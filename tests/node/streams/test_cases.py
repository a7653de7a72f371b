"""A handler's draft, read on the seat's owner and on another node, on either broker."""

import asyncio

import pytest

from crewlet import Abandon, Nak, Piece, Suspend, TaskStatus
from crewlet.common import redaction
from crewlet.errors import NodeRefused
from crewlet.node.tasks import draft_readers
from crewlet.turns.drafts.texts import MAX_DRAFT_CHARS, MAX_PIECE_CHARS
from tests.node.streams.reader import Reader, drafts, shown
from tests.node.tasks import fleet as tasks
from tests.node.tasks.fleet import BROKERS


class Fleet(tasks.Fleet):
    """The handler does what the test puts into `orders`: it writes a text, or returns."""

    def __init__(self, *args, **more):
        super().__init__(*args, **more)
        self.orders = asyncio.Queue()

    def order(self, *orders):
        for one in orders:
            self.orders.put_nowait(one)

    async def _turn(self, turn):
        self.turns.append(turn)
        self.starts.update(turn.task_ids)
        ends = [asyncio.ensure_future(one) for one in (self.go.wait(), turn.stopping())]
        try:
            while True:
                order = asyncio.ensure_future(self.orders.get())
                await asyncio.wait([order, *ends], return_when=asyncio.FIRST_COMPLETED)
                if order.cancel():
                    turn.checkpoint()
                    return "left"
                if not isinstance(order.result(), str):
                    return order.result()[0]
                turn.write(order.result())
        finally:
            for wait in (order, *ends):
                wait.cancel()


def returns(value):
    return [value]


@pytest.fixture
def play(monkeypatch, tmp_path):
    monkeypatch.setattr(tasks, "Fleet", Fleet)
    return lambda test, broker="memory": tasks.play(test, broker, tmp_path)


@pytest.fixture(params=["near", "far"])
def where(request):
    return request.param


async def begun(fleet, where, id="a", **options):
    node = getattr(fleet, where)
    await node.send("dev", "work", id=id, **options)
    return node, Reader(node.stream("dev", id))


@BROKERS
@pytest.mark.certifies(2850)
def test_the_words_come_as_they_are_written_and_the_end_has_the_answer(play, where, broker):
    async def test(fleet):
        node, reader = await begun(fleet, where)
        for text, whole in [("One ", "One "), ("two 🙂\r\n", "One two 🙂\r\n")]:
            fleet.order(text)
            await reader.shows(whole)
        fleet.order(returns("Three."))
        status = TaskStatus(handle="dev", id="a", state="done", answer="Three.", outcome="ack")
        assert await reader.end() == Piece("end", "Three.", "", status)
        assert [piece.kind for piece in reader.pieces] == ["replace", "append", "end"]
        assert [piece async for piece in node.stream("dev", "a")] == reader.pieces[-1:]

    play(test, broker)


@BROKERS
@pytest.mark.certifies(2851)
def test_a_valid_cursor_gets_the_rest_and_any_other_the_whole(play, where, broker):
    async def test(fleet):
        node, reader = await begun(fleet, where)
        fleet.order("One ")
        cursor = (await reader.shows("One ")).cursor
        fleet.order("two ")
        await reader.shows("One two ")
        epoch = cursor.partition(".")[0]
        others = [
            "",
            "x",
            f"{epoch}.9",
            f"{epoch}.-1",
            f"{epoch}.",
            f"{'0' * 16}.4",
            "\ud800" * 999,
        ]
        for after in (cursor, *others):
            piece = await anext(aiter(node.stream("dev", "a", after=after)))
            expected = ("append", "two ") if after == cursor else ("replace", "One two ")
            assert (piece.kind, piece.text) == expected

    play(test, broker)


@BROKERS
@pytest.mark.certifies(2851)
def test_the_first_word_of_a_retry_replaces_the_draft(play, where, broker):
    async def test(fleet):
        _, reader = await begun(fleet, where)
        fleet.order("First try.")
        await reader.shows("First try.")
        fleet.order(returns(Nak("it broke")))
        await fleet.tried("a", 2)
        fleet.order("Again.")
        await reader.shows("Again.")
        fleet.turns[0].write("Too late.")
        fleet.turns[1].write("", replace=True)
        await reader.shows("")
        fleet.order(returns("Done."))
        assert (await reader.end()).text == "Done."
        assert shown(reader.pieces) == ["First try.", "Again.", ""]

    play(test, broker)


@pytest.mark.certifies(2851)
def test_a_reader_follows_the_seat_to_its_next_owner(play):
    async def test(fleet):
        owner = fleet.near
        _, reader = await begun(fleet, "far")
        fleet.order("On the first node.")
        await reader.shows("On the first node.")
        await owner.drain(0)
        await fleet.tried("a", 2)
        fleet.order("On the second.")
        await reader.shows("On the second.")
        fleet.order(returns("Done."))
        assert (await reader.end()).text == "Done."

    play(test)


def test_a_resumed_turn_writes_to_its_task(play, where):
    async def test(fleet):
        _, reader = await begun(fleet, where)
        fleet.order(returns(Suspend("run-1")))
        await fleet.reaches("a", "running", "waits for the run run-1")
        await fleet.verb("run.complete", handle="dev", run_id="run-1")
        fleet.order("Resumed.")
        await reader.shows("Resumed.")

    play(test)


@BROKERS
@pytest.mark.parametrize("how", ["cancel", Abandon("no"), Nak("no", retry=False)], ids=repr)
@pytest.mark.certifies(2850)
def test_a_task_that_fails_ends_so_and_keeps_no_draft(play, where, broker, how):
    async def test(fleet):
        node, reader = await begun(fleet, where)
        fleet.order("Draft.")
        await reader.shows("Draft.")
        began = node.clock.monotonic()
        await node.cancel("dev", "a") if how == "cancel" else fleet.order(returns(how))
        end = await reader.end()
        assert (end.text, end.status.state) == ("", "failed")
        assert not fleet.is_virtual or node.clock.monotonic() - began < 2
        assert [piece.kind async for piece in node.stream("dev", "a")] == ["end"]

    play(test, broker)


@BROKERS
@pytest.mark.certifies(2853)
def test_a_secret_that_is_split_does_not_show(play, where, broker, monkeypatch):
    monkeypatch.setattr(redaction, "_registered", {"sk-0123456789"})

    async def test(fleet):
        _, reader = await begun(fleet, where)
        fleet.order("Use sk-0123")
        await reader.shows("Use ")
        fleet.order("456789 now.")
        await reader.shows("Use *** now.")

    play(test, broker)


@pytest.mark.certifies(2852)
def test_a_stalled_reader_delays_no_turn_and_gets_larger_pieces(play, where):
    async def test(fleet):
        node = getattr(fleet, where)
        await node.send("dev", "work", id="a")
        stalled = node.stream("dev", "a")
        fleet.order("0 ")
        pieces = [await anext(stalled)]
        for _ in range(100):
            fleet.order("1 ")
            await asyncio.sleep(1)
        while shown(pieces)[-1] != "0 " + "1 " * 100:
            pieces.append(await anext(stalled))
        assert len(pieces) <= 3
        fleet.order(returns("Done."))
        await fleet.reaches("a", "done")
        assert [piece.text async for piece in stalled] == ["Done."]

    play(test)


@pytest.mark.certifies(2852)
def test_writing_and_reading_store_nothing(play):
    async def test(fleet):
        _, reader = await begun(fleet, "far")
        fleet.order("0")
        await reader.shows("0")
        stored = []
        for node in (fleet.near, fleet.far):
            node.queue.add_listener(lambda topic, event: stored.append(event))
        for count in range(2, 50):
            fleet.order("0")
            await reader.shows("0" * count)
        assert stored == []

    play(test)


@BROKERS
@pytest.mark.certifies(2856)
def test_a_draft_stops_growing_at_its_limit(play, where, broker):
    async def test(fleet):
        _, reader = await begun(fleet, where)
        fleet.order("\x01" * (MAX_DRAFT_CHARS - 1), "..", "..")
        await reader.shows("\x01" * (MAX_DRAFT_CHARS - 1) + ".")
        assert max(len(piece.text) for piece in reader.pieces) == MAX_PIECE_CHARS
        fleet.turns[0].write("New.", replace=True)
        await reader.shows("New.")

    play(test, broker)


@BROKERS
@pytest.mark.certifies(2856)
def test_a_reader_too_many_is_refused_and_a_cancel_still_works(play, where, broker):
    async def test(fleet):
        node, first = await begun(fleet, where)
        readers = [Reader(node.stream("dev", "a")) for _ in range(draft_readers.MAX_READERS - 1)]
        fleet.order("Draft.")
        for reader in (first, *readers):
            await reader.shows("Draft.")
        with pytest.raises(NodeRefused, match="has 256 readers"):
            await anext(node.stream("dev", "a"))
        await first.leave()
        readers.append(Reader(node.stream("dev", "a")))
        await readers[-1].shows("Draft.")
        await node.cancel("dev", "a")
        assert {(await reader.end()).status.outcome for reader in readers} == {"stopped"}

    play(test, broker)


@pytest.mark.certifies(2855)
def test_reading_sends_no_task_and_wrong_arguments_are_refused(play, where):
    async def test(fleet):
        node = getattr(fleet, where)
        (end,) = [piece async for piece in node.stream("dev", "never")]
        assert (end.kind, end.status.state) == ("end", "unknown")
        for args, error in [
            (("nobody", "a"), "not a seat"),
            (("boss", "a"), "a human seat"),
            (("dev", ""), "a task's id"),
            (("dev", None), "a task's id"),
            (("dev", "a", 7), "`after` is the `cursor`"),
        ]:
            with pytest.raises(NodeRefused, match=error):
                await anext(node.stream(*args))
        with pytest.raises(ValueError, match="timeout_s"):
            await anext(node.stream("dev", "a", timeout_s=0))
        await asyncio.sleep(60)
        assert (fleet.turns, (await node.status("dev", "never")).state) == ([], "unknown")

    play(test)


def test_a_delayed_task_is_awaited_and_a_time_limit_holds(play, where):
    async def test(fleet):
        node, reader = await begun(fleet, where, delay_s=45)
        began = node.clock.monotonic()
        with pytest.raises(TimeoutError, match="did not end within 12 s"):
            await anext(node.stream("dev", "a", timeout_s=12))
        assert node.clock.monotonic() - began == pytest.approx(12, abs=0.5)
        fleet.order("Due.")
        await reader.shows("Due.")
        assert drafts(reader.pieces) == ["Due."]

    play(test)


async def delays_of_words(fleet, reader):
    """In virtual seconds. The pauses let each word meet another phase of the questions."""
    delays = []
    for count in range(1, 11):
        await asyncio.sleep(0.013 * count)
        began = fleet.far.clock.monotonic()
        fleet.order("word ")
        await reader.shows("word " * count)
        delays.append(fleet.far.clock.monotonic() - began)
    return delays


@pytest.mark.certifies(2904)
def test_a_word_reaches_another_node_without_waiting_for_its_next_question(play):
    async def test(fleet):
        _, reader = await begun(fleet, "far")
        await fleet.tried("a")
        assert max(await delays_of_words(fleet, reader)) < 0.001

    play(test)


@pytest.mark.certifies(2904)
@pytest.mark.parametrize("places", [0, 1])
def test_a_node_asks_at_a_bounded_rate_also_if_the_owner_lets_no_question_wait(
    play, monkeypatch, places
):
    asked = []
    answer = draft_readers.DraftReaders._serve_poll

    async def counted(self, body):
        asked.append(body)
        assert len(asked) < 1000
        return await answer(self, body)

    monkeypatch.setattr(draft_readers, "MAX_WAITING", places)
    monkeypatch.setattr(draft_readers.DraftReaders, "_serve_poll", counted)

    async def test(fleet):
        _, reader = await begun(fleet, "far")
        await fleet.tried("a")
        longest = max(await delays_of_words(fleet, reader))
        assert longest < 0.001 if places else 0.001 < longest < 0.051
        asked.clear()
        await asyncio.sleep(1)
        assert len(asked) == pytest.approx(1 / draft_readers.ASK_EVERY_S, abs=1)

    play(test)


def test_a_reader_is_told_if_its_node_stops(play):
    async def test(fleet):
        node, reader = await begun(fleet, "far")
        fleet.order("Draft.")
        await reader.shows("Draft.")
        await node.stop()
        with pytest.raises(NodeRefused, match="the node stopped"):
            await asyncio.wait_for(reader.end(), 5)

    play(test)


@pytest.mark.real
def test_threads_write_and_another_event_loop_reads(play, where):
    async def test(fleet):
        node, reader = await begun(fleet, where)
        await fleet.tried("a")
        turn = fleet.turns[0]

        def write(digit):
            for _ in range(2000):
                turn.write(digit)

        async def read_elsewhere():
            other = Reader(node.stream("dev", "a"))
            await other.shows("Whole.")
            await other.leave()

        elsewhere = asyncio.create_task(asyncio.to_thread(asyncio.run, read_elsewhere()))
        await asyncio.gather(*(asyncio.to_thread(write, digit) for digit in "123"))

        async def has_all():
            return sorted("".join(drafts(reader.pieces))) == sorted("123" * 2000)

        await fleet.until(has_all)
        await asyncio.to_thread(turn.write, "Whole.", replace=True)
        await elsewhere
        with pytest.raises(TypeError, match="takes a str, not NoneType"):
            turn.write(None)

    play(test, "jetstream")

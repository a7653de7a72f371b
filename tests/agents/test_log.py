"""The conversation log: reruns, folding, expiry, large rows and a node that lost its seat."""

import asyncio
import gc
import json

import pytest

from actors.fleet.lease import Fenced
from crewlet.agents.conversation import log_store
from crewlet.agents.conversation.memory.log_state import KEPT_TURNS
from crewlet.broker.coordination.archive import OPEN_TURNS, TRANSCRIPTS
from crewlet.broker.coordination.store import CONVERSATIONS
from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.wire.dial import Address
from crewlet.errors import StoreUnavailable
from tests.agents.sessions import Seat, call, calling, on_seat
from tests.end_to_end.commands import nats_server

pytestmark = pytest.mark.certifies(310)

DAY_S = 24 * 3600


def said(text):
    return {"role": "assistant", "content": text}


async def stored(seat):
    buckets = (CONVERSATIONS, OPEN_TURNS, TRANSCRIPTS)
    return [entry for bucket in buckets for entry in await seat.store.list(bucket)]


def shown(session):
    return json.dumps(session.log.messages)


@on_seat
async def test_a_rerun_with_more_messages_adds_only_those_after_the_open_result(seat):
    made = call("read", "c1")
    await (await seat.open("a")).log.append(calling(made))
    again = await seat.open("a", "b")
    assert again.log.open_calls() == (made,) and again.log.rounds == 1
    await again.call(made)
    await again.log.append({"role": "tool", "tool_call_id": "c1", "content": "twice"})
    for session in (again, await seat.open("b", "a")):
        assert [m["role"] for m in session.log.messages] == ["user", "assistant", "tool", "user"]
        assert shown(session).count("text of a") == shown(session).count("text of b") == 1


@on_seat
async def test_an_ended_turn_keeps_its_answer_and_is_not_presented_again(seat):
    first = await seat.open("a")
    await first.call(call("comment", text="x"))
    await first.log.end("done")
    assert (await seat.open("a")).log.answer == "done"
    more = await seat.open("a", "b")
    assert more.log.answer is None and "text of a" not in more.log.messages[-1]["content"]
    await more.call(call("comment", text="x"))
    assert len(seat.board.effects) == 1


@on_seat
async def test_earlier_turns_are_folded_and_the_last_is_kept_whole(seat):
    for number in range(KEPT_TURNS + 2):
        session = await seat.open(f"e{number}.")
        made = call("comment", "c1", text=f"note {number}.")
        await session.log.append(calling(made))
        await session.call(made)
        await session.log.append(said(f"answer {number}."))
        await session.log.set_note("program", f"s{number}")
        await session.log.end(f"answer {number}.")
        await asyncio.sleep(2 * 3600)
    log = (await seat.open("last")).log
    *whole, current = log.messages[-5:]
    assert [message["role"] for message in whole] == ["user", "assistant", "tool", "assistant"]
    assert whole[-1] == said("answer 21.") and "last" in current["content"]
    assert log.messages[log.turn_index :] == [current]
    older = "\n".join(message["content"] for message in log.messages[:-5])
    for text in ("text of e0.", 'comment {"text": "note 2."}', "answer 20."):
        assert older.count(text) == 1
    assert "effect" not in older and "answer 21." not in older
    assert "answer 21." in log.summary() and log.note("program") == "s21"
    assert len((await seat.open("last", conversation="c2")).log.messages) == 1


@on_seat
async def test_the_open_calls_of_a_stopped_turn_are_dropped(seat):
    stopped = await seat.open("a")
    await stopped.log.append(calling(call("comment", "c1")))
    await stopped.log.end(None)
    later = await seat.open("b")
    assert later.log.open_calls() == () and "did not finish" in shown(later)


@on_seat
async def test_a_replaced_prefix_is_what_a_rerun_reads(seat):
    log = (await seat.open("a")).log
    await log.append(said("one"))
    await log.append(said("two"))
    await log.replace(2, [{"role": "user", "content": "summary"}])
    assert [m["content"] for m in (await seat.open("a")).log.messages] == ["summary", "two"]


@on_seat
async def test_a_log_lasts_30_days_from_the_end_of_its_latest_turn(seat):
    await (await seat.open("a")).log.end("first")
    await asyncio.sleep(29 * DAY_S)
    await seat.die_in(await seat.open("b"), call("comment"))
    await asyncio.sleep(29 * DAY_S)
    again = await seat.open("b")
    assert (await again.call(call("comment"))).unknown and "first" in shown(again)
    await again.log.end("second")
    await asyncio.sleep(31 * DAY_S)
    assert len((await seat.open("c")).log.messages) == 1
    last = await seat.open("c", "d")
    assert len(last.log.messages) == 2
    await last.log.end("third")
    await asyncio.sleep(31 * DAY_S)
    assert not await stored(seat)


@on_seat
async def test_a_large_row_is_stored_in_parts_and_any_text_is_accepted(seat):
    log, text = (await seat.open("a")).log, "é" * 5_000_000
    await log.append(said(text))
    await log.append(said("half \ud83d"))
    assert (await seat.open("a")).log.messages[1:] == [said(text), said("half ?")]
    sizes = [len(entry.value) for entry in await stored(seat)]
    assert max(sizes) <= log_store.PART_BYTES


@on_seat
async def test_a_node_that_lost_its_seat_begins_no_call_and_changes_no_row(seat):
    stale = [await seat.open("a") for _ in range(4)]
    old_fence = seat.fence
    await seat.take_over()
    before = await stored(seat)
    acts = (
        stale[0].call(call("comment")),
        stale[1].log.append(said("late")),
        stale[2].log.end("late"),
        stale[3].log.replace(1, []),
    )
    seat.fence = old_fence
    for act in (*acts, seat.open("b"), seat.open("b", conversation="new")):
        with pytest.raises(Fenced):
            await act
    assert await stored(seat) == before and not seat.board.effects


@on_seat
async def test_a_row_whose_write_was_not_confirmed_is_stored_once(seat):
    session, record = await seat.open("a"), seat.store.record

    async def unanswered(*args):
        seat.store.record = record
        await record(*args)
        raise StoreUnavailable("no answer")

    seat.store.record = unanswered
    assert not (await session.call(call("comment"))).failed
    assert len((await seat.open("a")).log.state.writes) == len(seat.board.effects) == 1


@on_seat
async def test_a_cancelled_write_does_not_break_the_log(seat):
    log = (await seat.open("a")).log
    write = asyncio.ensure_future(log.append(said("one")))
    await asyncio.sleep(0)
    write.cancel()
    await log.append(said("two"))
    assert (await seat.open("a")).log.messages == log.messages and len(log.messages) == 3


@on_seat
async def test_a_write_that_is_fenced_after_its_turn_was_cancelled_logs_no_traceback(seat):
    log, logged = (await seat.open("a")).log, []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: logged.append(context))
    await seat.take_over()
    async with log._lock:
        write = asyncio.ensure_future(log.append(said("one")))
        await asyncio.sleep(1)
        write.cancel()
        await asyncio.sleep(1)
    await asyncio.sleep(1)
    assert isinstance(log.failure, Fenced)
    del log, write
    gc.collect()
    assert logged == []


@pytest.mark.long
def test_a_real_broker_stores_a_row_above_its_limit_and_refuses_an_old_fence(tmp_path):
    async def main(url):
        broker = JetStreamBroker(Address((url,), name="n1"))
        await broker.start()
        try:
            seat, large = Seat(broker.store), said("x" * 12_000_000)
            stale = await seat.open("a")
            await stale.log.append(large)
            await seat.take_over()
            with pytest.raises(Fenced):
                await stale.call(call("comment"))
            assert (await seat.open("a")).log.messages[1:] == [large] and not seat.board.effects
        finally:
            await broker.stop()

    with nats_server(tmp_path) as url:
        asyncio.run(main(url))

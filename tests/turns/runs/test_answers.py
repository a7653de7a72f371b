"""The pipeline stage that offers a message to a run that waits for an answer."""

from datetime import timedelta
from unittest.mock import AsyncMock

import pytest
from runs_bench import Bench, message, on_benches, work_of

from actors.delivery import Ack, Defer, PartialOutcome
from crewlet.turns.runs.state_machine import RunState
from crewlet.turns.stages import (
    ANSWER_NOT_RECORDED,
    RESERVED_DELIVERIES,
    CheckHolds,
    OfferRunAnswers,
)

ONE = timedelta(seconds=1)


async def asking(bench: Bench) -> None:
    await bench.open()
    await bench.runs.asks("dev", "r1", "Which branch?")
    await bench.handle_control()
    assert (await bench.row()).state is RunState.ASKING and not bench.held


@pytest.mark.certifies(141)
def test_the_first_message_after_the_question_is_the_answer() -> None:
    async def play(bench: Bench) -> None:
        await asking(bench)
        now = bench.clock.now()
        work = work_of(
            message("before", now - ONE),
            message("m1", now + ONE),
            message("m2", now + 2 * ONE),
        )
        outcome = await OfferRunAnswers(bench.runs)(work)
        assert isinstance(outcome, Defer) and bench.held
        assert [one.id for one in work.messages] == ["before", "m2"]
        assert work.outcome(outcome) == PartialOutcome(("m1",), outcome)
        run = await bench.row()
        assert run.outbox is not None and run.outbox.event_id == "m1"

    on_benches(play)


@pytest.mark.certifies(141)
def test_other_conversations_and_the_ends_of_runs_are_no_answers() -> None:
    async def play(bench: Bench) -> None:
        await asking(bench)
        at = bench.clock.now() + ONE
        await bench.open("r2", turn="t2")
        await bench.runs.completed("dev", "r2", "done")
        await bench.handle_control()
        (end,) = await bench.inbox()
        for event in (message("m1", at, key="chat:C2"), end):
            work = work_of(event)
            assert await OfferRunAnswers(bench.runs)(work) is None and len(work.messages) == 1
        assert (await bench.row()).state is RunState.ASKING

    on_benches(play)


@pytest.mark.certifies(144)
def test_a_redelivered_answer_is_not_a_second_answer() -> None:
    async def play(bench: Bench, other: Bench) -> None:
        await asking(bench)
        await other.runs.recover("dev")
        answer = message("m1", bench.clock.now() + ONE)
        assert await OfferRunAnswers(bench.runs)(work_of(answer)) is None
        again = work_of(answer, count=2)
        assert await OfferRunAnswers(other.runs)(again) is None
        assert again.messages == () and other.held, "its cache was stale"

    on_benches(play, "n1", "n2")


@pytest.mark.certifies(142)
def test_an_answer_that_cannot_be_recorded_keeps_its_place() -> None:
    async def play(bench: Bench) -> None:
        await asking(bench)
        answer = message("m1", bench.clock.now() + ONE)
        bench.broker.shelves.down = True
        outcome = await OfferRunAnswers(bench.runs)(work_of(answer))
        assert outcome == Defer(ANSWER_NOT_RECORDED, retry_after_s=1.0)
        bench.broker.shelves.down = False
        assert await OfferRunAnswers(bench.runs)(work_of(answer, count=2)) is None
        assert (await bench.row()).state is RunState.RESUMING

    on_benches(play)


@pytest.mark.certifies(142)
def test_an_answer_with_five_deliveries_left_becomes_a_turn() -> None:
    async def play(bench: Bench) -> None:
        await asking(bench)
        answer = message("m1", bench.clock.now() + ONE)
        bench.broker.shelves.down = True
        last_offer = 25 - RESERVED_DELIVERIES - 1
        assert isinstance(
            await OfferRunAnswers(bench.runs)(work_of(answer, count=last_offer)), Defer
        )
        work = work_of(answer, count=last_offer + 1)
        assert await OfferRunAnswers(bench.runs)(work) is None and len(work.messages) == 1

    on_benches(play)


@pytest.mark.certifies(143, 144)
def test_a_run_cannot_take_an_answer_that_a_turn_has_handled() -> None:
    """The answer was stored with an unknown result, and then also became a turn."""

    async def play(bench: Bench) -> None:
        await asking(bench)
        answer = message("m1", bench.clock.now() + ONE)
        await OfferRunAnswers(bench.runs)(work_of(answer))
        await bench.ledger.record("dev", ["m1"], turn_id="t9", node="n1", at=bench.clock.now())
        with pytest.raises(Exception, match="waits for an answer"):
            await bench.runs.take("dev", "r1")
        assert (await bench.row()).state is RunState.ASKING and not bench.held

    on_benches(play)


@pytest.mark.certifies(139)
def test_a_delivery_that_races_the_hold_sets_it_again_and_is_deferred() -> None:
    async def play(bench: Bench) -> None:
        await bench.open()
        bench.holds.clear()
        step = CheckHolds(bench, bench.runs.holding)
        work = work_of(message("m1", bench.clock.now()))
        bench.broker.shelves.down = True  # the check needs no store read
        outcome = await step(work)
        assert isinstance(outcome, Defer) and bench.held
        bench.broker.shelves.down = False
        await bench.runs.completed("dev", "r1")
        await bench.handle_control()
        assert await step(work) is None and work.outcome(Ack()) == Ack()

    on_benches(play)


def test_a_runs_question_is_recorded(monkeypatch) -> None:
    async def play(bench: Bench) -> None:
        monkeypatch.setattr(bench.runs._control._queue, "record", record := AsyncMock())
        await asking(bench)
        asked = [one.args[0].value("question", str, "") for one in record.await_args_list]
        assert asked.count("Which branch?") == 1

    on_benches(play)

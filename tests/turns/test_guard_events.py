"""Ledger rows and events for messages that a turn was shown and for abandoned turns."""

from typing import Any

import pytest

from actors.delivery import Ack, Defer, Nak, Outcome, PartialOutcome
from actors.ports import Unavailable
from crewlet.errors import PublishUnknown, StoreUnavailable
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import TurnGuardBreach
from crewlet.turn import Abandon, Answered, Turn
from crewlet.turns import runner as turn_run
from crewlet.turns.contract.outcomes import timed_out
from crewlet.turns.stages import ALREADY_WORKED, ANSWERED_IN_THREAD
from tests.inbound.inbound_bench import START, Bench, event, on_a_bench
from tests.turns.test_dispatch import Pipeline, returns, with_pipeline


def chat(id: str, message: str, *, key: str = "slack:C9:1718.001") -> Event:
    """A chat message event. `message` is its identity at the source."""
    notification = {"source": "slack", "event_type": "message", "body": id, "occurrence": message}
    return Event.new(
        types.EXTERNAL_NOTIFICATION,
        id=id,
        at=START,
        trace=Trace.root(),
        payload={"partition_key": key, "conversation_identity": key},
        body={"notification": notification},
    )


# -- messages that a turn was shown ---------------------------------------------------


@pytest.mark.certifies(92)
def test_a_message_answered_by_a_later_turn_is_skipped_with_an_event() -> None:
    async def play(pipeline: Pipeline) -> None:
        pipeline._handle = returns(Nak("no"))
        failed = chat("A", "slack:C9:1718.002")
        await pipeline.run(failed)
        pipeline._handle = returns(Answered("both", ("slack:C9:1718.002",)))  # type: ignore[arg-type]
        assert await pipeline.run(chat("B", "slack:C9:1718.003")) == Ack("both")
        assert await pipeline.run(failed) == Ack()
        assert pipeline.ids == [["A"], ["B"]]
        (skip,) = await pipeline.skipped()
        assert (skip.trigger_id, skip.reason) == ("A", ANSWERED_IN_THREAD)
        assert skip.worked_by == pipeline.worked[1].turn_id

    with_pipeline(play)


@pytest.mark.certifies(93)
def test_a_message_that_no_turn_was_shown_still_runs() -> None:
    async def play(pipeline: Pipeline) -> None:
        pipeline._handle = returns(Nak("no"))
        await pipeline.run(chat("A", "slack:C9:1718.002"))
        pipeline._handle = returns(Answered("that one", ("slack:C9:1718.0",)))  # type: ignore[arg-type]
        await pipeline.run(chat("B", "slack:C9:1718.003"))
        await pipeline.run(chat("A", "slack:C9:1718.002"))
        await pipeline.run(chat("C", ""))
        assert pipeline.ids == [["A"], ["B"], ["A"], ["C"]]

    with_pipeline(play)


@pytest.mark.certifies(90, 92)
def test_only_the_answered_message_of_a_partition_is_skipped() -> None:
    async def play(pipeline: Pipeline) -> None:
        pipeline._handle = returns(Answered(None, ("slack:C9:1718.002",)))  # type: ignore[arg-type]
        await pipeline.run(chat("X", "slack:C9:1718.009"))
        outcome = await pipeline.run(chat("A", "slack:C9:1718.002"), chat("B", "slack:C9:1718.003"))
        assert outcome == PartialOutcome(("A",), Ack())
        assert pipeline.ids == [["X"], ["B"]]

    with_pipeline(play)


@pytest.mark.certifies(92)
@pytest.mark.parametrize("outcome", [Nak("no"), Defer("later")])
def test_an_unfinished_turn_marks_no_message_as_answered(outcome: Outcome) -> None:
    async def play(pipeline: Pipeline) -> None:
        await pipeline.run(chat("B", "slack:C9:1718.003"))
        await pipeline.run(chat("A", "slack:C9:1718.002"))
        assert pipeline.ids == [["B"], ["A"]]

    with_pipeline(play, handle=returns(outcome))


@pytest.mark.certifies(92)
def test_shown_messages_are_recorded_only_for_their_own_seat() -> None:
    async def play(pipeline: Pipeline) -> None:
        await pipeline.run(chat("B", "slack:C9:1718.003"))
        assert await pipeline.bench.ledger.worked("dev", ["message:slack:C9:1718.002"])
        assert await pipeline.bench.ledger.worked("ops", ["message:slack:C9:1718.002"]) == {}

    shown = Answered("both", ("slack:C9:1718.002",))
    with_pipeline(play, handle=returns(shown))  # type: ignore[arg-type]


# -- abandoned turns -------------------------------------------------------------------


async def breaches(bench: Bench) -> list[TurnGuardBreach]:
    found = await bench.recorded(types.TURN_GUARD_BREACH)
    return [one.read(TurnGuardBreach) for one in found]


@pytest.mark.certifies(94, 162)
def test_an_abandoned_turn_is_completed_and_records_guard_events() -> None:
    async def play(pipeline: Pipeline) -> None:
        assert await pipeline.run(event("A"), event("B")) == Ack()
        (turn,) = pipeline.worked
        (breach,) = await breaches(pipeline.bench)
        assert (breach.guard, breach.reason) == ("abandoned", "the model declined")
        assert (breach.turn_id, breach.triggers) == (turn.turn_id, ("A", "B"))
        skips = await pipeline.skipped()
        assert [(one.trigger_id, one.reason) for one in skips] == [
            ("A", "the model declined"),
            ("B", "the model declined"),
        ]
        (completed,) = await pipeline.completed()
        assert (completed.outcome, completed.failed) == ("abandon", True)
        await pipeline.run(event("A"))
        assert len(pipeline.worked) == 1

    with_pipeline(play, handle=returns(Abandon("the model declined")))  # type: ignore[arg-type]


@pytest.mark.certifies(94)
def test_an_error_in_the_runner_is_recorded_and_not_retried(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """An error in the runner, unlike one in the handler, which is a nak."""

    def breaks(*_: Any, **__: Any) -> Turn:
        raise ZeroDivisionError("in the runner")

    async def play(pipeline: Pipeline) -> None:
        monkeypatch.setattr(turn_run, "build_turn", breaks)
        assert await pipeline.run(event("A")) == Ack()
        monkeypatch.undo()
        (breach,) = await breaches(pipeline.bench)
        assert breach.guard == "panic" and "ZeroDivisionError: in the runner" in breach.reason
        (skip,) = await pipeline.skipped()
        assert (skip.trigger_id, skip.worked_by) == ("A", breach.turn_id)
        assert await pipeline.run(event("A")) == Ack()
        assert pipeline.worked == []
        assert [one.reason for one in await pipeline.skipped()][1:] in ([], [ALREADY_WORKED])

    with_pipeline(play)


@pytest.mark.certifies(91, 94)
@pytest.mark.parametrize(
    "outage",
    [
        StoreUnavailable("no answer"),
        PublishUnknown("m1", "crewlet.events.x", 10.0),
        Unavailable("no answer"),
        TimeoutError("the seat is silent"),
    ],
    ids=lambda error: type(error).__name__,
)
def test_a_peer_outage_is_not_a_panic(outage: Exception) -> None:
    async def main(bench: Bench) -> None:
        pipeline = Pipeline(bench)

        async def silent(*_: object, **__: object) -> Any:
            raise outage

        pipeline.pipeline._runner._settler.settle = silent  # type: ignore[method-assign]
        with pytest.raises(type(outage)):
            await pipeline.run(event("A"))
        assert await breaches(bench) == []
        assert await bench.ledger.worked("dev", ["A"]) == {}

    on_a_bench(main)


@pytest.mark.certifies(91, 94)
def test_a_turn_is_not_abandoned_without_its_ledger_row() -> None:
    async def play(pipeline: Pipeline) -> None:
        pipeline.bench.store_down(True)
        assert isinstance(await pipeline.run(event("A")), Defer)
        assert await breaches(pipeline.bench) == []

    with_pipeline(play, handle=returns(Abandon("no")))  # type: ignore[arg-type]


@pytest.mark.certifies(161)
def test_an_unscheduled_timeout_records_no_guard_breach() -> None:
    async def play(pipeline: Pipeline) -> None:
        assert await pipeline.run(event("A")) == Nak("timeout after 5 s")
        assert await breaches(pipeline.bench) == []

    with_pipeline(play, handle=returns(timed_out(5)))

"""The turn pipeline: which messages run, which are skipped, and which events are recorded."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from actors.delivery import Ack, Defer, Nak, Outcome
from crewlet import topics
from crewlet.company import Company, Seat
from crewlet.events import Event, types
from crewlet.events.bodies import AgentTurnCompleted, AgentTurnStarted, TurnTriggerSkipped
from crewlet.turn import Turn
from crewlet.turns.outages.provider_health import ProviderHealth
from crewlet.turns.pending import SeatHandler
from crewlet.turns.pipeline import TurnPipeline
from crewlet.turns.running import TurnRegistry
from crewlet.turns.runs.runs import Runs
from crewlet.turns.services import Services
from crewlet.turns.settling.completion import LEDGER_TRIES
from crewlet.turns.stages import ALREADY_WORKED
from tests.inbound.inbound_bench import Bench, event, on_a_bench, partition

SEAT = Seat(handle="dev", name="Developer", agent_id="a-1")
Handle = Callable[[Turn], Awaitable[Outcome]]


class Pipeline:
    """A seat's pipeline on a bench, with a handler that collects its turns."""

    def __init__(self, bench: Bench, handle: Handle | None = None, most: int = 4) -> None:
        self.bench = bench
        self.turns = TurnRegistry(most)
        self.worked: list[Turn] = []
        self._handle = handle
        self.held: list[tuple[str, str]] = []
        self.runs = Runs(bench.client.store, bench.queue, bench.ledger, self, bench.clock, "n1")
        self.pipeline = TurnPipeline(
            Services(
                company=lambda: Company(name="Acme"),
                node_id="n1",
                queue=bench.queue,
                ledger=bench.ledger,
                followers=bench.followers,
                turns=self.turns,
                clock=bench.clock,
                holds=self,
                outages=ProviderHealth(self, bench.queue, bench.clock),
                runs=self.runs,
            ),
        )

    async def hold(self, handle: str, name: str) -> bool:
        self.held.append((handle, name))
        return True

    async def lift(self, handle: str, name: str) -> bool:
        self.held.remove((handle, name))
        return True

    async def handler(self, turn: Turn) -> Outcome:
        self.worked.append(turn)
        return await self._handle(turn) if self._handle else Ack("done")

    async def run(self, *events: Event, count: int | None = 1) -> Outcome:
        return await self.deliver(partition(*events, count=count))

    async def deliver(self, messages) -> Outcome:
        return await self.pipeline.run(SeatHandler(SEAT, self.handler, 60.0), messages)

    @property
    def ids(self) -> list[list[str]]:
        return [[one.id for one in turn.events] for turn in self.worked]

    async def started(self) -> list[AgentTurnStarted]:
        found = await self.bench.recorded(types.AGENT_TURN_STARTED)
        return [one.read(AgentTurnStarted) for one in found]

    async def completed(self) -> list[AgentTurnCompleted]:
        found = await self.bench.recorded(types.AGENT_TURN_COMPLETED)
        return [one.read(AgentTurnCompleted) for one in found]

    async def skipped(self) -> list[TurnTriggerSkipped]:
        found = await self.bench.recorded(types.TURN_TRIGGER_SKIPPED)
        return [one.read(TurnTriggerSkipped) for one in found]


def with_pipeline(play: Callable[[Pipeline], Awaitable[None]], **options: Any) -> None:
    async def main(bench: Bench) -> None:
        await play(Pipeline(bench, **options))

    on_a_bench(main)


def returns(outcome: Outcome) -> Handle:
    async def handle(_: Turn) -> Outcome:
        return outcome

    return handle


def raises(error: BaseException) -> Handle:
    async def handle(_: Turn) -> Outcome:
        raise error

    return handle


# -- before the turn ------------------------------------------------------------------


@pytest.mark.certifies(88)
def test_the_same_event_twice_is_one_constituent() -> None:
    async def play(pipeline: Pipeline) -> None:
        assert await pipeline.run(event("A"), event("B"), event("A")) == Ack("done")
        assert pipeline.ids == [["A", "B"]]
        assert [one.triggers for one in await pipeline.started()] == [("A", "B")]

    with_pipeline(play)


@pytest.mark.certifies(86, 89)
def test_each_completed_trigger_is_skipped_with_an_event() -> None:
    async def play(pipeline: Pipeline) -> None:
        await pipeline.run(event("A"), event("B"))
        assert await pipeline.run(event("A"), event("B")) == Ack()
        assert len(pipeline.worked) == 1
        skips = await pipeline.skipped()
        assert [skip.trigger_id for skip in skips] == ["A", "B"]
        assert {skip.reason for skip in skips} == {ALREADY_WORKED}
        assert {skip.worked_by for skip in skips} == {pipeline.worked[0].turn_id}
        assert {skip.agent_role for skip in skips} == {"dev"}

    with_pipeline(play)


@pytest.mark.certifies(90)
def test_only_the_new_messages_of_a_partition_run() -> None:
    async def play(pipeline: Pipeline) -> None:
        await pipeline.run(event("A"), event("B"))
        await pipeline.run(event("A"), event("B"), event("C"))
        assert pipeline.ids == [["A", "B"], ["C"]]
        assert len(await pipeline.skipped()) == 2

    with_pipeline(play)


@pytest.mark.certifies(205)
def test_a_skip_is_found_in_the_triggers_own_trace() -> None:
    async def play(pipeline: Pipeline) -> None:
        trigger = event("A")
        await pipeline.run(trigger)
        await pipeline.run(trigger)
        (skip,) = await pipeline.bench.recorded(types.TURN_TRIGGER_SKIPPED)
        assert skip.trace.trace_id == trigger.trace.trace_id
        assert skip.trace.parent_span_id == trigger.trace.span_id

    with_pipeline(play)


@pytest.mark.certifies(91)
def test_a_ledger_that_cannot_be_read_lets_the_work_run() -> None:
    async def play(pipeline: Pipeline) -> None:
        await pipeline.run(event("A"))
        pipeline.bench.store_down(True)
        running = asyncio.ensure_future(pipeline.run(event("A")))
        await asyncio.sleep(5.0)
        pipeline.bench.store_down(False)
        assert await running == Ack("done")
        assert pipeline.ids == [["A"], ["A"]]

    with_pipeline(play)


# -- completion before ack -------------------------------------------------------------


@pytest.mark.certifies(91)
def test_a_turn_is_not_acked_without_its_ledger_row() -> None:
    async def play(pipeline: Pipeline) -> None:
        pipeline.bench.store_down(True)
        outcome = await pipeline.run(event("A"))
        assert isinstance(outcome, Defer)
        assert asyncio.get_running_loop().time() == pytest.approx(LEDGER_TRIES)
        (completed,) = await pipeline.completed()
        assert (completed.outcome, completed.answer, completed.failed) == ("defer", None, False)
        assert await pipeline.bench.mail(topics.reflect_of("dev")) == []

    async def main(bench: Bench) -> None:
        await bench.ensure("dev")
        await play(Pipeline(bench))

    on_a_bench(main)


def test_a_ledger_write_whose_reply_was_lost_still_completes_the_turn() -> None:
    async def play(pipeline: Pipeline) -> None:
        store = pipeline.bench.client.store
        create = store.create
        lost = []

        async def lose(bucket: Any, key: str, value: bytes) -> int:
            revision = await create(bucket, key, value)
            if not lost:
                lost.append(key)
                pipeline.bench.store_down(True)
                asyncio.get_running_loop().call_later(0.5, pipeline.bench.store_down, False)
                await store.get(bucket, key)
            return revision

        store.create = lose  # type: ignore[method-assign]
        assert await pipeline.run(event("A"), event("B")) == Ack("done")
        assert set(await pipeline.bench.ledger.worked("dev", ["A", "B"])) == {"A", "B"}
        assert lost

    with_pipeline(play)


@pytest.mark.parametrize("outcome", [Nak("no"), Defer("later", 9.0)])
def test_an_unfinished_turn_writes_no_ledger_row(outcome: Outcome) -> None:
    async def play(pipeline: Pipeline) -> None:
        assert await pipeline.run(event("A")) == outcome
        assert await pipeline.bench.ledger.worked("dev", ["A"]) == {}
        assert await pipeline.bench.followers.of("chat:C1", at=pipeline.bench.clock.now()) == ()
        await pipeline.run(event("A"))
        assert pipeline.ids == [["A"], ["A"]]

    with_pipeline(play, handle=returns(outcome))


def test_a_seat_follows_a_conversation_after_its_turn() -> None:
    async def play(pipeline: Pipeline) -> None:
        await pipeline.run(event("A", key="chat:C1"))
        await pipeline.run(event("B", key=""))
        assert await pipeline.bench.followers.of("chat:C1", at=pipeline.bench.clock.now()) == (
            "dev",
        )

    with_pipeline(play)


def test_unreadable_followers_do_not_fail_the_turn() -> None:
    async def play(pipeline: Pipeline) -> None:
        async def unreadable(*_: object, **__: object) -> None:
            from crewlet.errors import StoreUnavailable

            raise StoreUnavailable("the followers do not answer")

        pipeline.bench.followers.joined = unreadable  # type: ignore[method-assign]
        assert await pipeline.run(event("A")) == Ack("done")
        assert await pipeline.bench.ledger.worked("dev", ["A"])

    with_pipeline(play)


# -- events ----------------------------------------------------------------------------


@pytest.mark.certifies(162)
@pytest.mark.parametrize(
    ("handle", "expected"),
    [
        (returns(Ack("hello")), ("ack", "hello", "", False)),
        (returns(Ack()), ("ack", None, "", False)),
        (returns(Nak("no")), ("nak", None, "no", True)),
        (returns(Defer("busy")), ("defer", None, "busy", False)),
        (raises(RuntimeError("boom")), ("nak", None, "RuntimeError: boom", True)),
        (raises(OSError("\ud800")), ("nak", None, "OSError: ?", True)),
        (returns(Ack("\udcff!")), ("ack", "?!", "", False)),
        (returns(Nak("\ud800")), ("nak", None, "?", True)),
    ],
    ids=["ack", "no answer", "nak", "defer", "raises", "raises odd", "odd answer", "odd reason"],
)
def test_every_started_turn_gets_a_completion_event(
    handle: Handle, expected: tuple[str, str | None, str, bool]
) -> None:
    async def play(pipeline: Pipeline) -> None:
        await pipeline.run(event("A"), count=3)
        (started,), (completed,) = await pipeline.started(), await pipeline.completed()
        assert started.turn_id == completed.turn_id == pipeline.worked[0].turn_id
        assert started.triggers == completed.triggers == ("A",)
        assert (started.attempt, started.agent_id, started.agent_role) == (3, "a-1", "dev")
        assert started.conversation_key == completed.conversation_key == "chat:C1"
        assert expected == (completed.outcome, completed.answer, completed.reason, completed.failed)
        assert pipeline.turns.all_running() == []

    with_pipeline(play, handle=handle)


@pytest.mark.certifies(162)
def test_a_cancelled_turn_gets_a_completion_event() -> None:
    async def forever(_: Turn) -> Outcome:
        await asyncio.sleep(10**9)
        return Ack()

    async def play(pipeline: Pipeline) -> None:
        running = asyncio.ensure_future(pipeline.run(event("A")))
        await asyncio.sleep(7.0)
        assert pipeline.turns.running("dev") is not None
        running.cancel()
        with pytest.raises(asyncio.CancelledError):
            await running
        assert await pipeline.bench.queue.flush(1.0)
        (completed,) = await pipeline.completed()
        assert (completed.outcome, completed.duration_s) == ("defer", 7.0)
        assert pipeline.turns.all_running() == []
        assert await pipeline.bench.ledger.worked("dev", ["A"]) == {}

    with_pipeline(play, handle=forever)


@pytest.mark.certifies(162)
def test_cancelling_during_the_publish_keeps_the_completion_event() -> None:
    async def play(pipeline: Pipeline) -> None:
        async def finish(_: Turn) -> Outcome:
            pipeline.bench.broker.down = True
            return Nak("no")

        pipeline._handle = finish
        running = asyncio.ensure_future(pipeline.run(event("A")))
        await asyncio.sleep(1.0)
        running.cancel()
        with pytest.raises(asyncio.CancelledError):
            await running
        pipeline.bench.broker.down = False
        assert await pipeline.bench.queue.flush(5.0)
        assert [one.outcome for one in await pipeline.completed()] == ["nak"]

    with_pipeline(play)


@pytest.mark.certifies(202)
def test_the_span_of_a_turn_is_a_child_of_its_trigger() -> None:
    async def play(pipeline: Pipeline) -> None:
        first, second = event("A"), event("B")
        await pipeline.run(first, second)
        (started,) = await pipeline.bench.recorded(types.AGENT_TURN_STARTED)
        (completed,) = await pipeline.bench.recorded(types.AGENT_TURN_COMPLETED)
        assert started.trace.parent_span_id == first.trace.span_id
        assert started.trace.traceparent == pipeline.worked[0].traceparent
        assert completed.trace.parent_span_id == started.trace.span_id

    with_pipeline(play)


def test_a_failing_event_log_does_not_stop_the_turn() -> None:
    async def main(bench: Bench) -> None:
        class Silent(type(bench.queue)):  # type: ignore[misc]
            async def publish(self, *_: object, **__: object) -> None:
                from crewlet.errors import PublishUnknown

                raise PublishUnknown("m", "t", 1.0)

        bench.queue.__class__ = Silent
        assert await Pipeline(bench).run(event("A")) == Ack("done")

    on_a_bench(main)


@pytest.mark.certifies(18)
def test_a_finished_turn_goes_to_reflection_with_its_answer() -> None:
    async def main(bench: Bench) -> None:
        await bench.ensure("dev")
        pipeline = Pipeline(bench)
        await pipeline.run(event("A"))
        (reflected,) = await bench.mail(topics.reflect_of("dev"))
        assert reflected.type == types.TURN_COMPLETED
        assert reflected.value("turn", Turn, None) == pipeline.worked[0]  # type: ignore[arg-type]
        assert reflected.value("answer", str, "") == "done"

    on_a_bench(main)


# -- concurrency limit -----------------------------------------------------------------


@pytest.mark.certifies(95)
def test_turns_over_the_concurrency_limit_wait_in_the_process() -> None:
    async def slow(_: Turn) -> Outcome:
        await asyncio.sleep(10.0)
        return Ack("done")

    async def play(pipeline: Pipeline) -> None:
        running = [asyncio.ensure_future(pipeline.run(event(id))) for id in "ABC"]
        await asyncio.sleep(1.0)
        assert len(pipeline.worked) == len(pipeline.turns.all_running()) == 1
        assert await asyncio.gather(*running) == [Ack("done")] * 3
        assert asyncio.get_running_loop().time() == 30.0
        assert len(await pipeline.started()) == len(await pipeline.completed()) == 3

    with_pipeline(play, handle=slow, most=1)


@pytest.mark.certifies(95, 162)
def test_a_turn_cancelled_while_waiting_for_a_slot_never_starts() -> None:
    async def slow(_: Turn) -> Outcome:
        await asyncio.sleep(10.0)
        return Ack("done")

    async def play(pipeline: Pipeline) -> None:
        first, second = (asyncio.ensure_future(pipeline.run(event(id))) for id in "AB")
        await asyncio.sleep(1.0)
        second.cancel()
        await first
        assert len(await pipeline.started()) == len(await pipeline.completed()) == 1

    with_pipeline(play, handle=slow, most=1)

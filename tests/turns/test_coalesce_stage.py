"""The pipeline stage that merges a partition, or splits it if it cannot be merged."""

from typing import Any

import pytest
from msgspec import Raw, structs

from actors.delivery import Ack, Nak, PartialOutcome
from actors.ports import Unavailable
from crewlet import topics
from crewlet.broker.queue.decode import conversation_identity, partition_key
from crewlet.events import Event, types
from crewlet.events.bodies import NotificationsCoalesced
from crewlet.turn import Turn
from tests.inbound.inbound_bench import Bench, event, on_a_bench
from tests.turns.test_dispatch import Pipeline, returns, with_pipeline


def broken(id: str, **options: Any) -> Event:
    """An event whose sender is not text: it can be shown alone but not merged."""
    one = event(id, **options)
    return structs.replace(one, body={**one.body, "sender": Raw(b"{}")})


@pytest.mark.certifies(97, 102)
def test_a_handler_gets_the_digest_and_every_message_by_itself() -> None:
    async def play(pipeline: Pipeline) -> None:
        await pipeline.run(event("A", text="one"), event("B", text="two", minute=1))
        (turn,) = pipeline.worked
        assert turn.text == turn.digest
        assert "\n\n  one\n" in turn.digest and turn.digest.endswith("\n\ntwo")
        assert [(one.id, one.body) for one in turn.events] == [("A", "one"), ("B", "two")]

    with_pipeline(play)


@pytest.mark.certifies(98)
def test_a_handler_gets_the_text_of_a_single_event_unchanged() -> None:
    async def play(pipeline: Pipeline) -> None:
        await pipeline.run(event("A", text="one"))
        (turn,) = pipeline.worked
        assert (turn.digest, turn.text) == ("", "one")
        assert await pipeline.bench.recorded(types.NOTIFICATIONS_COALESCED) == []

    with_pipeline(play)


@pytest.mark.certifies(107, 159, 202)
def test_a_merge_is_published_and_names_its_partition() -> None:
    async def play(pipeline: Pipeline) -> None:
        first = event("A", key="slack:D1:17.1")
        await pipeline.run(first, event("B", key="slack:D1:17.1"))
        (record,) = await pipeline.bench.recorded(types.NOTIFICATIONS_COALESCED)
        assert record.read(NotificationsCoalesced) == NotificationsCoalesced(
            agent_id="a-1",
            agent_role="dev",
            partition_key="slack:D1:17.1",
            triggers=("A", "B"),
            count=2,
        )
        assert "conversation_key" not in record.body
        assert record.trace.trace_id == first.trace.trace_id

    with_pipeline(play)


@pytest.mark.certifies(89, 90, 107)
def test_a_completed_event_is_left_out_of_the_digest() -> None:
    async def play(pipeline: Pipeline) -> None:
        await pipeline.run(event("A"))
        await pipeline.run(event("A"), event("B"))
        assert [turn.digest for turn in pipeline.worked] == ["", ""]
        assert await pipeline.bench.recorded(types.NOTIFICATIONS_COALESCED) == []

    with_pipeline(play)


@pytest.mark.certifies(104, 202)
def test_a_turn_has_the_first_trace_and_the_greatest_depth() -> None:
    async def play(pipeline: Pipeline) -> None:
        first = event("A")
        deep = structs.replace(
            event("B"), delegation_depth=2, delegation_chain=("x", "y"), parent_turn_id="t-1"
        )
        await pipeline.run(first, deep, event("C"))
        (turn,) = pipeline.worked
        assert (turn.delegation_depth, turn.delegation_chain) == (2, ("x", "y"))
        assert turn.parent_turn_id == "t-1"
        assert turn.traceparent.split("-")[1] == first.trace.trace_id

    with_pipeline(play)


# -- splitting -------------------------------------------------------------------------


@pytest.mark.certifies(106)
@pytest.mark.parametrize("at", [0, 1, 2])
def test_an_unmergeable_partition_is_split_and_its_first_message_runs(at: int) -> None:
    events = [broken(id) if n == at else event(id) for n, id in enumerate("ABC")]

    async def play(pipeline: Pipeline) -> None:
        assert await pipeline.run(*events) == PartialOutcome(("B", "C"), Ack("done"))
        assert pipeline.ids == [["A"]]
        waiting = await pipeline.bench.mail(topics.inbox_of("dev"))
        assert [one.id for one in waiting] == ["B", "C"]
        assert [partition_key(one) for one in waiting] == ["event:B", "event:C"]
        assert {conversation_identity(one) for one in waiting} == {"chat:C1"}
        originals = [structs.replace(one, node="n1") for one in events[1:]]
        assert [structs.replace(one, payload={}) for one in waiting] == [
            structs.replace(one, payload={}) for one in originals
        ]
        assert await pipeline.bench.recorded(types.NOTIFICATIONS_COALESCED) == []

    async def main(bench: Bench) -> None:
        await bench.ensure("dev")
        await play(Pipeline(bench))

    on_a_bench(main)


@pytest.mark.certifies(106)
def test_the_rest_is_republished_before_the_first_message_runs() -> None:
    async def main(bench: Bench) -> None:
        await bench.ensure("dev")
        there: list[int] = []

        async def count_waiting(_: Turn) -> Ack:
            (state,) = await bench.client.list(topics.inbox("dev"))
            there.append(state.waiting)
            return Ack()

        await Pipeline(bench, count_waiting).run(event("A"), broken("B"))
        assert there == [1]

    on_a_bench(main)


@pytest.mark.certifies(106)
def test_no_turn_runs_if_the_rest_cannot_be_republished() -> None:
    async def main(bench: Bench) -> None:
        await bench.ensure("dev")
        pipeline, publish, stored = Pipeline(bench), bench.client.publish, []

        async def once(topic: str, body: bytes, *, message_id: str, within_s: float) -> Any:
            if topic == topics.inbox("dev") and stored:
                raise Unavailable("full")
            receipt = await publish(topic, body, message_id=message_id)
            stored.append(message_id)
            return receipt

        bench.client.publish = once  # type: ignore[method-assign]
        outcome = await pipeline.run(event("A"), broken("B"), event("C"))
        assert isinstance(outcome, Nak) and "merged nor split" in outcome.reason
        assert pipeline.worked == []
        bench.client.publish = publish  # type: ignore[method-assign]
        assert await pipeline.run(event("A"), broken("B"), event("C")) == PartialOutcome(
            ("B", "C"), Ack("done")
        )
        waiting = await bench.mail(topics.inbox_of("dev"))
        assert [one.id for one in waiting] == ["B", "C"], "each copy is stored once"

    on_a_bench(main)


@pytest.mark.certifies(106)
def test_a_nak_after_a_split_affects_only_the_first_message() -> None:
    async def main(bench: Bench) -> None:
        await bench.ensure("dev")
        pipeline = Pipeline(bench, returns(Nak("no")))
        assert await pipeline.run(event("A"), broken("B")) == PartialOutcome(("B",), Nak("no"))

    on_a_bench(main)


@pytest.mark.certifies(89, 106)
def test_an_original_is_skipped_once_its_copy_was_handled() -> None:
    async def main(bench: Bench) -> None:
        await bench.ensure("dev")
        pipeline = Pipeline(bench)
        await pipeline.run(event("A"), broken("B"))
        (copy,) = await bench.mail(topics.inbox_of("dev"))
        await pipeline.run(copy)
        assert await pipeline.run(event("A"), broken("B")) == Ack()
        assert pipeline.ids == [["A"], ["B"]]

    on_a_bench(main)

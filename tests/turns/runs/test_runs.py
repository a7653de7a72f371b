"""Runs across nodes: fenced turns, takeovers, ends and control messages."""

import asyncio
from datetime import timedelta

import pytest
from runs_bench import Bench, message, on_benches, work_of

from actors.delivery import Nak, Partition
from actors.fleet.lease import Fenced
from crewlet import topics
from crewlet.broker.coordination.store import RUNS
from crewlet.broker.queue.decode import read_alone
from crewlet.events import types
from crewlet.turns.runs.active import NoRun
from crewlet.turns.runs.runs import Runs
from crewlet.turns.runs.state_machine import IllegalInput, RunState
from crewlet.turns.stages import OfferRunAnswers

_ONE = timedelta(seconds=1)


class TestANodeThatLostItsSeat:
    @pytest.mark.certifies(137)
    def test_its_run_is_withdrawn_if_no_node_has_adopted_it(self) -> None:
        async def play(old: Bench) -> None:
            await old.runs.withdraw(await old.open())
            run = await old.row()
            assert run.told and not run.holds and old.runs.of("dev") == []

        on_benches(play)

    def test_its_run_stays_if_the_new_owner_has_adopted_it(self) -> None:
        async def play(old: Bench, new: Bench) -> None:
            opened = await old.open()
            await new.runs.recover("dev")
            await old.runs.withdraw(opened)
            assert (await new.row()).holds and new.runs.holds_of("dev") == ("run",)
            assert (await new.ledger.worked("dev", ["e1"]))["e1"].turn_id == "t1"

        on_benches(play, "n1", "n2")

    def test_it_cannot_overwrite_a_run_of_the_new_owner(self) -> None:
        async def play(old: Bench, new: Bench) -> None:
            await new.open(turn="t2", epoch=2)
            with pytest.raises(Fenced):
                await old.open(turn="t1", epoch=1)
            assert (await new.row()).origin.turn_id == "t2"

        on_benches(play, "n1", "n2")

    def test_withdrawing_restores_the_previous_row(self) -> None:
        async def play(old: Bench) -> None:
            await old.open()
            await old.runs.asks("dev", "r1", "Which branch?")
            await old.handle_control()
            opened = await old.open(turn="t2")
            assert (await old.row()).state is RunState.RUNNING
            await old.runs.withdraw(opened)
            assert (await old.row()).state is RunState.ASKING

        on_benches(play)

    def test_a_run_is_withdrawn_if_another_turn_handled_its_triggers(self) -> None:
        async def play(old: Bench, new: Bench) -> None:
            await old.open()
            await old.ledger.record("dev", ["e1"], turn_id="t2", node="n2", at=old.clock.now())
            await new.runs.recover("dev")
            assert new.runs.holds_of("dev") == () and (await new.row()).told
            assert await new.inbox() == []

        on_benches(play, "n1", "n2")

    def test_a_run_is_withdrawn_if_its_turn_completed_on_another_node(self) -> None:
        """A resumed turn keeps its id on any node."""

        async def play(old: Bench, new: Bench) -> None:
            await old.open()
            await new.ledger.record("dev", ["e1"], turn_id="t1", node="n2", at=old.clock.now())
            await new.runs.recover("dev")
            assert new.runs.holds_of("dev") == () and (await new.row()).told

        on_benches(play, "n1", "n2")

    def test_an_adopted_run_survives_further_takeovers(self) -> None:
        async def play(old: Bench, new: Bench) -> None:
            await old.open()
            for bench in (new, old, new):
                await bench.runs.recover("dev")
                assert bench.runs.holds_of("dev") == ("run",)

        on_benches(play, "n1", "n2")


class TestTheEnd:
    @pytest.mark.certifies(166)
    def test_two_nodes_that_finish_a_run_publish_one_end(self) -> None:
        async def play(first: Bench, second: Bench) -> None:
            await first.open()
            await second.runs.recover("dev")
            await first.runs.failed("dev", "r1", "the machine is gone")
            (delivery,) = await first.mail(topics.control_of("dev"))
            partition = Partition("k", (read_alone(delivery),))
            await asyncio.gather(first.runs.control(partition), second.runs.control(partition))
            assert len(await first.inbox()) == 1
            assert len({event.id for event in await first.recorded(types.RUN_FAILED)}) == 1
            assert not first.held and not second.held

        on_benches(play, "n1", "n2")

    def test_a_store_outage_costs_the_control_message_no_delivery(self) -> None:
        async def play(bench: Bench) -> None:
            await bench.open()
            await bench.runs.completed("dev", "r1", "all green")
            bench.broker.shelves.down = True
            working = asyncio.create_task(bench.handle_control())
            await asyncio.sleep(120)
            assert not working.done()
            bench.broker.shelves.down = False
            await working
            assert [event.value("text", str, "") for event in await bench.inbox()] == ["all green"]
            assert not bench.held

        on_benches(play)

    def test_a_finished_run_is_kept_for_a_day(self) -> None:
        async def play(bench: Bench) -> None:
            await bench.open()
            await bench.runs.completed("dev", "r1")
            await bench.handle_control()
            await asyncio.sleep(23 * 3600)
            await bench.open("r2", turn="t2")
            await bench.runs.completed("dev", "r2")
            await bench.handle_control()
            assert [run.run_id for run in await bench.runs.all("dev")] == ["r1", "r2"]
            await asyncio.sleep(23 * 3600)
            await bench.runs.recover("dev")
            assert [run.run_id for run in await bench.runs.all("dev")] == ["r2"]
            assert len(await bench.client.store.list(RUNS)) == 1

        on_benches(play)

    def test_a_finished_run_can_be_kept_longer(self) -> None:
        async def play(bench: Bench) -> None:
            parts = (bench.client.store, bench.queue, bench.ledger, bench, bench.clock, "n1")
            bench.runs = Runs(*parts, timedelta(hours=72))
            await bench.open()
            await bench.runs.completed("dev", "r1")
            await bench.handle_control()
            for hours, left in ((71, 1), (2, 0)):
                await asyncio.sleep(hours * 3600)
                await bench.runs.recover("dev")
                assert len(await bench.runs.all("dev")) == left

        on_benches(play)

    def test_end_all_fails_every_run_of_a_seat(self) -> None:
        async def play(bench: Bench) -> None:
            await bench.open()
            await bench.runs.asks("dev", "r1", "Which branch?")
            await bench.handle_control()
            await OfferRunAnswers(bench.runs)(work_of(message("m1", bench.clock.now() + _ONE)))
            await bench.open("r2", turn="t2")
            await bench.runs.end_all("dev", "its seat is no more")
            assert all(run.told for run in await bench.runs.all("dev"))
            assert len(await bench.inbox()) == 3, "the answer, and two ends"
            assert not bench.held

        on_benches(play)

    @pytest.mark.certifies(143)
    def test_end_all_works_after_the_inbox_was_deleted(self) -> None:
        async def play(bench: Bench) -> None:
            await bench.open()
            await bench.runs.asks("dev", "r1", "Which branch?")
            await bench.handle_control()
            await OfferRunAnswers(bench.runs)(work_of(message("m1", bench.clock.now() + _ONE)))
            await bench.client.delete(topics.inbox_of("dev"))
            await bench.runs.end_all("dev", "its seat is no more")
            assert all(run.told for run in await bench.runs.all("dev"))
            assert not bench.held

        on_benches(play)


class TestControl:
    def test_a_question_for_an_unknown_run_gets_a_nak(self) -> None:
        async def play(bench: Bench) -> None:
            await bench.runs.asks("dev", "r1", "Which?")
            (delivery,) = await bench.mail(topics.control_of("dev"))
            outcome = await bench.runs.control(Partition("k", (read_alone(delivery),)))
            assert isinstance(outcome, Nak) and "no run 'r1' of dev" in outcome.reason

        on_benches(play)

    def test_take_fails_without_a_run_or_a_reply(self) -> None:
        async def play(bench: Bench) -> None:
            with pytest.raises(NoRun):
                await bench.runs.take("dev", "r1")
            await bench.open()
            with pytest.raises(IllegalInput, match="there is no reply to take"):
                await bench.runs.take("dev", "r1")

        on_benches(play)

    @pytest.mark.certifies(144)
    def test_an_answer_is_in_the_ledger_before_it_is_marked_taken(self) -> None:
        async def play(bench: Bench) -> None:
            await bench.open()
            await bench.runs.asks("dev", "r1", "Which branch?")
            await bench.handle_control()
            await OfferRunAnswers(bench.runs)(work_of(message("m1", bench.clock.now() + _ONE)))
            assert await bench.ledger.worked("dev", ["m1"]) == {}
            seen: list[bool] = []
            update = bench.client.store.update

            async def watched(*args: object) -> int:
                seen.append("m1" in await bench.ledger.worked("dev", ["m1"]))
                return await update(*args)  # type: ignore[arg-type]

            bench.client.store.update = watched  # type: ignore[method-assign]
            await bench.runs.take("dev", "r1")
            assert seen == [True]

        on_benches(play)

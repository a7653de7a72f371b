"""An adapter runs and ends a turn by the tables in docs/guide/handlers.md."""

import asyncio
import json
from decimal import Decimal
from types import SimpleNamespace

import pytest

from crewlet.adapters.adapter import Adapter, refuse_options
from crewlet.adapters.endings import NoAnswer
from crewlet.adapters.run import Waits
from crewlet.agents.models.reply import SAFETY_STOP, Call, Failed, ModelError
from crewlet.errors import ConfigError, TaskFailed
from crewlet.turns.contract.turn import state_of
from tests.features.supervision.report.night import play
from tests.guards.virtual import now

CREATE = Call("c1", "work_create", '{"title": "Plums"}')
LIST = Call("c1", "work_list", "{}")
TOO_LONG = Failed(ModelError("too_long", "too many tokens"))
UNSAFE = ValueError(f"{SAFETY_STOP}: It went astray.")


class Framework(Adapter):
    """Each run takes the next step, and the last one repeats. `read` has each run's history."""

    name = "framework"

    def __init__(self, night, *steps):
        self.steps = list(steps)
        self.read = []
        self.outcomes = []
        self.node = night.first.node
        night.handler = self.handle

    async def handle(self, _, turn):
        self.outcomes.append("raised")
        outcome = await self(turn)
        self.outcomes[-1] = type(outcome).__name__
        self.guard = state_of(turn).guard
        return outcome

    async def drive(self, run):
        self.read.append(run.history())
        step = self.steps.pop(0) if len(self.steps) > 1 else self.steps[0]
        return await step(run) if callable(step) else step

    def ending_of(self, error):
        return None

    def ask(self, text="Go"):
        return self.node.request("code", text, conversation="kim", timeout_s=30)


def refused(error):
    async def step(run):
        await run.before_request("a", "m", [], 10)
        await run.meter.fail("a", error)
        raise error

    return step


def raises(error, after=None):
    async def step(run):
        if after:
            await run.answered("", [after], None)
            await run.call(after)
        raise error

    return step


@pytest.mark.parametrize(("call", "outcome"), [(LIST, "Nak"), (CREATE, "Abandon")])
def test_a_limit_abandons_the_turn_only_after_a_write(call, outcome):
    async def test(night):
        agent = Framework(night, raises(NoAnswer("limit", "ten rounds"), after=call))
        with pytest.raises(TaskFailed, match="ten rounds"):
            await agent.ask()
        assert (agent.outcomes, agent.guard) == ([outcome], "max_iter")

    play(test)


def test_the_next_attempt_makes_the_call_that_a_crash_left_open():
    async def crashes(run):
        await run.answered("", [CREATE], None)
        raise ValueError("a bug")

    async def test(night):
        agent = Framework(night, crashes, "Done.")
        assert await agent.ask() == "Done."
        assert agent.outcomes == ["raised", "Ack"]
        assert (await night.item()).title == "Plums"
        (result,) = [one for one in agent.read[-1] if one.role == "tool"]
        assert "ENG-1" in result.text

    play(test)


def test_earlier_turns_are_halved_only_if_the_model_refuses_them_as_too_long():
    async def test(night):
        agent = Framework(night, "Noted.")
        for word in ("one ", "two ", "six ", "ten "):
            await agent.ask(word * 1000)
        del agent.read[:], agent.outcomes[:]
        rejected = Failed(ModelError("rejected", "bad request"))
        agent.steps = [raises(TOO_LONG), refused(rejected), refused(TOO_LONG), "Done."]
        assert await agent.ask("Sum up") == "Done."
        assert agent.outcomes == ["raised", "Nak", "Ack"]
        sizes = [len(str(one)) for one in agent.read]
        assert min(sizes[:3]) > 16_000 and sizes[3] < 10_000
        assert "Sum up" in str(agent.read[-1])

    play(test)


@pytest.mark.parametrize(
    ("error", "outcome", "words"),
    [
        (TOO_LONG, "Nak", "too many tokens"),
        (Failed(ModelError("declined", "filtered")), "Abandon", "filtered"),
        (UNSAFE, "Abandon", "It went astray."),
    ],
    ids=["too long", "declined", "unsafe"],
)
def test_a_refusal_that_would_recur_is_not_tried_again(error, outcome, words):
    async def test(night):
        agent = Framework(night, refused(error), "Done.")
        with pytest.raises(TaskFailed, match=words):
            await agent.ask()
        assert (agent.outcomes, len(agent.read)) == ([outcome], 1)

    play(test)


def test_an_outage_holds_the_seat_and_an_unknown_failure_is_retried():
    async def test(night):
        outage = Failed(ModelError("outage", "down", retry_after_s=1))
        agent = Framework(night, refused(ValueError("odd")), refused(outage), "Done.")
        assert await agent.ask() == "Done."
        assert agent.outcomes == ["raised", "Unavailable", "Ack"]

    play(test)


@pytest.mark.parametrize(("call_s", "ended_s"), [(0, 0), (5, 4)])
def test_a_stop_cancels_the_agent_at_once_or_after_the_running_call(call_s, ended_s):
    cancelled = []

    async def hangs(run):
        try:
            async with run.calling:
                await asyncio.sleep(call_s)
            await asyncio.Event().wait()
        finally:
            cancelled.append(now())

    async def test(night):
        agent = Framework(night, hangs)
        await agent.node.send("code", "Go")
        await asyncio.sleep(1)
        stopped = now()
        await night.first.ask("seat.pause", handle="code", stop_running=True)
        await asyncio.sleep(6)
        assert cancelled == [pytest.approx(stopped + ended_s, abs=0.5)]

    play(test)


def test_structured_output_becomes_json():
    async def test(night):
        model = SimpleNamespace(model_dump=lambda mode: {"mode": mode})
        agent = Framework(night, {"order": model, "price": Decimal("1.5"), "z": 1j}, None)
        expected = {"order": {"mode": "json"}, "price": "1.5", "z": "1j"}
        assert json.loads(await agent.ask()) == expected
        assert not await agent.ask()

    play(test)


def test_only_the_options_that_the_adapter_sets_are_refused():
    refuse_options(["deps"], ["history"])
    with pytest.raises(ConfigError, match="sets history, tools itself"):
        refuse_options(["tools", "deps", "history"], ["history", "tools", "usage"])


@pytest.mark.parametrize(("more", "attempts"), [("", 3), ("retry: {attempts: 4}\n", 4)])
def test_a_slip_gets_three_attempts_unless_the_file_sets_a_number(more, attempts):
    async def test(night):
        agent = Framework(night, raises(NoAnswer("mistake", "no such tool")))
        with pytest.raises(TaskFailed, match="no such tool"):
            await agent.ask()
        assert agent.outcomes == ["Nak"] * attempts

    play(test, more=more)


def test_a_turn_that_has_its_answer_does_not_run_the_agent_again():
    async def test(night):
        async def crashes_once(scene, turn):
            outcome = await agent.handle(scene, turn)
            if len(agent.outcomes) == 1:
                raise ValueError("a bug")
            return outcome

        agent = Framework(night, "First.", "Second.")
        night.handler = crashes_once
        assert await agent.ask() == "First."
        assert (agent.outcomes, len(agent.read)) == (["Ack", "Ack"], 1)

    play(test)


@pytest.mark.parametrize("wrapped", [ValueError("a tool has failed"), TOO_LONG])
def test_a_call_that_waits_suspends_the_turn_whatever_the_framework_makes_of_it(wrapped):
    async def waits(run):
        await run.before_request("a", "m", [], 10)
        run.halt = Waits("r1")
        raise wrapped

    async def test(night):
        agent = Framework(night, "Noted.")
        for word in ("one ", "two "):
            await agent.ask(word * 1000)
        del agent.read[:], agent.outcomes[:]
        agent.steps = [waits]
        await agent.node.send("code", "Go", conversation="kim")
        await asyncio.sleep(5)
        assert (agent.outcomes, len(agent.read)) == (["Suspend"], 1)

    play(test)


def test_an_error_that_has_halted_the_run_is_not_taken_for_the_models():
    async def halted(run):
        await run.before_request("a", "m", [], 10)
        run.halt = TOO_LONG
        raise ValueError("a tool has failed")

    async def test(night):
        agent = Framework(night, halted, "Done.")
        assert await agent.ask() == "Done."
        assert agent.outcomes == ["raised", "Ack"]

    play(test)


def test_a_request_that_the_framework_leaves_open_is_charged():
    rounds = []

    async def leaves_it_open(run):
        await run.before_request("a", "m", ["x" * 400], 10)
        rounds.append(run.phase.rounds)
        return "Done."

    async def test(night):
        assert await Framework(night, leaves_it_open).ask() == "Done."
        assert [one.estimated and one.input_tokens > 0 for one in rounds[0]] == [True]

    play(test)


def test_a_declined_request_counts_as_a_guards_ending():
    async def test(night):
        agent = Framework(night, refused(Failed(ModelError("declined", "filtered"))))
        with pytest.raises(TaskFailed, match="filtered"):
            await agent.ask()
        assert agent.guard == "abandoned"

    play(test)


def test_a_task_whose_slips_follow_a_write_can_be_replayed():
    async def test(night):
        slip = NoAnswer("mistake", "no such tool")
        agent = Framework(night, raises(slip, after=CREATE), raises(slip))
        with pytest.raises(TaskFailed, match="no such tool"):
            await agent.ask()
        assert agent.outcomes == ["Nak"] * 3

    play(test)

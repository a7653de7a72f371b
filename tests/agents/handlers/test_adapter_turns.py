"""How an adapter ends a turn. tests/real has the same with the frameworks."""

from asyncio import sleep
from contextlib import suppress
from datetime import UTC, datetime

import pytest

from actors.system import run_virtual
from crewlet import testing
from crewlet.adapters import inner_calls
from crewlet.adapters.adapter import Adapter
from crewlet.adapters.endings import CUT, EMPTY, NoAnswer, by_class, check_last
from crewlet.agents.conversation.memory.conversation_log import ConversationLog
from crewlet.agents.conversation.rows import Start
from crewlet.agents.models.reply import Call
from crewlet.company import parse_company
from crewlet.errors import SeatBlocked, TaskFailed
from tests.features.supervision.report.night import play

HANDLER = None


class Guarded(Adapter):
    """Its guardrail reads the whole input, and its provider is down once."""

    name = "guarded"
    is_down = True

    async def drive(self, run):
        if "forbidden" in str(run.history()):
            raise PermissionError("off topic")
        if self.is_down:
            self.is_down = False
            raise ConnectionError
        return "Hello."

    def ending_of(self, error):
        return by_class(error, {"OSError": "blocked", "ConnectionError": None})


@pytest.mark.quick
@pytest.mark.certifies(2023)
def test_a_tripped_guardrail_costs_one_attempt_and_the_next_message_works():
    async def test(night):
        guarded, node = Guarded(), night.first.node
        night.handler = lambda _, turn: guarded(turn)
        with pytest.raises(TaskFailed, match="off topic"):
            await node.request("code", "forbidden", conversation="kim", timeout_s=20)
        assert len(night.turns) == 1
        assert await node.request("code", "hi", conversation="kim") == "Hello."
        await sleep(2)
        assert "off topic" in str((await night.report())["needs_you"])

    play(test)


class Scripted(Adapter):
    """Each attempt takes the next step: an error, or an answer with its finish reason."""

    name = "scripted"

    def __init__(self, *steps):
        self.steps = list(steps)

    async def drive(self, run):
        step = self.steps.pop(0) if len(self.steps) > 1 else self.steps[0]
        if isinstance(step, Exception):
            raise step
        check_last(step[1])
        return step[0]

    def ending_of(self, error):
        return None


SLIP = NoAnswer("mistake", "no such tool")
DOWN = SeatBlocked("the provider is down")


def turns_of(*steps, retry=""):
    """The records of the attempts of one task."""
    global HANDLER
    HANDLER = Scripted(*steps)
    role = f"{{name: Desk, handler: {{python: '{__name__}:HANDLER'}}, retry: {{first_s: 2}}}}"

    async def main():
        async with testing.company(parse_company(f"name: Shop\n{retry}\nroles: [{role}]")) as co:
            with suppress(TaskFailed):
                await co.request("desk", "go", timeout_s=3600)
            await co.idle(failures=True)
            return [one for one in co.turns if one.outcome != "unavailable"]

    return run_virtual(main)


@pytest.mark.certifies(2024)
@pytest.mark.parametrize(
    ("steps", "retry", "outcomes"),
    [
        ([SLIP], "", ["nak"] * 3),
        ([SLIP], "retry: {attempts: 2}", ["nak"] * 2),
        pytest.param([SLIP], "retry: {attempts: 25}", ["nak"] * 25, marks=pytest.mark.slow),
        ([SLIP, DOWN, DOWN, SLIP, ("Whole.", "stop")], "", ["nak", "nak", "ack"]),
        ([NoAnswer("limit", "ten rounds")], "retry: {attempts: 5}", ["nak"]),
        ([("", "content_filter")], "", ["abandon"]),
    ],
)
def test_only_a_slip_is_tried_again(steps, retry, outcomes):
    assert [one.outcome for one in turns_of(*steps, retry=retry)] == outcomes


@pytest.mark.certifies(2024)
@pytest.mark.parametrize(
    ("answer", "finish", "remark"),
    [("Whole.", "stop", ""), (" ", "stop", EMPTY)],
)
def test_empty_prose_is_an_answer_that_the_record_names(answer, finish, remark):
    (turn,) = turns_of((answer, finish))
    assert (turn.outcome, turn.reason) == ("ack", remark)


@pytest.mark.certifies(3755)
def test_cut_prose_is_a_slip_and_never_the_answer():
    turns = turns_of(("Do not refund the order unless", "max_tokens"))
    assert [(one.outcome, one.reason, one.answer) for one in turns] == [("nak", CUT, None)] * 3


@pytest.mark.certifies(2025)
@pytest.mark.parametrize("same_turn", [True, False])
def test_inner_calls_are_told_once_and_only_to_their_turn(same_turn):
    async def main():
        log = ConversationLog()
        calls = inner_calls.InnerCalls(log)
        for n in range(53):
            await calls.begin(n, Call("", "mail", str(n)))
        await calls.end(50, "sent")
        await calls.end(51, None)
        if not same_turn:
            await log.write(Start(at=datetime(2027, 1, 1, tzinfo=UTC), notes=log.state.notes))
        for _ in range(2):
            await inner_calls.InnerCalls(log).tell()
        for text in ("mail 50: sent\\n- mail 52: outcome unknown", "2 earlier calls"):
            assert str(log.messages).count(text) == same_turn
        assert log.state.trusted is not same_turn

    run_virtual(main)

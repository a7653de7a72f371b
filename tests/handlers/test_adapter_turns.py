"""How an adapter ends a turn. tests/real has the same with the frameworks."""

from asyncio import sleep
from datetime import UTC, datetime

import pytest

from actors.system import run_virtual
from crewlet.adapters import inner_calls
from crewlet.adapters.adapter import Adapter
from crewlet.adapters.endings import NoAnswer, by_class, check_answer
from crewlet.agents.memory.conversation_log import ConversationLog
from crewlet.agents.models.reply import Call
from crewlet.agents.rows import Start
from crewlet.errors import TaskFailed
from tests.report.night import play

pytestmark = pytest.mark.quick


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


@pytest.mark.certifies(2024)
@pytest.mark.parametrize(
    ("output", "finish", "may_be_empty", "kind"),
    [
        ("Whole.", "stop", False, None),
        ([], None, False, None),
        ("", "stop", True, None),
        (" \n", "stop", False, "limit"),
        ("Ha", "length", True, "limit"),
        ("Ha", "max_tokens", False, "limit"),
        ("", "content_filter", True, "declined"),
    ],
)
def test_what_counts_as_an_answer(output, finish, may_be_empty, kind):
    found = None
    try:
        check_answer(output, finish, may_be_empty=may_be_empty)
    except NoAnswer as ending:
        found = ending.kind
    assert found == kind


@pytest.mark.certifies(2024)
@pytest.mark.parametrize(("output", "limit"), [("spam", 6), ("It is", 5), ("", 1)])
def test_only_one_word_under_a_tiny_limit_may_be_cut(output, limit):
    check_answer("spam", "length", may_be_empty=False, limit=5)
    with pytest.raises(NoAnswer):
        check_answer(output, "length", may_be_empty=True, limit=limit)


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

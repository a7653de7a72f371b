"""Phases that handlers report themselves: async, from a thread, and through a command's file."""

import asyncio
import json
from datetime import datetime

import pytest
from structlog.testing import capture_logs

from actors.system import run_virtual
from crewlet.turn import state_of
from tests.agents.handlers.handler_turns import time_limit_starts_when
from tests.agents.models.rig import company_of, running

PRICED = """
models: {main: {openai: big, price: {input: 10, output: 100}, context_tokens: 9000}}
budget: {day: 1 USD}
"""


def play(test, more="", run=run_virtual):
    async def main():
        async with running(company_of(more)) as rig:
            await test(rig)

    run(main)


def start_of(item):
    return datetime.fromisoformat(item["started_at"])


def in_real_time(main):
    asyncio.run(main())


@pytest.mark.certifies(161)
def test_reported_spend_is_priced_totalled_and_charged_even_past_the_limit():
    async def work(turn):
        async with turn.phase("plan") as phase:
            await asyncio.sleep(3)
            phase.add_round("main", input_tokens=1000, output_tokens=100, ms=2000)
            phase.add_tool_call("grep", ms=5, failed=True)
            async with turn.phase("summary", auxiliary=True) as inner:
                assert state_of(turn).current_phase() is inner
                inner.add_round("other", input_tokens=5, cost_usd=2.0)
            assert state_of(turn).current_phase() is phase

    async def test(rig):
        ended = await rig.turn(work)
        assert ended["summary"] == "dev: turn ack (2 rounds, 1 tool call, 1,105 tokens, 2.0200 USD)"
        assert await rig.usage() == (2_020_000, 0)
        [phase] = await rig.events("agent_phase_completed")
        [one], [call] = phase["rounds"], phase["tool_calls"]
        assert start_of(phase) < start_of(one) < start_of(call)
        assert (call["name"], call["failed"], call["round"]) == ("grep", True, 1)
        [spent] = await rig.events("auxiliary_spend")
        assert spent["summary"] == "dev: summary used 1 round, 5 tokens, 2.0000 USD"

    play(test, PRICED)


@pytest.mark.certifies(172)
def test_a_phase_that_raises_has_failed_and_is_still_charged():
    async def work(turn):
        async with turn.phase("plan") as phase:
            phase.add_round(cost_usd=0.25)
            phase.add_round(input_tokens=-1)

    async def test(rig):
        assert (await rig.turn(work))["outcome"] == "nak"
        [phase] = await rig.events("agent_phase_completed")
        assert phase["error_kind"] == "exception" and "input_tokens" in phase["reason"]
        assert await rig.usage() == (250_000, 0)

    play(test, PRICED)


@pytest.mark.real
def test_a_thread_reports_with_a_plain_with_and_the_loop_may_not():
    def blocking(turn):
        with turn.phase("think") as phase:
            phase.add_round("big", output_tokens=1000)

    async def work(turn):
        with pytest.raises(RuntimeError, match="async with"):
            blocking(turn)
        await asyncio.to_thread(blocking, turn)

    async def test(rig):
        assert (await rig.turn(work))["spend"]["cost_usd"] == 0.1
        assert await rig.usage() == (100_000, 0)

    play(test, PRICED, in_real_time)


def test_a_turn_without_phases_records_nothing_more():
    async def work(turn):
        return "done"

    async def test(rig):
        assert "spend" not in await rig.turn(work)
        assert not await rig.events("agent_phase_started")

    play(test)


@pytest.mark.real
@pytest.mark.parametrize("end", ["exit 0", "exit 1", "exec sleep 30"])
def test_a_command_reports_its_phases_however_it_ends(tmp_path, end, monkeypatch):
    rounds = [{"model": "main", "input_tokens": 1000, "ms": 40}, {"cost_usd": 0.5}]
    lines = [
        json.dumps({"phase": "fix", "rounds": rounds, "tool_calls": [{"name": "edit"}]}),
        json.dumps({"phase": "typo", "rounds": [{"tokens": 5}]}),
        "not json",
        json.dumps({"phase": "test", "ms": 1500, "error_kind": "red", "reason": "2 tests fail"}),
    ]
    (tmp_path / "lines").write_text("\n".join(lines))
    script = f'cp {tmp_path}/lines "$CREWLET_PHASES"; : > {tmp_path}/written; {end}'
    time_limit_starts_when(monkeypatch, (tmp_path / "written").exists)
    (tmp_path / "work.sh").write_text(script)
    timeout_s = 0.1 if "sleep" in end else 30
    handler = f"handler: {{command: [sh, {tmp_path}/work.sh], timeout_s: {timeout_s}}}\n"

    async def test(rig):
        ended = await rig.turn()
        assert ended["outcome"] == ("ack" if end == "exit 0" else "nak")
        assert ended["spend"]["cost_usd"] == 0.51 and await rig.usage() == (510_000, 0)
        fix, tested = await rig.events("agent_phase_completed")
        assert start_of(fix["rounds"][0]) < start_of(fix["rounds"][1])
        assert tested["summary"] == "dev: phase test failed (red) after 1.5 s, 2 tests fail"

    with capture_logs() as logs:
        play(test, PRICED + handler + "retry: {attempts: 1}", in_real_time)
    problems = [one["problem"] for one in logs if one["event"] == "handler_phase_unreadable"]
    assert [one[:7] for one in problems] == ["line 2:", "line 3:"] and "tokens" in problems[0]

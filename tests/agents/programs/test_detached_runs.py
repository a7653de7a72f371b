"""Detached runs of a stand-in program. tests/real plays the same scenarios with the real ones."""

# ruff: noqa: F401, F811 - scenarios and fixtures of other modules
import asyncio
import json
import os
import signal
import sys
import threading
from datetime import timedelta

import msgspec
import pytest

from crewlet.agents.programs import turn_run
from crewlet.agents.programs.run_folder import RunFolder
from crewlet.agents.programs.start import PROTOCOLS, Start
from crewlet.features.landing.checks.machine.sentences import FINISH
from tests.agents.programs.company import until
from tests.agents.programs.detached import (
    COMMENTS,
    FAULTS,
    PUSH,
    WAIT,
    Program,
    forget_waiting,
    in_loop,
    leftovers,
    model,
    stand_in,
    start,
    survives,
    test_a_run_finds_no_secret_no_other_files_and_no_other_listener,
    test_a_run_on_a_node_that_is_cut_off_does_nothing_and_the_new_owner_finishes,
    test_a_run_shows_its_steps_while_it_works_and_reads_a_note,
    test_a_run_that_breaks_fails_once_and_leaves_nothing,
    waiting,
    workspace,
)
from tests.agents.programs.several_runs import test_two_runs_survive_a_kill_on_a_node_with_one_slot
from tests.agents.workspaces.conftest import needs_bwrap, origin, site
from tests.doubles import Answer, Failure

pytestmark = [pytest.mark.real, needs_bwrap]


def shell(line):
    return Answer(calls=[("Bash", {"command": line})])


@pytest.fixture
def program(request, tmp_path):
    file = str(stand_in(tmp_path))
    keys = {"program": "claude", "executable": file}
    if (name := getattr(request, "param", "stand-in")) == "acp":
        keys = {"program": {"acp": [file, "--acp"], "api": "anthropic"}}
    return Program(name, lambda url: keys | {"key": "${DEV_KEY}", "base_url": url}, shell)


@pytest.mark.certifies(590)
@pytest.mark.sampled(every=12)
@pytest.mark.parametrize(("fault", "moment"), FAULTS)
def test_a_run_survives_its_node(program, model, workspace, origin, tmp_path, fault, moment):
    survives(program, model, workspace, origin, tmp_path, fault, moment)


@pytest.mark.certifies(137, 138, 140, 590)
@in_loop
async def test_other_mail_waits_for_an_adopted_run_and_uses_no_attempt(start, model):
    def first(asked):
        return shell(WAIT) if "message one" in asked.messages[-1]["text"] else "later"

    model.steps = [first, "first"]
    async with start(board={"write": []}, retry={"attempts": 1}) as acme:
        await acme.comment(7, "message one")
        run = await acme.waits()
        await acme.comment(7, "message two")
        await acme.comment(8, "message three")
        await until(lambda: has_mail(acme, 3))
        for _ in range(2):
            await acme.moved("n1")
            await until(lambda: asyncio.sleep(0, acme.node.turns.running("dev")))
        assert len(model.requests) == 1
        acme.go()
        await until(lambda: has_mail(acme, 0))
        starts, spent = await acme.recorded("agent_turn_started"), await acme.spent()
        assert await acme.ends() == ([], 3)
    assert [one.value("turn_id", str, "") == run.origin.turn_id for one in starts[:4]] == [
        1,
        1,
        1,
        0,
    ]
    assert {one.value("attempt", int, 0) for one in starts} == {1}
    assert "message two" not in model.requests[1] and len(model.requests) == 4
    assert sum(tokens for _, tokens in spent) == 4000


async def has_mail(acme, count):
    return await acme.waiting() == count


@pytest.mark.certifies(590)
@in_loop
async def test_a_fleet_gives_the_seat_back_to_a_node_that_restarts(start, model):
    model.steps = [shell(WAIT), "done"]
    async with start() as acme:
        await acme.node.send("dev", "fix it")
        await acme.waits()
        await acme.node.stop()
        async with acme._make_node("n2") as acme.node:

            async def says_so():
                return "waits for n1" in json.dumps(await acme.ask("run.ls"))

            await until(lambda: asyncio.sleep(0, acme.node.fleet.owner_of("dev") == "n2"))
            assert await says_so()
            acme.go()
            async with acme._make_node("n1"):
                assert (await acme.outcome("ack")).node == "n1"
                assert await acme.ends() == ([], 1) and len(model.requests) == 2


@in_loop
async def test_an_adopted_run_still_waits_for_the_person_that_it_has_asked(start, model):
    model.steps = [COMMENTS, shell(WAIT), "I am waiting"]
    async with start(board={"approve": ["comment"]}) as acme:
        await acme.node.send("dev", "announce it")
        await acme.waits()
        await acme.moved("n1")
        acme.go()
        await acme.outcome("suspend")
        (run,) = await acme.questions()
        await acme.ask("run.answer", handle="dev", run_id=run["run_id"], text="yes")
        await acme.outcome("ack")
    assert acme.board == ["Fixed in 1.2"]


@in_loop
async def test_an_adopted_run_keeps_what_it_has_spent_and_what_it_has_asked(start, model):
    def ask(brief):
        return Answer(calls=[("a2a_ask", {"handle": "qa", "brief": brief})])

    model.steps = [ask("One?"), shell(WAIT), ask("Two?"), shell("true")]
    async with start({"max_cost_usd": 0.04}) as acme:
        await acme.node.send("dev", "never stop")
        await acme.waits()
        await acme.moved("n1")
        acme.go()
        ended = await acme.outcome("nak")
        await until(lambda: asyncio.sleep(0, len(acme.turns) == 2))
    assert "max_cost_usd" in ended.value("reason", str, "")
    assert sum("never stop" in one for one in model.requests) == 4
    assert [turn.text for turn in acme.turns] == ["One?", "Two?"]


@in_loop
async def test_a_request_that_was_cut_off_counts_towards_max_cost_usd(start, model, monkeypatch):
    monkeypatch.setattr("crewlet.agents.programs.monitor.FINISH_S", 0)
    moved = threading.Event()
    model.steps = [lambda asked: moved.wait(60) and "done"]
    async with start({"max_cost_usd": 0.01}) as acme:
        await acme.node.send("dev", "fix it " * 1000)  # its input alone costs more
        await until(lambda: asyncio.sleep(0, model.seen))
        await acme.moved("n1")
        moved.set()
        ended = await acme.outcome("nak")
    assert "max_cost_usd" in ended.value("reason", str, "") and len(model.seen) == 1


@pytest.mark.certifies(363)
@pytest.mark.parametrize(
    ("more", "fix"),
    [
        ({"tools": [{"type": "web_fetch_20250910", "name": "web_fetch"}]}, "workspace.network"),
        ({"plugins": [{"id": "web"}]}, "other_fields"),
        ({"model": "m:online"}, "other_models"),
    ],
)
@in_loop
async def test_the_provider_is_no_way_out_of_a_closed_network(start, model, more, fix):
    body = json.dumps({"model": "m", "max_tokens": 9, "messages": []} | more)
    ask = (
        "import sys, urllib.request as u\n"
        "try: u.urlopen(sys.argv[1], sys.argv[2].encode())\n"
        "except u.HTTPError as error: print(error.read())"
    )
    line = f"{sys.executable} -Sc '{ask}' $ANTHROPIC_BASE_URL/v1/messages '{body}'"
    model.steps = [shell(line), "done"]
    async with start() as acme:
        await acme.node.send("dev", "fix it")
        await acme.outcome("ack")
    assert len(model.seen) == 2 and fix in model.requests[-1]


@in_loop
async def test_a_runner_of_an_unknown_protocol_is_ended_and_its_turn_starts_again(start, model):
    model.steps = [shell(WAIT)]
    async with start(retry={"attempts": 1}) as acme:
        await acme.node.send("dev", "fix it")
        await acme.waits()
        await acme.node.stop()
        folder = RunFolder(acme.folder / "n1", "dev")
        folder.save(msgspec.structs.replace(folder.saved(Start), protocol=99))
        forget_waiting(acme.folder / "n1")
        model.steps = ["made anew"]
        await acme.moved("n1")
        await acme.outcome("ack")
        (why,), completed = await acme.ends()
        assert "this version cannot attend" in why and completed == 1
        await until(lambda: asyncio.sleep(0, not leftovers(acme.folder / "n1")))


@in_loop
async def test_a_run_that_is_stopped_while_its_seat_is_paused_ends_its_turn(start, model):
    model.steps = [shell(WAIT)]
    async with start() as acme:
        await acme.node.send("dev", "fix it")
        run = await acme.waits()
        await acme.ask("seat.pause", handle="dev")
        await acme.moved("n1")
        await acme.ask("run.stop", handle="dev", run_id=run.run_id)
        await acme.ask("seat.resume", handle="dev")
        stopped = await acme.outcome("stopped")
        await until(lambda: asyncio.sleep(0, not leftovers(acme.folder / "n1")))
    assert stopped.value("turn_id", str, "") == run.origin.turn_id and len(model.requests) == 1


@pytest.mark.parametrize("sandbox", ["required", "off"])
@in_loop
async def test_without_detach_a_program_has_no_row_and_ends_with_its_node(
    start, model, origin, sandbox
):
    model.steps = [shell(WAIT)]
    workspace = {"repo": str(origin), "sandbox": sandbox}
    async with start({"detach": False}, workspace=workspace) as acme:
        await acme.node.send("dev", "fix it")
        await until(lambda: asyncio.sleep(0, waiting(acme.folder / "n1")))
        assert await acme.ask("run.ls") == []
        assert (await acme.node.drain(0)).cut
        await until(lambda: asyncio.sleep(0, not leftovers(acme.folder / "n1")))


@in_loop
async def test_a_note_that_comes_after_the_last_tool_resumes_the_session(start, model):
    async with start() as acme:
        loop = asyncio.get_running_loop()

        def first(asked):
            model.steps = ["second"]
            telling = acme.ask("seat.tell", handle="dev", text="One more thing")
            asyncio.run_coroutine_threadsafe(telling, loop).result()
            return "first"

        model.steps = [first]
        await acme.node.send("dev", "fix it")
        assert (await acme.outcome("ack")).value("answer", str, "") == "second"
        assert await acme.ends() == ([], 1)
    assert "fix it" in model.requests[1] and "One more thing" in model.requests[1]


async def fates(acme):
    events = await acme.recorded("agent_turn_steered")
    return [(one.value("note", str, ""), one.value("outcome", str, "")) for one in events]


@pytest.mark.parametrize("program", ["acp"], indirect=True)
@in_loop
async def test_an_unread_note_outlives_the_node(start, model, program):
    model.steps = [shell(WAIT), COMMENTS, "done"]
    async with start() as acme:
        await acme.node.send("dev", "fix it")
        await acme.waits()
        await acme.ask("seat.tell", handle="dev", text="Keep the schema")
        await acme.moved("n1")
        acme.go()
        await acme.outcome("ack")
        assert await until(lambda: fates(acme)) == [("Keep the schema", "delivered")]
        await until(lambda: asyncio.sleep(0, not leftovers(acme.folder / "n1")))
    assert model.requests[-1].count("Keep the schema") == 1


@pytest.mark.certifies(595)
@pytest.mark.parametrize("program", ["acp"], indirect=True)
@in_loop
async def test_an_acp_agent_outlives_its_node_and_resumes_its_session(start, model, program):
    model.steps = [shell(WAIT), COMMENTS, "all\ndone"]
    async with start() as acme:
        await acme.comment(7, "message one")
        run = await acme.waits()
        await acme.moved("n1")
        acme.go()
        await acme.outcome("ack")
        steps = await acme.steps(run.origin.turn_id)
        model.steps = [*model.steps[:2], COMMENTS, "again"]
        await acme.comment(7, "message two")
        assert (await acme.ended(3)).value("answer", str, "") == "again"
        assert sum(tokens for _, tokens in await acme.spent()) == 5000
    assert [step[:2] for step in steps[1:3]] == [("call", "execute"), ("result", "execute")]
    assert steps[-1] == ("answer", "", "all\ndone") and len(steps) == 6
    assert "waited" in model.requests[-1] and model.keys == {"key-of-the-program"}


@pytest.mark.long
@pytest.mark.parametrize("program", ["acp"], indirect=True)
@in_loop
async def test_an_acp_agent_without_a_sandbox_runs_no_command(start, model, origin, program):
    model.steps = [shell(WAIT), "done"]
    async with start(workspace={"repo": str(origin), "sandbox": "off"}) as acme:
        await acme.node.send("dev", "fix it")
        await acme.outcome("ack")
    assert "not allowed" in model.requests[-1] and not waiting(acme.folder / "n1")


@pytest.mark.long
@pytest.mark.parametrize(("args", "remedy"), [(["--acp"], "set `api`"), ([], "`args`")])
@in_loop
async def test_an_acp_agent_that_cannot_work_holds_its_seat(start, program, args, remedy, tmp_path):
    program.handler = lambda url: {"program": {"acp": [str(tmp_path / "agent"), *args]}}
    async with start(retry={"attempts": 1}) as acme:
        await acme.node.send("dev", "fix it")
        assert remedy in await acme.held() and await acme.waiting() == 1


@pytest.mark.certifies(592)
@pytest.mark.parametrize("gone", ["runner", "messages"])
@in_loop
async def test_a_run_that_no_turn_will_adopt_is_ended(start, model, gone, monkeypatch):
    monkeypatch.setattr("crewlet.features.coding.runners.feature.SWEEP_RUNS_S", 0.05)
    model.steps = [shell(WAIT)]
    async with start() as acme:
        await acme.node.send("dev", "fix it")
        run = await acme.waits()
        await acme.ask("seat.tell", handle="dev", text="Too late")
        await acme.ask("seat.pause", handle="dev")
        await acme.moved("n1")
        if gone == "runner":
            os.kill(run.process.pid, signal.SIGKILL)
        else:
            await acme.ask("seat.delete", handle="dev", yes="dev")
            await acme.ask("seat.attach", handle="dev")
        await until(lambda: asyncio.sleep(0, not leftovers(acme.folder / "n1")))
        (why,), completed = await acme.ends()
        assert await until(lambda: fates(acme)) == [("Too late", "expired")]
    assert why.startswith(f"lost: its {gone}") and not completed


@pytest.mark.parametrize(
    ("more", "keys", "remedy"),
    [
        ({"executable": "no-such-program"}, {}, "not on"),
        ({}, {"wrapper": ["false", "--volume={path}:{path}:{mode}"]}, "check `workspace.wrapper`"),
    ],
)
@in_loop
async def test_a_wrong_set_up_holds_the_seat_without_a_run(start, workspace, more, keys, remedy):
    seat = {"workspace": workspace | keys}
    async with start(more, retry={"attempts": 1}, **seat) as acme:
        await acme.node.send("dev", "fix it")
        assert remedy in await acme.held() and await acme.waiting() == 1
        assert await acme.ask("run.ls") == [] and not leftovers(acme.folder / "n1")


@in_loop
async def test_a_budget_below_one_request_names_no_key_that_a_program_lacks(start, model):
    async with start(budget={"day": "1000 tokens"}) as acme:
        await acme.node.send("dev", "fix it")
        why = await acme.held()
    assert "raise the budget" in why and "max_completion_tokens" not in why and not model.seen


def test_the_record_of_protocol_1_stays_readable():
    stored = """{"protocol": 1, "id": "a", "port": 1, "secret": "s", "offline": true,
        "limited": false, "booted_at": 1.0, "run_id": "r", "parked": "", "asked": ["qa"],
        "stage": {"name": "work", "session": {"id": "i"}, "resume": true, "answer": ""}}"""
    start = msgspec.json.decode(stored, type=Start)
    assert start.protocol in PROTOCOLS and start.stage.session.id == "i"


@pytest.mark.long
@in_loop
async def test_an_acp_agent_that_passes_no_gateway_is_charged_an_estimate(
    start, program, model, origin, tmp_path, monkeypatch
):
    monkeypatch.setenv("ANTHROPIC_BASE_URL", model.url)
    keys = {"pass_env": ["ANTHROPIC_BASE_URL"], "max_cost_usd": 2}
    program.handler = lambda url: {"program": {"acp": [str(tmp_path / "agent"), "--acp"]}} | keys
    model.steps = ["done"]
    workspace = {"repo": str(origin), "sandbox": "off"}  # the stand-in uses no proxy
    async with start(workspace=workspace, budget={"day": "9 USD"}) as acme:
        await acme.node.send("dev", "fix it")
        await acme.outcome("ack")
        spent = (await acme.ask("budget.ls"))[0]["spent"]
        ((cost, _),) = await acme.spent()
    assert 0 < spent < 2
    assert cost == pytest.approx(spent, abs=1e-6)


def with_note(acme, model, then, meanwhile=lambda: None):
    """A step during which a person sends a note. `then` is the resumed session's answer."""
    loop = asyncio.get_running_loop()

    def step(asked):
        model.steps = [then]
        meanwhile()
        note = acme.ask("seat.tell", handle="dev", text="Leave the schema")
        asyncio.run_coroutine_threadsafe(note, loop).result()
        return "first"

    return step


@pytest.mark.certifies(2752)
@in_loop
async def test_a_sleep_uses_none_of_a_runs_time(start, model, monkeypatch):
    def sleep():
        now = turn_run.now_of
        monkeypatch.setattr(turn_run, "now_of", lambda turn: now(turn) + timedelta(hours=9))

    async with start() as acme:
        model.steps = [with_note(acme, model, "second", sleep)]
        await acme.node.send("dev", "fix it")
        assert (await acme.outcome("ack")).value("answer", str, "") == "second"
        assert await until(lambda: fates(acme)) == [("Leave the schema", "delivered")]


@pytest.mark.certifies(2752)
@in_loop
async def test_a_note_that_the_model_never_got_expires_and_auto_asks(
    start, model, origin, monkeypatch
):
    monkeypatch.setattr("crewlet.features.coding.runners.feature.SWEEP_RUNS_S", 0.05)
    workspace = {"repo": str(origin), "check": "true", "merge": "auto"}
    async with start(workspace=workspace) as acme:
        finish = Answer(calls=[(FINISH, {})])
        model.steps = [shell(PUSH), finish, with_note(acme, model, Failure(400, "no"))]
        await acme.node.send("dev", "fix it")
        assert (await acme.outcome("ack")).value("answer", str, "") == "first"
        request = json.dumps(await until(acme.questions, 20))
        assert "in a note to a turn" in request and "Leave the schema" in request
        assert await until(lambda: fates(acme), 20) == [("Leave the schema", "expired")]

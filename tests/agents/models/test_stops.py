"""What a stop does to the request of an `agent`, and what leaves that request alone."""

import asyncio

import pytest

from actors.system import LoopClock, run_virtual
from crewlet.agents.conversation.compaction import SUMMARISE
from crewlet.agents.models import ModelChain
from crewlet.agents.models.connections import Connections
from crewlet.agents.models.scripted import ScriptedModel, Step
from crewlet.company import NodeIdentity, NodeSettings
from crewlet.features.spending.budgets import Budgets
from crewlet.features.spending.budgets.store import BUDGETS
from crewlet.node import Node
from tests.agents.models.rig import HELLO, company_of, running
from tests.features.knowledge.learning import school
from tests.features.knowledge.learning.school import calls
from tests.features.knowledge.skills.test_subagents import DELEGATING, playing
from tests.features.supervision.board import team as board
from tests.features.work.wakes.scene import ADA

SPARE = school.COMPANY.replace("models: [main]", "models: [main, small]")
BUDGET = "budget: {day: 1M tokens}\n"


class Minute:
    """Has the school's models take a minute for the requests that `is_slow` picks."""

    def __init__(self, is_slow=lambda asked: "story" in asked.messages[-1]["text"]):
        self.is_slow = is_slow
        self.begun = self.cut = 0

    async def install(self, scene):
        async def respond(request):
            vendors = scene.main, scene.small
            before = [len(one.seen) for one in vendors]
            response = await scene.respond(request)
            asked = [new for one, n in zip(vendors, before, strict=True) for new in one.seen[n:]]
            if any(map(self.is_slow, asked)):
                self.begun += 1
                try:
                    await asyncio.sleep(60)
                except asyncio.CancelledError:
                    self.cut += 1
                    raise
            return response

        Connections._pool(None).handler = respond


async def cancel(scene):
    await scene.node.cancel("dev", "a")


async def turn_stop(scene):
    (turn,) = scene.node.parts.turns.all_running()
    (done,) = await scene.ask("turn.stop", handle="dev", turn_id=turn.turn_id)
    assert "checkpoint" not in done["note"]


async def stop_running(scene):
    (done,) = await scene.ask("seat.pause", handle="dev", stop_running=True)
    assert "its turn ends" in done["note"] and "checkpoint" not in done["note"]
    await scene.ask("seat.resume", handle="dev")


async def stopped_in_time(scene, stop=cancel, within_s=2):
    await stop(scene)
    await asyncio.sleep(within_s)
    assert (await scene.node.status("dev", "a")).outcome == "stopped"


async def goes_on(scene, minute):
    minute.is_slow = lambda asked: False
    scene.main.script = ["Sunny."]
    assert await scene.node.request("dev", "Weather?", conversation="c", timeout_s=5) == "Sunny."


async def tokens(scene):
    node = scene.node
    company = node.current.get()
    budgets = Budgets(lambda: company, node.broker.store, node.queue, node.clock)
    usage = (await budgets.usages(company.budgets))[0]
    return usage.spent, usage.reserved


@pytest.mark.parametrize("stop", [cancel, turn_stop, stop_running])
@pytest.mark.certifies(2420)
def test_a_stop_closes_the_request_charges_its_input_and_asks_no_spare(stop):
    minute = Minute()

    async def test(scene):
        await scene.node.send("dev", "Write a story", conversation="c", id="a")
        await asyncio.sleep(5)
        await stopped_in_time(scene, stop)
        assert (minute.begun, minute.cut) == (1, 1)
        (phase,) = await scene.bodies("agent_phase_completed")
        (size,) = await scene.bodies("prompt.size")
        (made,) = phase["rounds"]
        assert (phase["error_kind"], made["error_kind"]) == ("stopped", "cancelled")
        assert made["estimated"] and made["input_tokens"] == size["approx_tokens"]
        assert await tokens(scene) == (size["approx_tokens"], 0)
        await goes_on(scene, minute)
        assert not scene.small.seen and not await scene.bodies("provider_fallback")

    school.attend(test, SPARE + BUDGET, minute.install)


@pytest.mark.slow
@pytest.mark.parametrize("more", ["", "auxiliary_model: small\n"], ids=["own", "auxiliary"])
@pytest.mark.certifies(2420)
def test_a_stop_closes_the_request_for_a_summary(more):
    minute = Minute(lambda asked: asked.system == SUMMARISE)
    company = school.COMPANY.replace("openai: main,", "openai: main, context_tokens: 16000,")

    async def test(scene):
        scene.main.script = [calls(("fetch", {"query": f"{n} " * 2000})) for n in range(40)]
        await scene.node.send("dev", "Look around", conversation="c", id="a")
        await asyncio.sleep(5)
        await stopped_in_time(scene)
        assert (minute.begun, minute.cut) == (1, 1)
        assert not await scene.bodies("compaction_completed")
        await goes_on(scene, minute)

    school.attend(test, company.replace("rounds: 8", "rounds: 40") + more, minute.install)


@pytest.mark.certifies(2420)
def test_a_stop_closes_the_requests_of_all_sub_agents():
    minute = Minute()

    async def test(scene):
        scene.main.script = playing(lambda asked: "Read.", "one story", "another story")
        await scene.node.send("dev", "Read", conversation="c", id="a")
        await asyncio.sleep(5)
        await stopped_in_time(scene)
        assert (minute.begun, minute.cut, len(scene.main.seen)) == (2, 2, 3)
        await goes_on(scene, minute)

    school.attend(test, DELEGATING, minute.install)


@pytest.mark.slow
@pytest.mark.certifies(2420)
def test_a_stop_ends_the_wait_for_room_in_a_budget_and_is_charged_nothing():
    minute = Minute()

    async def test(scene):
        await scene.node.send("triage", "Write a story")
        await asyncio.sleep(1)
        before = await tokens(scene)
        await scene.node.send("dev", "Hello", id="a")
        await asyncio.sleep(10)
        assert (await scene.node.status("dev", "a")).state == "running"
        await stopped_in_time(scene, within_s=0.05)
        assert (len(scene.main.seen), minute.cut, await tokens(scene)) == (1, 0, before)

    # The first reservation takes all of the budget.
    limited = school.COMPANY.replace("openai: main,", "openai: main, max_completion_tokens: 99000,")
    school.attend(test, limited + "budget: {day: 99000 tokens}\n", minute.install)


@pytest.mark.slow
@pytest.mark.certifies(2420)
def test_a_stop_that_comes_with_the_reservation_sends_and_charges_nothing(monkeypatch):
    reserve = Budgets.reserve

    async def test(scene):
        async def stopping(self, turn, **amounts):
            reserved = await reserve(self, turn, **amounts)
            scene.node.parts.turns.stop_seat("dev", "ada")
            return reserved

        monkeypatch.setattr(Budgets, "reserve", stopping)
        await scene.node.send("dev", "Hello", id="a")
        await asyncio.sleep(2)
        assert (await scene.node.status("dev", "a")).outcome == "stopped"
        assert (scene.main.seen, await tokens(scene)) == ([], (0, 0))

    school.attend(test, school.COMPANY + BUDGET)


@pytest.mark.certifies(2421)
def test_an_answer_that_arrives_with_the_stop_stands():
    async def test(scene):
        def answer(asked):
            scene.node.parts.turns.stop_seat("dev", "ada")
            return "The end."

        scene.main.script = [answer]
        assert await scene.node.request("dev", "Write a story") == "The end."

    school.attend(test, school.COMPANY)


@pytest.mark.slow
def test_a_python_handler_that_asks_a_model_keeps_its_answer():
    company = company_of('models: {m: {openai: m, base_url: "http://m.test/v1"}}')

    async def main():
        async with running(company) as rig:

            async def slow(asked):
                rig.node.parts.turns.stop_seat("dev", "ada")
                await asyncio.sleep(60)
                return "The end."

            async def work(turn):
                chain = ModelChain(company.models.values(), ScriptedModel(slow).transport)
                return (await chain.complete(turn, HELLO)).text

            rig.work = work
            return await rig.node.request("dev", "Write a story")

    assert run_virtual(main) == "The end."


# -- items ------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("change", [{"state": "dropped"}, {"assignee": "ada"}])
@pytest.mark.certifies(2420)
def test_the_end_of_an_items_work_closes_the_request(change, monkeypatch):
    monkeypatch.setattr(board, "REQUEST_S", 60)

    async def test(team):
        await team.new(assignee="dev", wait_s=5)
        assert team.running()
        await team.set(by=ADA, wait_s=2, **change)
        assert not team.running() and len(await team.first.recorded("agent_turn_stopped")) == 1

    board.in_team(test)


@pytest.mark.slow
@pytest.mark.certifies(2421)
def test_an_agent_that_closes_its_own_item_still_gives_its_last_answer(monkeypatch):
    monkeypatch.setattr(board, "REQUEST_S", 60)

    def closes(team, request):
        close = Step("work_update", {"key": "ENG-1", "state": "done"})
        return "All done." if request.results or request.seat != "dev" else close

    async def test(team):
        await team.new(assignee="dev", wait_s=90)
        assert (await team.item("ENG-1")).state == "done" and team.running()
        await asyncio.sleep(40)
        assert ("dev", "All done.") in await team.said()
        assert not await team.first.recorded("agent_turn_stopped")

    board.in_team(test, closes)


@pytest.mark.slow
@pytest.mark.certifies(2421)
def test_a_comment_leaves_the_request_alone(monkeypatch):
    monkeypatch.setattr(board, "REQUEST_S", 60)

    async def test(team):
        await team.new(assignee="dev", wait_s=5)
        await team.set(by=ADA, comment="Make it blue.", wait_s=40)
        assert (len(team.running()), len(team.asked())) == (1, 1)
        await asyncio.sleep(200)
        assert not await team.first.recorded("agent_turn_stopped")

    board.in_team(test)


# -- what is no stop --------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("how", ["node.drain", "seat.move", "seat.pause", "the node stops"])
@pytest.mark.certifies(2421)
def test_a_drain_a_move_and_a_pause_let_the_request_end(how):
    minute = Minute()

    async def test(scene):
        first = scene.node
        await first.send("dev", "Write a story", id="a")
        await asyncio.sleep(1)
        second = Node(
            first.current.get(),
            settings=NodeSettings(node=NodeIdentity(id="second")),
            broker=scene.broker.client("second"),
            clock=LoopClock(asyncio.get_running_loop()),
            web=False,
            admin=False,
        )
        async with second:
            await asyncio.sleep(5)
            if how == "the node stops":
                await first.drain(120)
                await first.stop()
            else:
                args = {"seat.move": {"node": "second"}}.get(how, {})
                await scene.ask(how, **args, **({} if how == "node.drain" else {"handle": "dev"}))
            await asyncio.sleep(120)
            assert (await second.status("dev", "a")).answer == "Done."
            assert (minute.begun, minute.cut) == (1, 0)
            assert (second.fleet.owner_of("dev") == "second") or how == "seat.pause"

    school.attend(test, school.COMPANY, minute.install)


@pytest.mark.slow
@pytest.mark.certifies(2421)
def test_a_cancel_of_a_task_that_shares_its_turn_lets_the_request_end():
    minute = Minute()

    async def test(scene):
        await scene.ask("seat.pause", handle="dev")
        for id in "ab":
            await scene.node.send("dev", f"Write story {id}", conversation="c", id=id)
        await scene.ask("seat.resume", handle="dev")
        await asyncio.sleep(5)
        assert (await scene.node.cancel("dev", "a")).note
        await asyncio.sleep(120)
        assert (await scene.node.status("dev", "b")).answer == "Done."
        assert (minute.begun, minute.cut) == (1, 0)

    school.attend(test, school.COMPANY, minute.install)


@pytest.mark.certifies(2420)
def test_a_reservation_whose_write_is_overtaken_by_the_stop_is_not_left():
    async def test(scene):
        store = scene.node.broker.store
        late = []

        def delay(verb):
            write = getattr(store, verb)

            async def on_its_way(*arguments):
                await asyncio.sleep(0.5)
                await write(*arguments)

            async def delayed(bucket, *arguments):
                if bucket != BUDGETS or late:
                    return await write(bucket, *arguments)
                late.append(asyncio.create_task(on_its_way(bucket, *arguments)))
                scene.node.parts.turns.stop_seat("dev", "ada")
                return await asyncio.Future()

            setattr(store, verb, delayed)

        delay("create")
        delay("update")
        await scene.node.send("dev", "Hello", id="a")
        await asyncio.sleep(2)
        await asyncio.gather(*late, return_exceptions=True)
        assert late and (await scene.node.status("dev", "a")).outcome == "stopped"
        assert await tokens(scene) == (0, 0)

    school.attend(test, school.COMPANY + BUDGET)

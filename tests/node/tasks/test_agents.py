"""The tasks of an `agent`: its progress, its colleagues, and what its model reads."""

import asyncio

import pytest

from crewlet.errors import TaskFailed
from tests.agents.handlers.model_server import calls, text
from tests.agents.loop.rig import Rig
from tests.features.knowledge.learning import school
from tests.features.knowledge.learning.test_outsiders import seat_of
from tests.node.callers.office import Office, ask, reply


def seats(office):
    return [asked.seat for asked in office.requests]


@pytest.mark.parametrize("answers_after_s", [0, 3 * 3600])
@pytest.mark.certifies(2102)
def test_a_task_that_waits_for_a_colleague_is_cancelled_and_hears_no_reply(answers_after_s):
    office = Office(lead=[ask("dev"), reply("Asked."), reply("Next.")], dev=[reply("7 USD")])

    async def story():
        await office.verb("seat.pause", handle="dev")
        caller = asyncio.create_task(office.request(id="a", conversation="c"))
        await asyncio.sleep(5)
        status = await office.node.status("lead", "a")
        assert (status.state, status.progress) == ("running", "waits for dev")
        assert (await office.node.cancel("lead", "a")).state == "failed"
        with pytest.raises(TaskFailed, match="cancelled"):
            await asyncio.wait_for(caller, 1)
        office.stop(office.node)
        await asyncio.sleep(5 + answers_after_s)
        await office.start()
        await asyncio.sleep(5)
        before = seats(office).count("lead")
        await office.verb("seat.resume", handle="dev")
        await asyncio.sleep(60)
        assert seats(office).count("lead") == before
        office.scripts["lead"] = [reply("Next.")]
        assert await office.request(id="b", conversation="c") == "Next."

    office.play(story)


def test_a_cancel_stops_the_turn_that_hears_a_colleagues_reply():
    class Slow(Office):
        async def around(self, call, turn):
            if turn.events[0].type == "a2a_message":
                self.ids = turn.task_ids
                await turn.stopping()
            return await call(turn)

    office = Slow(lead=[ask("dev"), reply("Asked.")], dev=[reply("7 USD")])

    async def story():
        caller = asyncio.create_task(office.request(id="a"))
        await asyncio.sleep(10)
        assert office.ids == ("a",)
        await office.node.cancel("lead", "a")
        with pytest.raises(TaskFailed, match="cancelled"):
            await asyncio.wait_for(caller, 5)

    office.play(story)


@pytest.mark.certifies(2107)
def test_no_new_field_reaches_a_model():
    def prompt(**options):
        office = Office(lead=[reply("7 USD")])
        office.answer(**options)
        return str(office.requests[0].messages)

    timed = prompt(id="order-4711", expires_s=600, delay_s=0.001)
    assert not any(word in timed for word in ("4711", "task_id", "expires", "due_at"))
    assert len(timed) == len(prompt())


@pytest.mark.certifies(2102)
def test_an_agent_shows_its_tool_and_makes_no_call_after_a_cancel(monkeypatch):
    rig = Rig(monkeypatch, calls(("look", {})), calls(("comment", {})), text("Done."))

    async def before(operated):
        node = operated.node
        await node.send("dev", "work", id="a")
        await asyncio.sleep(0.5)
        assert (await node.status("dev", "a")).progress == "look"
        await node.cancel("dev", "a")
        await asyncio.sleep(5)
        assert (await node.status("dev", "a")).outcome == "stopped"
        assert [name for name, *_ in rig.made] == ["look"]

    rig.run(before=before, wait_s=5)


@pytest.mark.parametrize("when", ["asked", "approved", "after a reply", "a week before"])
@pytest.mark.certifies(2102)
def test_the_next_task_of_a_conversation_makes_no_call_of_a_cancelled_one(when):
    async def test(scene):
        node = scene.node
        steps = [school.calls(("merge", {"result": "MERGED"}))]
        if when == "after a reply":
            steps.insert(0, school.calls(("a2a_ask", {"handle": "triage", "brief": "Safe?"})))
        scene.main.script = [lambda asked: steps.pop(0) if seat_of(asked) == "dev" else "Yes."] * 9
        await node.send("dev", "Merge", id="a", conversation="c")
        await asyncio.sleep(10)
        (request,) = await scene.ask("todo")
        if when == "approved":
            await scene.ask("seat.pause", handle="dev")
            await scene.ask("run.answer", handle="dev", run_id=request["id"], text="yes")
            await asyncio.sleep(10)
        assert (await node.cancel("dev", "a")).outcome == "stopped"
        await scene.ask("seat.resume", handle="dev")
        if when == "a week before":
            await node.stop()
            await asyncio.sleep(8 * 86400)
            await scene.move("later")
        scene.main.script = ["Sunny."]
        assert (
            await scene.node.request("dev", "Weather?", conversation="c", timeout_s=60) == "Sunny."
        )
        assert not await scene.ask("todo")
        assert not [one for one in scene.main.seen[-1].messages if one["text"] == "MERGED"]

    school.attend(test, school.COMPANY)

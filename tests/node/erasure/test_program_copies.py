"""An agent program's session goes if it has read a lesson or an episode of an erased chat."""

# ruff: noqa: F811 - fixtures of other modules
import asyncio
import itertools

import pytest

from crewlet.features.knowledge.learning.episodes import EPISODES
from crewlet.node.erasure.row import ROWS
from crewlet.node.erasure.service import Erasures
from crewlet.turns.runs.runs import Runs
from tests.agents.programs.company import until
from tests.agents.programs.test_program_turns import after, company  # noqa: F401
from tests.node.erasure import traces
from tests.node.erasure.traces import MARK

pytestmark = [pytest.mark.real, pytest.mark.certifies(3375)]

TOP = {"learning": {"review": False}}
PLANS = {
    "lesson": [{"calls": [["remember", {"key": "diet", "text": MARK}]]}, {}],
    "episode": [{}, {"calls": [["recall", {"query": "allergy"}]]}],
}


@pytest.mark.parametrize("source", PLANS)
def test_the_next_turn_begins_a_session_without_the_copy(company, source, tmp_path):
    async def main():
        async with company(*PLANS[source], {}, top=TOP, memory=True) as acme:
            node = acme.node
            await node.request("dev", f"My allergy is {MARK}.", conversation="ada")
            await until(lambda: EPISODES.rows(node.broker.store, "dev."))
            await node.request("dev", "I am Bob.", conversation="bob")
            assert MARK in str(acme.runs[-1])

            assert (await node.erase("dev", "ada", within_s=120)).state == "done"
            assert await traces.in_broker(node.broker) == []
            assert traces.in_files(node.parts.data) == []
            await node.request("dev", "Who am I?", conversation="bob")
            last = acme.runs[-1]
            assert after(last, "--resume") is None
            assert "I am Bob." in last["stdin"] and MARK not in str(last)

    asyncio.run(main())


@pytest.mark.certifies(3952)
def test_a_program_answers_a_new_conversation_while_an_erasure_waits_for_a_copy(company, tmp_path):
    waits = f"touch {tmp_path}/waiting; while [ ! -e {tmp_path}/go ]; do sleep 0.05; done"
    plans = (PLANS["lesson"][0], {"shell": waits}, {})

    async def main():
        async with company(*plans, top=TOP, max_concurrent=2, memory=True) as acme:
            node = acme.node
            await node.request("dev", f"My allergy is {MARK}.", conversation="ada")
            await node.send("dev", "I am Bob.", conversation="bob")
            await until(lambda: asyncio.sleep(0, (tmp_path / "waiting").exists()))
            try:
                assert (await node.erase("dev", "ada", within_s=0.1)).state == "running"
                await until(lambda: is_held(node))
                assert await node.request("dev", "I am Carl.", conversation="carl") == "done"
                assert MARK not in str(acme.runs[-1]) and await is_held(node)
            finally:
                (tmp_path / "go").touch()
            assert (await node.erase("dev", "ada", within_s=120)).state == "done"
            assert traces.in_files(node.parts.data) == []
            await node.request("dev", "Still Carl.", conversation="carl")
            assert after(acme.runs[-1], "--resume") is not None

    asyncio.run(main())


def take_seats_late(monkeypatch):
    """A node takes no seat until it has led an erasure through a few rounds, or has erased."""
    has_led, rounds = asyncio.Event(), itertools.count()
    recover, lead = Runs.recover, Erasures._lead

    async def recover_late(*args):
        await has_led.wait()
        await recover(*args)

    async def lead_and_count(erasures, *args):
        await lead(erasures, *args)
        (row,) = await ROWS.values(erasures.host.tasks.store)
        if row.stage != "running" or next(rounds) == 2:
            has_led.set()

    monkeypatch.setattr(Runs, "recover", recover_late)
    monkeypatch.setattr(Erasures, "_lead", lead_and_count)


@pytest.mark.parametrize("is_late", [False, True])
def test_a_program_that_has_outlasted_its_node_ends_its_turn_before_the_erasing(
    company, tmp_path, is_late, monkeypatch
):
    waits = f"touch {tmp_path}/waiting; while [ ! -e {tmp_path}/go ]; do sleep 0.05; done"

    async def main():
        async with company(PLANS["lesson"][0], {"shell": waits}, {}, top=TOP, memory=True) as acme:
            await acme.node.request("dev", f"My allergy is {MARK}.", conversation="ada")
            await acme.node.send("dev", "I am Bob.", conversation="bob", id="b")
            await until(lambda: asyncio.sleep(0, (tmp_path / "waiting").exists()))
            try:
                assert (await acme.node.erase("dev", "ada", within_s=0.1)).state == "running"
                await until(lambda: is_held(acme.node))
                if is_late:
                    take_seats_late(monkeypatch)
                await acme.moved("n1")
                await until(lambda: asyncio.sleep(0, acme.node.turns.running("dev")))
                assert [row.stage for row in await ROWS.values(acme.node.broker.store)] == [
                    "running"
                ]
            finally:
                (tmp_path / "go").touch()
            await acme.node.request("dev", "Who am I?", conversation="bob")
            assert (await acme.node.status("dev", "b")).answer == "done"
            assert len(acme.runs) == 3 and MARK not in str(acme.runs[-1])
            assert traces.in_files(acme.node.parts.data) == []

    asyncio.run(main())


async def is_held(node):
    return any(row.held for row in await ROWS.values(node.broker.store))

"""An erasure removes what earlier releases have stored, or says that it cannot."""

import asyncio
import subprocess
import sys

import pytest

from crewlet import Node
from crewlet.agents.models.scripted import ScriptedModel, standing_in
from tests.node.erasure import traces
from tests.node.erasure.traces import MARK
from tests.node.operated import Operated
from tests.released.checkout import LAST_RELEASE, WITH_MIGRATION, checkout, environment

pytestmark = [pytest.mark.real, pytest.mark.certifies(3375)]

COMPANY = """
name: Desk
learning: {review: false}
models: {m: {openai: m, base_url: "http://scripted.invalid/v1", context_tokens: 99000}}
roles: [{name: lead, handler: {agent: {models: [m]}}}]
"""
OLD = f"""
import asyncio
from crewlet import Node
from crewlet.agents.models.scripted import ScriptedModel, Step, standing_in
from crewlet.broker.coordination.store import MEMORY

model = ScriptedModel(
    Step("remember", dict(key="diet", text="No {MARK}.")), "Noted.",
    Step("recall", dict(query="allergy")), "Hi.",
)

async def main():
    async with Node("company.yaml", data="data", web=False) as node:
        await node.request("lead", "My allergy is {MARK}.", conversation="ada")
        while not await node.broker.store.list(MEMORY, "lead.episodes."):
            await asyncio.sleep(0.05)
        await node.request("lead", "I am Bob.", conversation="bob")
    assert str(model.requests[-1].messages).count("{MARK}") == 2

async def with_model():
    with standing_in(model):
        await main()

asyncio.run(with_model())
"""


@pytest.mark.parametrize("release", [WITH_MIGRATION, LAST_RELEASE])
@pytest.mark.certifies(3956)
def test_a_log_of_an_earlier_release_loses_its_copies_and_goes_on(release, tmp_path):
    (tmp_path / "company.yaml").write_text(COMPANY)
    env = environment(checkout(tmp_path / "old", release))
    subprocess.run([sys.executable, "-c", OLD], cwd=tmp_path, env=env, check=True, timeout=200)
    model = ScriptedModel("Bob.")

    async def main():
        with standing_in(model):
            async with Node(tmp_path / "company.yaml", data=tmp_path / "data", web=False) as node:
                assert (await node.erase("lead", "carl", within_s=120)).state == "done"
                shown = str(
                    await Operated(node).ask("seat.log", handle="lead", conversation="chat:bob")
                )
                assert shown.count(MARK) == 2 and "<lesson:" not in shown
                assert (await node.erase("lead", "ada", within_s=120)).state == "done"
                assert await traces.in_broker(node.broker) == []
                assert await node.request("lead", "Who am I?", conversation="bob") == "Bob."

    asyncio.run(main())
    asked = str(model.requests[-1].messages)
    assert "I am Bob." in asked and MARK not in asked


OLD_TASKS = f"""
import asyncio
from crewlet import Node

async def answer(turn):
    return await turn.step("find", lambda key: turn.text)

async def main():
    async with Node("company.yaml", turn=answer, data="data", web=False) as node:
        await node.request("code", "{MARK}", conversation="ada", id="a")
        await node.request("code", "{MARK}", conversation="ada")
        await node.request("code", "of bob", conversation="bob", id="b")

asyncio.run(main())
"""


@pytest.mark.certifies(3950)
def test_tasks_of_the_last_release_are_found_by_their_events_or_counted(tmp_path):
    (tmp_path / "company.yaml").write_text("{name: Shop, roles: [{name: code}]}")
    env = environment(checkout(tmp_path / "old", LAST_RELEASE))
    subprocess.run(
        [sys.executable, "-c", OLD_TASKS], cwd=tmp_path, env=env, check=True, timeout=200
    )

    async def main():
        company, data = tmp_path / "company.yaml", tmp_path / "data"
        async with Node(company, turn=lambda turn: "", data=data, web=False) as node:
            assert (await node.erase("code", "ada")).state == "done"
            assert await traces.in_broker(node.broker) == traces.in_files(data / "record") == []
            async for page in node.broker.events_after(0):
                await node.broker.erase_events([position for position, _ in page])
            assert (await node.erase("code", "bob")).state == "partial"

    asyncio.run(main())

"""The status and the cancel of a task, for the real Claude Code and the real frameworks."""

# ruff: noqa: F401, F811 - fixtures of other files
import asyncio
import threading
import uuid
from contextlib import suppress

import psutil
import pytest

from crewlet.errors import TaskFailed
from tests.agents.programs.company import until
from tests.agents.workspaces.conftest import origin
from tests.real import test_adapters as adapters
from tests.real.test_adapters import _libraries
from tests.real.test_programs import COMMENTS, in_loop, model, start
from tests.real.vendor_server import shell

each = pytest.mark.parametrize(
    "make", [adapters.with_pydantic_ai, adapters.with_langgraph, adapters.with_openai_agents]
)


@pytest.fixture
def name():
    return "claude"


async def reaches(node, handle, id, **wanted):
    seen = []

    async def has():
        seen[:] = [await node.status(handle, id)]
        return (
            all(getattr(seen[0], key) == value for key, value in wanted.items())
            or seen[0].has_ended
        )

    with suppress(TimeoutError):
        await until(has, poll_s=0.1)
    assert {key: getattr(seen[0], key) for key in wanted} == wanted, seen[0]


@in_loop
async def test_claude_code_shows_its_tool_and_ends_with_a_cancel(start, name, model, origin):
    seconds = f"600.{uuid.uuid4().int % 10**6}"

    async def is_gone():
        return not any(
            seconds in one.info["cmdline"]
            for one in psutil.process_iter(["cmdline"])
            if one.info["cmdline"]
        )

    model.script = [shell(name, f"python3 -c 'import time; time.sleep(600)' {seconds}"), "Next."]
    async with start(workspace={"repo": str(origin), "sandbox": "required"}) as acme:
        node = acme.node
        await node.send("dev", "wait", id="a")
        await node.send("dev", "never", id="b")
        await reaches(node, "dev", "a", state="running", progress="Bash")
        assert (await node.cancel("dev", "b")).state == "failed"
        await node.cancel("dev", "a")
        await reaches(node, "dev", "a", state="failed", outcome="stopped", reason="cancelled")
        await until(is_gone)
        assert await node.request("dev", "go on", id="c") == "Next."
        assert len(model.requests) == 2 and all(run.over for run in await node.runs.all())


@in_loop
async def test_a_cancel_withdraws_what_claude_code_has_asked_a_person(start, model):
    model.script = [COMMENTS, "I wait for the approval."]
    async with start(board={"approve": ["comment"]}, top={"approvers": ["boss"]}) as acme:
        node = acme.node
        await node.send("dev", "comment", id="a", conversation="c")
        await reaches(node, "dev", "a", state="running", progress="waits for boss")
        assert (await node.cancel("dev", "a")).outcome == "stopped"
        model.script = ["Next."]
        assert await node.request("dev", "go on", id="b", conversation="c") == "Next."
        assert acme.board == await acme.ask("todo") == []


@each
def test_an_adapter_shows_its_tool_and_ends_with_a_cancel(make):
    made = []
    asked, release = threading.Event(), threading.Event()

    def slow(_):
        asked.set()
        release.wait(60)
        return "too late"

    async def main():
        has_looked = asyncio.Event()

        async def customer():
            await has_looked.wait()

        tools = {"billing__customer": customer, "billing__refund": lambda usd: made.append(usd)}
        look = adapters.call(("billing__customer", {}))
        refund = adapters.call(("billing__refund", {"usd": 5}))
        async with adapters.shop(make, look, refund, "Hello.", slow, **tools) as (co, vendor):
            node = co.node
            await node.send("support", "refund Kim", id="a", conversation="kim")
            await reaches(node, "support", "a", state="running", progress="billing__customer")
            has_looked.set()
            await reaches(node, "support", "a", progress="waits for an operator")
            assert (await node.cancel("support", "a")).outcome == "stopped"
            assert await node.request("support", "hello", conversation="kim") == "Hello."
            assert (made, len(vendor.seen), await co.ask("todo")) == ([], 3, [])

            answer = asyncio.create_task(node.request("support", "think", id="b"))
            assert await asyncio.to_thread(asked.wait, 50)
            await node.cancel("support", "b")
            with pytest.raises(TaskFailed, match="cancelled"):
                await answer
            release.set()

    asyncio.run(main())

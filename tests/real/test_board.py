"""The real Claude Code reads a comment on its item, and ends when the item is dropped."""

# ruff: noqa: F401, F811 - fixtures of other modules
import pytest

from tests.agents.programs.company import until
from tests.agents.programs.detached import (
    PUSH,
    WAIT,
    in_loop,
    leftovers,
    model,
    pushed,
    start,
    waiting,
    workspace,
)
from tests.agents.workspaces.conftest import origin, sh, site
from tests.node.operated import Operated
from tests.real.test_detached_runs import program

pytestmark = [pytest.mark.real, pytest.mark.parametrize("program", ["claude"], indirect=True)]


def write(acme, verb, **args):
    return Operated(acme.node).ask("state.write", verb=verb, args=args)


@pytest.mark.certifies(860)
@pytest.mark.parametrize("restarts", [False, True])
@in_loop
async def test_a_dropped_item_is_kept_as_a_local_commit(
    program, model, start, origin, tmp_path, restarts
):
    model.steps = [program.shell(f"echo half > half.txt; {WAIT}; {PUSH}"), "Done."]
    async with start(top={"project": "ENG"}) as acme:
        await write(acme, "work.new", title="Mend it", assignee="dev")
        await acme.waits()
        (checkout,) = waiting(tmp_path / "n1")
        if restarts:
            await acme.ask("seat.pause", handle="dev")
            await acme.node.stop()
            acme.node = acme._make_node("n1")
            await acme.node.start()
        await write(acme, "work.set", key="ENG-1", state="dropped")
        if restarts:
            await acme.ask("seat.resume", handle="dev")
        else:
            acme.go()  # the push races with the stop
        await acme.outcome("stopped")
        assert (pushed(origin), len(model.requests)) == (([], 0), 1)
        assert "closed ENG-1 as dropped" in sh(checkout, "git log -1 --format=%b -- half.txt")
        assert leftovers(tmp_path / "n1") == []


@pytest.mark.certifies(863)
@in_loop
async def test_a_comment_reaches_the_running_program(program, model, start):
    model.steps = [program.shell(WAIT), "Done."]
    async with start(top={"project": "ENG"}) as acme:
        await write(acme, "work.new", title="Mend it", assignee="dev")
        await acme.waits()
        await write(acme, "work.comment", key="ENG-1", text="Make it green")
        acme.go()
        await until(lambda: acme.recorded("turn_trigger_skipped"), 100)
        assert [one.count("Make it green") for one in model.requests] == [0, 1]

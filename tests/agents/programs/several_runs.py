"""Scenarios of a seat with several runs. A test module provides the fixture `program`."""

import asyncio
import json

import pytest

from crewlet.agents.programs.run_folder import RunFolder
from tests.agents.programs.detached import PUSH, WAIT, WITHIN_S, go_on, leftovers, pushed, waiting
from tests.end_to_end import harness


@pytest.mark.real
@pytest.mark.certifies(596, 883, 885)
def test_two_runs_survive_a_kill_on_a_node_with_one_slot(
    program, model, workspace, origin, tmp_path
):
    """An urgent item waits meanwhile. It must not keep the runs from their turns."""
    model.steps = [program.shell(WAIT), program.shell(PUSH), "done"]
    dev = {"name": "Dev", "handler": program.handler(model.url), "workspace": workspace}
    roles = [dev | {"max_concurrent": 3}, {"name": "Ops", "handler": {"command": ["true"]}}]
    text = json.dumps({"name": "Acme", "project": "ENG", "roles": roles})
    company = harness.Company(tmp_path, text)
    (settings := tmp_path / "node.yaml").write_text("node: {max_concurrent: 1}")
    node = company.start("--node", str(settings))

    def assign(priority):
        item = {"title": "Mend it", "assignee": "dev", "priority": priority}
        node.call("state.write", verb="work.new", args=item)

    def count(kind):
        return len(node.events(kind))

    try:
        assign("low")
        assign("normal")
        harness.until(lambda: len(waiting(company.data)) == 2, WITHIN_S)
        assign("urgent")
        node.send("ops", "needs the only slot")
        harness.until(lambda: count("agent_turn_completed"), WITHIN_S)
        harness.until(lambda: node.call("seat.waiting", handle="dev"), WITHIN_S)
        before = {turn["turn_id"] for turn in node.call("status")[0]["running"]}
        node.kill()
        node = company.start("--node", str(settings))

        def running():
            return {turn["turn_id"] for turn in node.call("status")[0]["running"]}

        harness.until(lambda: running() == before, WITHIN_S)
        assert len(before) == len(model.requests) == 2
        model.steps[0] = program.shell("true")
        go_on(company.data)
        harness.until(lambda: count("sandbox_run_completed") == 3, WITHIN_S)
        harness.until(lambda: not leftovers(company.data), WITHIN_S)
        assert (count("sandbox_run_started"), count("sandbox_run_failed")) == (3, 0)
    finally:
        node.end()
        for place in company.data.glob("runs/*/"):
            asyncio.run(RunFolder(company.data, place.name).clear())
        print(company.log.read_text()[-6000:])  # shown if the test fails
    assert pushed(origin)[1] == 3 and len(model.requests) == 9
    assert len(list(company.data.glob("programs/dev~*"))) == 3

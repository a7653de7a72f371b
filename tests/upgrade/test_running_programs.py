"""A program that the last release has started goes on under today's node."""

# ruff: noqa: F401, F811 - fixtures of other modules
import asyncio
import json

import pytest

from crewlet import Client
from crewlet.agents.programs.run_folder import RunFolder
from tests.agents.programs.detached import (
    PUSH,
    WAIT,
    WITHIN_S,
    go_on,
    leftovers,
    model,
    pushed,
    stand_in,
    waiting,
    workspace,
)
from tests.agents.workspaces.conftest import needs_bwrap, origin, site
from tests.doubles import Answer
from tests.end_to_end.harness import Company, until
from tests.released.checkout import LAST_RELEASE, checkout, environment

pytestmark = [pytest.mark.real, pytest.mark.long, pytest.mark.timeout(300), needs_bwrap]


@pytest.mark.parametrize(
    "keys", [("repo", "token"), ("repo", "token", "network", "read")], ids=["open", "closed"]
)
def test_a_run_survives_the_upgrade(keys, model, workspace, origin, tmp_path, cleanup):
    """Without `network`, the release gives the run an open sandbox."""
    model.steps = [*(Answer(calls=[("Bash", {"command": line})]) for line in (WAIT, PUSH)), "done"]
    program = {"program": "claude", "executable": str(stand_in(tmp_path))}
    handler = program | {"key": "${DEV_KEY}", "base_url": model.url}
    dev = {"name": "Dev", "handler": handler, "workspace": {key: workspace[key] for key in keys}}
    company = Company(tmp_path, json.dumps({"name": "Acme", "roles": [dev]}))
    cleanup.callback(lambda: asyncio.run(RunFolder(company.data, "dev").clear()))

    old = company.start(env=environment(checkout(tmp_path / "release", LAST_RELEASE)))
    cleanup.callback(old.kill)
    old.call("send", handle="dev", text="fix it", id="fix")
    until(lambda: waiting(company.data), WITHIN_S)
    old.process.terminate()
    old.process.wait(WITHIN_S)

    with company.running():
        go_on(company.data)
        answer = Client(company.data).request("dev", "fix it", id="fix", timeout_s=WITHIN_S)
        until(lambda: not leftovers(company.data), WITHIN_S)
    assert answer == "done"
    assert pushed(origin) == (["Mended"], 1)
    assert len(model.requests) == 3

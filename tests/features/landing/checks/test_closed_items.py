"""A closed item's checkout goes, on a real node."""

import asyncio
from pathlib import Path

import pytest

from tests.agents.programs.company import Company, running, until
from tests.agents.workspaces.conftest import origin, sh  # noqa: F401 - a fixture
from tests.node.operated import Operated

pytestmark = [pytest.mark.real, pytest.mark.certifies(356)]


def test_closing_an_item_frees_its_checkout_and_saves_its_work(tmp_path, origin, monkeypatch):  # noqa: F811
    monkeypatch.setattr("crewlet.features.landing.checks.background.closed.SWEEP_EVERY_S", 0.2)
    handler = {"command": ["sh", "-c", 'echo x > "$CREWLET_WORKSPACE/draft"']}
    workspace = {"repo": str(origin), "sandbox": "off"}

    async def main():
        async def saved():
            return list(tmp_path.glob("n1/workspaces/seats/dev/*.saved"))

        company = Company(tmp_path, handler, workspace=workspace, top={"project": "ENG"})
        async with running(company) as acme:
            for count in (1, 2):
                await Operated(acme.node).ask(
                    "state.write",
                    verb="work.new",
                    args={"title": f"Job {count}", "assignee": "dev"},
                )
                await acme.ended(count)
            await acme.ask("seat.pause", handle="dev")
            await Operated(acme.node).ask(
                "state.write", verb="work.set", args={"key": "ENG-2", "state": "dropped"}
            )
            await until(saved)
            return await acme.ask("workspace.ls")

    still_open, closed = asyncio.run(main())
    assert Path(still_open["path"], "draft").exists()
    assert sh(origin, f"git fetch -q {closed['path']}; git show FETCH_HEAD:draft") == "x"

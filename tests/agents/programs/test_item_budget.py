"""An item's budget stops a program too."""

import json

import pytest

from tests.agents.programs.company import until
from tests.agents.programs.test_program_turns import company, in_loop  # noqa: F401
from tests.node.operated import Operated

pytestmark = pytest.mark.real


@in_loop
async def test_a_program_waits_for_a_larger_budget_and_then_gets_its_message(company):  # noqa: F811
    async with company(more={"max_cost_usd": 0.4}) as acme:
        with_tracker = {**json.loads(acme.company.source_text), "project": "ENG"}
        await acme.ask("apply", text=json.dumps(with_tracker))
        item = {"title": "Dig", "assignee": "dev", "budget_usd": 0.25}
        await Operated(acme.node).ask("state.write", verb="work.new", args=item)
        await acme.ended(1)
        await Operated(acme.node).ask(
            "state.write", verb="work.comment", args={"key": "ENG-1", "text": "Deeper"}
        )
        (row,) = await until(lambda: acme.ask("todo"), 60)
        assert (row["tool"], len(acme.runs)) == ("item.raise_budget", 1)
        await acme.ask("run.answer", handle="dev", run_id=row["id"], text="yes")
        await acme.ended(3)
    assert "Deeper" in acme.runs[-1]["stdin"]

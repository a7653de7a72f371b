"""A stand-in program under a check. The node is in this process, so mutants reach it."""

# ruff: noqa: F401, F811 - fixtures of other files
import asyncio

import pytest

from tests.agents.programs.test_program_turns import company
from tests.agents.workspaces.conftest import origin, sh

pytestmark = pytest.mark.real

FINISH = [["workspace_finish", {}]]


def pushes(script, **more):
    return {"shell": f"{script}; git add .; git commit -qm Work; git push -q", **more}


def play(company, origin, *plan):
    """Return the verdict, and the numbers of model requests and of commits on the base."""
    check = "! grep BUG README"
    workspace = {"repo": str(origin), "sandbox": "off", "check": check, "merge": "auto"}
    workspace["push"] = ["refs/*"]

    async def main():
        async with company(*plan, more={"max_cost_usd": 0.03}, workspace=workspace) as acme:
            await acme.ask("send", handle="dev", text="Fix it")
            await acme.ended(1)
            (checked,) = await acme.recorded("work_checked")
        return checked.value("verdict", str, ""), len(acme.vendor.seen)

    return *asyncio.run(main()), int(sh(origin, "git rev-list --first-parent --count trunk"))


@pytest.mark.certifies(841, 843)
def test_all_tries_of_a_program_share_its_max_cost_usd(company, origin):
    first = pushes("echo BUG > README", requests=[1000] * 2)  # of 0.01 USD each
    assert play(company, origin, first, {"requests": [1000] * 5}) == ("failed", 3, 1)


@pytest.mark.certifies(845)
@pytest.mark.parametrize(
    ("name", "result"),
    [("NOTES", ("merged", 0, 2)), ("AGENTS", ("passed", 0, 1))],
    ids=["notes", "agents"],
)
def test_auto_leaves_only_instructions_to_a_person(company, origin, name, result):
    assert play(company, origin, pushes(f"echo Hello > {name}.md", calls=FINISH)) == result


def test_a_programs_push_is_no_claim(company, origin):
    assert play(company, origin, pushes("echo Hello > NOTES.md")) == ("passed", 0, 1)

"""A handler without a model gets a new branch for each reply of a colleague."""

import pytest

from tests.agents.workspaces.conftest import sh
from tests.features.landing.checks.embedded import embedded

pytestmark = pytest.mark.real

COMMIT = "git add .; git -c user.name=Dev -c user.email=dev@example.org commit -qm Work"


async def dev(turn):
    """Its task, and then each reply, has the next steps."""
    name, _, rest = turn.events[0].body.rpartition("steps ")[2].strip().partition(" ")
    if name != "-":
        sh(turn.workspace, f"echo one > {name}.txt; {COMMIT}; git push origin HEAD")
    return await turn.ask("qa", f"steps {rest}") if rest else "Done."


async def qa(turn):
    return "steps " + turn.events[0].body.rpartition("steps ")[2]


def seats():
    auto = {"check": "true", "merge": "auto", "push": ["refs/*"]}
    return {
        "dev": {**auto, "role": {"handler": {"python": f"{__name__}:dev"}}},
        "qa": {"role": {"handler": {"python": f"{__name__}:qa"}}},
    }


def asks_about(shop, name):
    return [one for one in shop.call("todo") if f"{name}.txt" in one["arguments"]]


@pytest.mark.parametrize("steps", ["a b", "a - b"])
@pytest.mark.certifies(2256)
def test_auto_merges_no_second_half_alone(steps):
    with embedded(seats()) as shop:
        shop.call("send", handle="dev", text=f"steps {steps}")
        shop.wait(lambda: asks_about(shop, "b") or shop.has("dev", "b.txt"))
        assert not shop.has("dev", "b.txt")
        assert "It lacks the task's work on" in asks_about(shop, "b")[0]["arguments"]


def test_auto_merges_work_that_only_follows_the_reply():
    with embedded(seats()) as shop:
        shop.call("send", handle="dev", text="steps - b")
        shop.wait(lambda: shop.has("dev", "b.txt"))

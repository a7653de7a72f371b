"""A merged branch is deleted after a week, if the base still has all of it."""

from datetime import timedelta

import pytest

from crewlet.features.landing.checks.background import upkeep
from tests.agents.workspaces.conftest import needs_bwrap
from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.shop import work
from tests.features.landing.checks.test_own_work import AUTO, A, go_on, merged

pytestmark = [pytest.mark.real, pytest.mark.certifies(990), needs_bwrap]

BRANCH = "crewlet/dev/eng-1"


@pytest.fixture
def shop():
    with embedded({"dev": AUTO}) as shop:
        shop.after(shop.file("dev", *work(A)))
        yield shop


def branches_after(shop, days):
    now = shop.host.clock.now() + timedelta(days=days)
    shop.on_node(upkeep.delete_merged_branches(shop.host, shop.host.workspaces(), now))
    return shop.git("dev", "git branch --format='%(refname:short)'").split()


def test_a_merged_branch_goes_after_a_week_and_its_item_can_go_on(shop):
    shop.git("dev", "git branch crewlet/dev/eng-9")
    assert BRANCH in branches_after(shop, 6.9)
    assert branches_after(shop, 7.1) == ["crewlet/dev/eng-9", "main"]
    assert list(shop.diff("dev", "ENG-1")) == ["a.txt"]
    go_on(shop, "ENG-1", *work("echo b > b.txt"))
    assert merged(shop, "ENG-1") == ["b.txt"]


@pytest.mark.parametrize(
    "person",
    [
        "git reset -q --hard HEAD~",
        f"git switch -q {BRANCH}; git commit -q --allow-empty -m More; git switch -q main",
        f"git switch -q {BRANCH}",
    ],
    ids=["undone", "continued", "checked-out"],
)
def test_a_branch_that_is_still_needed_stays(shop, person):
    shop.git("dev", person)
    assert BRANCH in branches_after(shop, 8)

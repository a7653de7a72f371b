"""A person sees an item's pull request, and what it waits for."""

import pytest

from tests.agents.workspaces.conftest import needs_bwrap
from tests.features.landing.checks.shop import work
from tests.features.landing.forge.rig import on_github
from tests.features.landing.forge.team import working

pytestmark = [pytest.mark.long, pytest.mark.real, needs_bwrap]


def test_the_inbox_and_the_item_link_the_pull_request(open_tab, tmp_path):
    with on_github(tmp_path) as forge, working(forge, protection={"approvals": 1}) as team:
        key, _ = team.hand_over(*work("echo 1 > a.txt"))
        team.ci(key)
        team.until_waits(key, "an approving review")
        tab = open_tab(team)
        for name, path in (("inbox", "/"), ("item", f"/work/{key}")):
            main = tab.go(path)
            main.get_by_text("an approving review").first.wait_for()
            link = main.get_by_role("link", name="Pull request 2")
            assert link.get_attribute("href") == forge.pull(2)["html_url"]
            tab.shot(f"pull-request-{name}")
        tab.page.goto("about:blank")  # before the node stops

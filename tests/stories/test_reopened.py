"""An issue goes on after a squash, on GitHub's double."""

# ruff: noqa: F401, F811 - a fixture
from datetime import timedelta

import pytest

from crewlet.features.landing.checks.background import upkeep
from tests.features.landing.checks.shop import claim, work
from tests.features.landing.forge import reopening
from tests.features.landing.forge.team import working
from tests.stories.test_pull_requests import forge

pytestmark = pytest.mark.real


@pytest.fixture
def team(forge):
    forge.push("main", reopening.SETTINGS)
    with working(forge) as team:
        yield team


@pytest.mark.certifies(953, 1550)
def test_a_correction_is_merged_whole(team):
    reopening.takes_back_a_part_and_merges_the_base(team, *reopening.merged(team))


@pytest.mark.certifies(1550)
def test_a_line_goes_back_and_forth(team):
    key, issue = reopening.merged(team)
    reopening.takes_back_a_part(team, key, issue)
    reopening.correct(team, key, issue, reopening.setting("timeout", 1))
    assert reopening.settings(team) == "timeout=1 retries=3 level=info"


@pytest.mark.certifies(1551)
def test_auto_asks_if_the_agent_merges_its_old_commits_with_the_base(team):
    key, issue = reopening.merged(team)
    old = f"git reset -q --hard {team.work(key)['head']}"
    edits = f"{reopening.setting('timeout', 5)}; {reopening.setting('level', 'debug')}"
    script = f"{old}; {edits}; git commit -qam Correct; git merge origin/main"
    reopening.reopen(team, key, issue, *work(script))
    team.ci(key)
    team.wait(lambda: team.waiting(key) or team.work(key)["state"] == "merged")
    assert reopening.settings(team) == "timeout=1 retries=3 level=info"
    why = team.waiting(key)[0]["check"]
    assert why.count("may have undone its changes to app.txt") == 1
    assert "It may lack a part of the agent's change" in why  # the reopening alone would ask too


@pytest.mark.certifies(1553)
def test_a_post_has_the_verdict_of_its_own_turn(team):
    key, issue = reopening.merged(team)
    reopening.reopen(team, key, issue, claim(), "The timeout is 5 again.")
    [post] = team.wait(lambda: [one for one in team.forge.comments(issue) if "5 again" in one])
    assert "Nothing to check" in post
    assert "Merged" not in post


@pytest.mark.certifies(1575)
def test_the_agent_answers_where_the_person_looks(forge):
    forge.push("main", reopening.SETTINGS)
    with working(forge, protection={"approvals": 1}) as team:
        reopening.answers_where_the_person_looks(team)


@pytest.mark.certifies(990)
@pytest.mark.parametrize("is_continued", [False, True])
def test_a_squashed_branch_goes_after_a_week(team, is_continued):
    key, _ = reopening.merged(team)
    branch = team.work(key)["branch"]
    team.merge_other(reopening.setting("timeout", 2))
    if is_continued:
        team.forge.push(branch, reopening.setting("timeout", 5))
    later = team.host.clock.now() + timedelta(days=8)
    team.on_node(upkeep.delete_merged_branches(team.host, team.host.workspaces(), later))
    assert bool(team.forge.server.git.tip(branch)) == is_continued

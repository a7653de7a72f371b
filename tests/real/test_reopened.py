"""An issue goes on after each kind of merge, on the real Gitea and on GitHub's double."""

# ruff: noqa: F401, F811 - fixtures
import pytest

from tests.features.landing.checks.shop import work
from tests.features.landing.forge import reopening
from tests.features.landing.forge.rig import HURRIED
from tests.features.landing.forge.team import working
from tests.real.forges import forge, gitea, gitea_server, github
from tests.upgrade.test_latest_formats import hurried, old


@pytest.fixture(params=["merge", "squash", "rebase"], autouse=True)
def _method(request, forge):
    forge.merge_by(request.param)
    forge.push("main", reopening.SETTINGS)


@pytest.mark.certifies(953, 1550)
@pytest.mark.parametrize("by", ["node", "person"])
def test_main_has_what_the_agent_meant(forge, by):
    with working(forge) as team:
        reopening.takes_back_a_part(team, *reopening.merged(team, by))


@pytest.mark.certifies(953, 1550)
@pytest.mark.parametrize("by", ["node", "person"])
def test_main_has_what_the_agent_meant_after_it_has_merged_the_base(forge, by):
    with working(forge) as team:
        edited = reopening.setting("timeout", 2)
        reopening.takes_back_a_part_and_merges_the_base(team, *reopening.merged(team, by), edited)


@pytest.mark.parametrize("_method", ["squash"], indirect=True)
def test_the_agent_answers_where_the_person_looks(forge):
    with working(forge, protection={"approvals": 1}) as team:
        reopening.answers_where_the_person_looks(team)


@pytest.mark.certifies(1550)
def test_an_item_that_a_release_has_merged(forge, old):
    with working(forge, env=hurried(old)) as team:
        key, issue = reopening.merged(team)
        team.use(HURRIED)
        team.restart()
        reopening.takes_back_a_part_and_merges_the_base(team, key, issue)


@pytest.mark.certifies(1551, 1552)
@pytest.mark.parametrize("turn", ["ends", "runs"])
def test_a_late_commit_is_named_and_lands_with_the_next_work(forge, turn):
    with working(forge) as team:
        key, issue = reopening.merged_during_a_turn(team, turn_ends=turn == "ends")
        reopening.shows_a_late_commit_as_not_merged(team, key)
        reopening.reopen(team, key, issue, *work(reopening.setting("timeout", 5)))
        team.ci(key)
        team.say(key, "yes")  # `auto` asks, because a person has commented on the work
        team.landing(key, "merged")
        assert reopening.settings(team) == "timeout=5 retries=3 level=info"
        assert team.on_main("e.txt") == "e"

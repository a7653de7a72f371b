"""The pull request of an item's branch follows the item."""

import pytest

from crewlet.agents.workspaces.service import branches_of
from tests.features.supervision.board.team import COMPANY, in_team, writes

ON_GITHUB = COMPANY + 'integrations: {github: {secret: "${SECRET}"}}\n'
for name in ("Ada", "Dev"):
    ON_GITHUB = ON_GITHUB.replace(name, f"{name}, contact: {{github_login: {name.lower()}}}")
SHORT, LONG = branches_of("dev", "tracker:ENG-1")


async def fail_ci(team, branch=SHORT):
    run = {"conclusion": "failure", "pull_requests": [{"number": 7}], "head_branch": branch}
    await team.hook("workflow_run", {"action": "completed", "workflow_run": run}, "dev", 7, 5)


@pytest.mark.parametrize(
    ("acts", "branch", "works"),
    [
        ([{"state": "dropped"}], SHORT, False),
        ([{"state": "dropped"}], LONG, False),
        ([{"assignee": "ada"}], SHORT, False),
        ([{"state": "dropped"}, {"state": "todo"}], SHORT, True),
        ([{"state": "done"}], SHORT, True),
        ([{"state": "dropped"}], "crewlet/dev/eng-2", True),
    ],
)
def test_failed_ci_is_mended_only_while_the_work_is_wanted(acts, branch, works):
    async def test(team):
        await team.new(assignee="dev")
        for act in acts:
            await team.set(**act)
        before = len(team.asked())
        await fail_ci(team, branch)
        assert (len(team.asked()) > before) is works

    in_team(test, company=ON_GITHUB)


@pytest.mark.certifies(874)
def test_a_drop_stops_the_running_turn_and_a_person_can_ask_again():
    async def test(team):
        await team.new(assignee="dev", wait_s=20)
        await fail_ci(team)
        before = len(team.written)
        assert team.running()
        await team.set(state="dropped", wait_s=20)
        assert len(team.written) == before
        pull = {"number": 7, "head": {"ref": SHORT}, "user": {"login": "dev"}}
        comment = {"id": 1, "body": "@dev finish this line", "user": {"login": "ada"}}
        said = {"action": "created", "pull_request": pull, "comment": comment}
        await team.hook("pull_request_review_comment", said, "ada", 7, 20)
        assert len(team.written) > before

    in_team(test, writes, company=ON_GITHUB)

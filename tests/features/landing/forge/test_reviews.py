"""Reviews of work for GitHub's double, by `workspace.reviewer` and by a person, on a real node."""

import pytest

from tests.agents.workspaces.conftest import needs_bwrap
from tests.features.landing.checks.reviewing import Pair, approves, sends_back
from tests.features.landing.checks.shop import mend, work
from tests.features.landing.forge.rig import on_github
from tests.features.landing.forge.team import working

pytestmark = [pytest.mark.long, pytest.mark.real, needs_bwrap]


@pytest.mark.certifies(1160, 1161)
def test_a_pull_request_is_opened_and_merged_only_after_the_reviewers_yes(tmp_path):
    with on_github(tmp_path) as forge, working(forge, reviewer="critic") as team:
        author = [*work("echo 42 > a.txt"), *mend("echo two > a.txt"), *mend("echo three > a.txt")]
        critic = [*sends_back("42 is hard-coded."), *approves(), *approves()]
        team.call("seat.pause", handle="critic")
        key = team.file("ada")
        team.plans[key] = pair = Pair(key, author, critic)
        team.write("work.set", key=key, assignee="dev")
        team.until_waits(key, "a review by critic")
        assert team.pulls(key) == []

        team.call("seat.resume", handle="critic")
        pull = team.pull(key)
        assert "42 is hard-coded." in pair.of_author[4]
        assert "+two" in pair.of_critic[2]

        team.after(key, turns=4)
        team.call("seat.pause", handle="critic")
        team.ci(key, "failure", "expected three")
        team.until_waits(key, "a review by critic")
        forge.status(team.work(key)["head"], "success")
        reads = forge.reads[f"pulls/{pull}"]
        team.wait(lambda: forge.reads[f"pulls/{pull}"] >= reads + 6)
        assert team.on_main("a.txt") == ""

        team.call("seat.resume", handle="critic")
        team.until_state(key, "done")
        assert team.on_main("a.txt") == "three"
        assert len(team.pulls(key)) == 1


def test_a_requested_change_needs_no_person_until_the_agent_has_made_it(tmp_path):
    def needs_person():
        return key in [one["id"] for one in team.call("report")[0]["needs_you"]]

    with on_github(tmp_path) as forge, working(forge, protection={"approvals": 1}) as team:
        key, _ = team.hand_over(*work("echo one > a.txt"), *work("echo two > a.txt"))
        team.ci(key)
        team.until_waits(key, "an approving review")
        team.call("seat.pause", handle="dev")
        forge.request_changes("ada", team.pull(key), "Write two", [])
        team.until_waits(key, "dev to read")
        team.wait(lambda: any(one["waiting"] for one in team.call("seats")))
        assert not needs_person()

        with team.holding():
            team.call("seat.resume", handle="dev")
            team.landing(key, "pushed")
            assert not needs_person()

        team.ci(key)
        team.until_waits(key, "a new review by ada")
        assert needs_person()


def test_a_yes_that_cannot_merge_yet_says_why_where_the_person_looks(tmp_path):
    keys = {"merge": "ask", "protection": {"approvals": 1}}
    with on_github(tmp_path) as forge, working(forge, **keys) as team:
        key, issue = team.hand_over(*work("echo a > a.txt"))
        pull = team.pull(key)
        words, _, verdict = forge.pull(pull)["body"].partition("The agent `dev` wrote")
        assert "Check passed" in verdict
        assert "Check passed" not in words
        team.ci(key)
        team.until_waits(key, "an approving review")
        team.text("approve", key)
        team.wait(lambda: team.work(key)["approved"])
        team.wait(lambda: "Waiting for a review" in forge.standing(issue))
        assert "an approving review" in " ".join(team.text("todo").split())
        team.wait(lambda: "an approving review" in team.log.read_text())

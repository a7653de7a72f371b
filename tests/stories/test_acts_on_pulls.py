"""What a writer does on an issue or a pull request without a comment, and the last line of one."""

# ruff: noqa: F401, F811 - fixtures of other files
import pytest

from tests.features.landing.checks.shop import claim, work
from tests.features.landing.forge.team import working
from tests.stories.test_pull_requests import forge
from tests.stories.test_wanted_work import A, why_asked

pytestmark = pytest.mark.real

HOLD = "do not merge"
AGAIN = (claim(), "Noted.")


def label(forge, by, pull):
    forge.add_label(HOLD)
    forge.label(by, pull, HOLD)


def retitle(forge, by, pull):
    forge.edit_issue(by, pull, title=HOLD)


@pytest.mark.certifies(3007)
@pytest.mark.parametrize("act", [pytest.param(label, marks=pytest.mark.quick), retitle])
def test_a_label_or_a_new_title_makes_auto_ask(forge, act):
    with working(forge) as team:
        key, _ = team.hand_over(*work(A), *AGAIN)
        head = team.ci(key, "pending")
        act(forge, "ada", team.pull(key))
        forge.status(head, "success")
        assert "ada has written" in why_asked(team, key)
        assert HOLD in team.waiting(key)[0]["words"][0]


@pytest.mark.certifies(3007, 3010)
def test_the_last_line_of_a_comment_lets_the_pull_request_merge(forge):
    with working(forge, merge="ask") as team:
        key, _ = team.hand_over(*work(A), *AGAIN)
        head = team.ci(key, "pending")
        pull = team.pull(key)
        forge.comment("ada", pull, "Keep the name as it is.\n\ncrewlet automerge")
        team.wait(lambda: len(team.requests[key]) == 6)
        forge.status(head, "success")
        team.wait(lambda: forge.pull(pull)["merged"] or team.waiting(key))
        assert forge.pull(pull)["merged"]


@pytest.mark.certifies(3012)
def test_a_pull_request_that_is_sent_back_with_automerge_merges_once_it_is_mended(forge):
    with working(forge, merge="ask") as team:
        key, _ = team.hand_over(*work(A), *work("echo b > a.txt"))
        team.ci(key)
        team.wait(lambda: team.waiting(key))
        forge.comment("ada", team.pull(key), "crewlet refuse It must be b\ncrewlet automerge")
        team.wait(lambda: len(team.requests[key]) == 8)
        team.ci(key)
        team.wait(lambda: team.item(key)["state"] == "done" or team.waiting(key))
        assert team.on_main("a.txt") == "b"


@pytest.mark.certifies(3015)
def test_a_comment_on_a_line_sets_no_automerge(forge):
    with working(forge, merge="ask") as team:
        key, _ = team.hand_over(*work(A), *AGAIN)
        team.ci(key, "pending")
        line = {"path": "a.txt", "body": "crewlet automerge", "new_position": 1, "line": 1}
        review = {"event": "COMMENT", "body": "See below", "comments": [line]}
        forge.api("ada", "POST", f"pulls/{team.pull(key)}/reviews", review)
        team.wait(lambda: len(team.requests[key]) == 6)
        assert not team.call("workspace.consent", key=key)[0]["automerge"]

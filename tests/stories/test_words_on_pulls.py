"""Which comments and reviews merge a pull request. tests/real runs these on Gitea too."""

# ruff: noqa: F401, F811 - a fixture of another file
import pytest

from tests.features.landing.checks.hint_texts import BY_COMMENT
from tests.features.landing.checks.shop import claim, finished, work
from tests.features.landing.forge.reopening import expect_ci
from tests.features.landing.forge.team import working
from tests.stories.test_comments import ada_says, told
from tests.stories.test_latest_word import is_asked, next_second, opened
from tests.stories.test_pull_requests import forge, stays_open
from tests.stories.test_wanted_work import A, meanwhile

pytestmark = pytest.mark.real

YES = "crewlet approve"
AGAIN = (claim(), "It is ready.")


@pytest.mark.certifies(1501, 1503, 1505)
def test_yes_and_approve_are_told_the_command_which_then_merges(forge):
    with working(forge, merge="ask") as team:
        key, issue, pull, head = opened(team, *AGAIN * 2)
        forge.status(head, "success")
        assert is_asked(team, key, pull)
        for place, words in ((pull, "yes"), (issue, "approve")):
            forge.comment("ada", place, words)
            (sentence,) = team.wait(lambda place=place: told(forge, place))
            assert sentence.endswith(BY_COMMENT)
        assert is_asked(team, key, pull)

        forge.comment("ada", issue, YES)
        team.until_state(key, "done")


@pytest.mark.certifies(1315, 1532)
def test_an_approving_review_without_words_merges(forge):
    with working(forge, merge="ask") as team:
        for number, text in enumerate(("", "LGTM", "\U0001f44d")):
            expect_ci(team)
            key, _ = team.hand_over(*work(f"touch {number}.txt"))
            forge.approve("ada", team.pull(key), text)
            team.ci(key)
            team.until_state(key, "done")
            assert len(team.requests[key]) == 4


@pytest.mark.certifies(1315)
@pytest.mark.parametrize("merge", ["ask", "auto"])
def test_an_approving_review_with_words_needs_a_yes(forge, merge):
    with working(forge, merge=merge) as team:
        key, _, pull, head = opened(team, *AGAIN)
        forge.approve("ada", pull, "Fine, once the release is out")
        team.after(key, 2)
        forge.status(head, "success")
        assert is_asked(team, key, pull)
        assert team.wait(lambda: told(forge, pull))[-1].endswith(BY_COMMENT)

        next_second(team)
        forge.approve("ada", pull)
        team.until_state(key, "done")


@pytest.mark.certifies(1313)
@pytest.mark.parametrize("words", ["Yes please", "\U0001f44d"])
def test_assent_after_a_yes_ends_it(forge, words):
    with working(forge, merge="ask") as team:
        key, _, pull, head = opened(team, *AGAIN)
        forge.comment("ada", pull, YES)
        team.wait(lambda: team.work(key)["approved"])
        forge.comment("ada", pull, words)
        team.after(key, 2)
        forge.status(head, "success")
        assert is_asked(team, key, pull)


def is_held_against_a_colleague(team, key):
    pull = team.pull(key)
    next_second(team)
    team.forge.approve("reviewer", pull)
    team.ci(key)
    assert is_asked(team, key, pull)
    assert "may have asked to wait" in team.wait(lambda: told(team.forge, pull))[-1]

    team.forge.comment("ada", pull, YES)
    team.until_state(key, "done")


@pytest.mark.certifies(2250)
def test_words_before_the_opening_stand_against_a_colleagues_review(forge):
    with working(forge, merge="ask") as team:
        wait = meanwhile(team.write, "work.comment", key="ENG-1", text="Not before Monday")
        key, _ = team.hand_over(wait, *work(A), *AGAIN)
        is_held_against_a_colleague(team, key)


@pytest.mark.certifies(2250, 2554)
def test_words_in_its_chat_stand_against_a_colleagues_review(forge):
    with working(forge) as team:
        task = team.task(*finished(A), "I will wait.")
        for turns, text in enumerate((task, "Not before Monday"), 1):
            team.call("send", handle="dev", text=text, conversation="prices")
            team.wait(lambda n=turns: len(team.call("events", type="agent_turn_completed")) >= n)
            (key,) = team.wait(team.filed)
            team.pull(key)
        is_held_against_a_colleague(team, key)


@pytest.mark.certifies(2550, 1535)
def test_a_refusal_in_a_comment_counts_while_ci_runs_and_no_review_ends_it(forge):
    with working(forge) as team:
        key, _, pull, head = opened(team)
        forge.comment("ada", pull, "crewlet refuse")
        team.landing(key, "declined")
        next_second(team)
        forge.approve("ada", pull)
        forge.status(head, "success")
        assert stays_open(team, pull)

        forge.comment("ada", pull, YES)
        team.until_state(key, "done")
        assert len(team.requests[key]) == 4


@pytest.mark.certifies(2555)
def test_a_yes_on_the_goal_frees_a_pull_request(forge):
    with working(forge) as team:
        goal = team.file("ada")
        key = team.file("dev", *work("echo a > a.txt"), parent=goal)
        pull = team.pull(key)
        team.write("work.comment", key=goal, text="Round the prices")
        team.ci(key)
        assert is_asked(team, key, pull)

        ada_says(team, goal, YES)
        team.until_state(key, "done")
        assert team.work(key)["reason"] == "dev called it finished"

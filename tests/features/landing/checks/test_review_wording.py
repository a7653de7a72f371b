"""What the author, the reviewer and the owner of a goal read about one reviewed part."""

import pytest

from tests.agents.workspaces.conftest import needs_bwrap
from tests.features.landing.checks.reviewing import Pair, approves
from tests.features.landing.checks.shop import running, work

pytestmark = [pytest.mark.long, pytest.mark.real, needs_bwrap]

WORKSPACE = {"repo": "dev", "check": "sh check.sh", "merge": "auto", "reviewer": "critic"}


@pytest.fixture(scope="module")
def shop():
    with running({"dev": WORKSPACE, "critic": WORKSPACE}) as shop:
        yield shop


@pytest.fixture(scope="module")
def goal(shop):
    """It is the reviewer's own item."""
    key = shop.file("ada")
    shop.plans[key] = pair = Pair(key, [], [])
    shop.write("work.set", key=key, assignee="critic")
    shop.wait(lambda: pair.of_critic)
    return pair


@pytest.fixture(scope="module")
def part(shop, goal):
    key = shop.file("ada", parent=goal.key)
    shop.plans[key] = pair = Pair(key, work("echo a > a.txt"), approves("It counts."))
    shop.write("work.set", key=key, assignee="dev")
    shop.reaches(key, "done")
    return pair


def test_the_author_is_told_of_the_reviewer(part):
    assert "Before that, critic reviews it and may send it back." in part.of_author[0]


def test_the_reviewer_is_told_of_no_review_of_its_own_work(goal):
    assert "reviews it" not in goal.of_critic[0]


def test_a_claim_after_a_push_does_not_ask_for_another(part):
    assert "Push what is not pushed yet" in part.of_author[-1]


def test_a_claim_without_a_comment_reports_no_lost_comment(part):
    assert "a comment was not posted" not in part.of_author[-1]


def test_the_reviewer_is_not_told_to_set_the_state(part):
    assert "set its state" not in part.of_critic[0]


def test_the_reviewer_is_told_how_to_end_in_one_round(part):
    assert "`reply`, call it in the same step" in part.of_critic[0]


def test_the_result_of_a_part_has_the_verdict(shop, goal, part):
    told = shop.wait(lambda: [one for one in goal.of_critic if "It counts." in one])
    assert f"On {part.key}, critic wrote:\n> Choice: approve " in told[0]

"""With `workspace.reviewer`, only the commit that the reviewer has approved is merged."""

import pytest

from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.reviewing import approves, sends_back
from tests.features.landing.checks.shop import call, mend, run, work
from tests.features.landing.checks.test_reviewer import (
    SEATS,
    file,
    paused_reviewer,
    question,
    wait_until_idle,
)

pytestmark = [pytest.mark.real, pytest.mark.quick]


@pytest.fixture
def shop():
    with embedded(SEATS) as shop:
        yield shop


@pytest.mark.certifies(1161)
def test_a_no_goes_back_with_its_reason_and_the_new_commit_is_reviewed(shop):
    author = [*work("echo 42 > b.txt"), *mend("echo computed > b.txt")]
    critic = [*sends_back("42 is hard-coded."), run("tr a-z A-Z < b.txt"), *approves()]
    key, pair = file(shop, author, critic)
    shop.reaches(key, "done")
    wait_until_idle(shop)
    assert "42 is hard-coded." in pair.of_author[4]
    assert "COMPUTED" in pair.of_critic[3]
    assert len(pair.of_author) == 7
    assert shop.git("dev", "git show main:b.txt") == "computed"
    outcomes = {row["key"]: row["text"] for row in shop.call("report")[0]["done"]}
    assert outcomes[key].endswith("sent back once by its reviewer")
    # The author's turn is resumed, and so counts once.
    shop.wait(lambda: len(shop.events(key, "agent_turn_completed")) == 4)
    assert len({one["turn_id"] for one in shop.events(key, "agent_turn_completed")}) == 3
    shop.wait(lambda: shop.item(key)["cost"]["turns"] == 3)


@pytest.mark.certifies(1162)
def test_the_author_cannot_answer_for_the_reviewer(shop):
    with paused_reviewer(shop):
        key, pair = file(shop, work("echo f > f.txt"), [])
        shop.after(key)
        asked = question(shop, key)
        yes = {"answers": asked["number"], "choice": asked["options"][0]}
        pair.author += [call("work_comment", key=key, text="Fine.", **yes), "Approved."]
        shop.write("work.comment", key=key, text="@dev any news?")
        shop.after(key, turns=2)
        assert question(shop, key) == asked
        assert shop.branch(key)["state"] == "reviewing"
        shop.write("work.set", key=key, state="dropped")

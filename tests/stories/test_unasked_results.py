"""An answer that wakes no seat must not hold a colleague's merge."""

import pytest

from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.shop import PUSH, call, claim, run, unclaimed, work
from tests.stories.test_wanted_work import AUTO, A

pytestmark = pytest.mark.real


@pytest.mark.certifies(2285)
def test_a_followers_push_leaves_the_assignees_work_to_merge():
    seats = {"dev": AUTO, "qa": {"repo": "dev", "sandbox": "off"}}
    with embedded(seats, answers=None) as shop:
        shop.call("seat.pause", handle="qa")
        with shop.holding():
            key = shop.file("dev", *work(A), followers=["qa"])
            shop.wait(lambda: not shop.plans[key])
            shop.plans[key] = unclaimed("echo test > test.txt")
            shop.call("seat.resume", handle="qa")
            shop.after(key)
        assert not shop.plans[key]
        shop.after(key, 2)
        assert shop.has("dev", "a.txt"), (shop.comments(key), shop.branch(key))


@pytest.mark.certifies(2285)
def test_a_followers_push_leaves_work_to_merge_that_was_handed_to_a_person():
    seats = {"dev": AUTO | {"merge": "ask"}, "qa": {"repo": "dev", "sandbox": "off"}}
    with embedded(seats, answers=None) as shop:
        shop.call("seat.pause", handle="qa")
        with shop.holding():
            steps = (run(A), PUSH, claim(assignee="ada"), "Done.")
            key = shop.file("dev", *steps, followers=["qa"])
            shop.wait(shop.trials)
            shop.plans[key] = [call("reply", text="")]
            shop.call("seat.resume", handle="qa")
            shop.after(key)
            shop.plans[key] = unclaimed("echo test > test.txt")  # for the turn on dev's answer
        shop.after(key, 3)
        assert not shop.plans[key]
        assert "Pushed." not in str(shop.comments(key)), shop.why("dev")
        shop.say(key, "yes")
        shop.wait(lambda: shop.has("dev", "a.txt"))


@pytest.mark.long
@pytest.mark.parametrize("pushes", [True, False])
@pytest.mark.certifies(2285)
def test_without_a_check_only_a_new_push_makes_an_unasked_answer_a_result(pushes):
    with embedded({"dev": {"sandbox": "off"}}, answers=None) as shop:
        key = shop.file("dev", *unclaimed(A))
        shop.after(key)
        shop.plans[key] = [*([run("touch b"), PUSH] if pushes else []), "Seen."]
        shop.write("work.set", key=key, title="Other work")
        shop.after(key, 2)
        assert any(one.endswith("Seen.") for one in shop.comments(key)) is pushes

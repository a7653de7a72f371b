"""An answer that wakes no seat must not hold a colleague's merge."""

import pytest

from tests.checks.embedded import embedded
from tests.checks.shop import unclaimed, work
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

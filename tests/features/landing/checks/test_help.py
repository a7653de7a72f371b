"""What a colleague is asked for on an item reaches its later turns, and the blocked items."""

# ruff: noqa: F811 - a fixture of another file
import pytest

from tests.features.landing.checks.relay import (
    SEATS,
    ask,
    branches,
    decide,
    ended,
    offers,
    on_main,
    push,
    relay,  # noqa: F401
    update,
)
from tests.features.landing.checks.shop import running

pytestmark = pytest.mark.real


@pytest.mark.certifies(2754)
def test_a_second_question_gets_the_checkout_of_the_first(relay):
    correct = relay.job(ask("dev", relay.job(push("correction"))))
    draft = relay.job(ask("dev", relay.job(push("draft"), says=correct)))
    with running(SEATS) as shop:
        shop.write("work.new", title=draft, assignee="lead")
        ended(shop, 5)
        (branch,) = branches(shop)
        assert on_main(shop, branch) == {"draft", "correction"}
        shop.wait(lambda: len(offers(shop)) == 1)
        decide(shop, offers(shop)[0])
        shop.wait(lambda: on_main(shop) == {"draft", "correction"})


@pytest.mark.certifies(2758)
@pytest.mark.parametrize("is_refused", [False, True])
def test_a_blocked_item_starts_with_the_help_and_auto_does_not_merge_that(relay, is_refused):
    help = relay.job(push("a"), says=relay.job(update("ENG-1", state="done")))
    done = update("ENG-2", state="done")
    with running(SEATS) as shop:
        shop.call("seat.pause", handle="lead")
        shop.write("work.new", title=relay.job(ask("dev", help)), assignee="lead")
        shop.write("work.new", title=relay.job(push("b")), assignee="dev", blocked_by=["ENG-1"])
        shop.call("seat.resume", handle="lead")
        ended(shop, 4)
        (branch,) = (one for one in branches(shop) if "eng-2" in one)
        assert on_main(shop, branch) == {"a", "b"}
        if is_refused:
            decide(shop, *offers(shop), "no")
            shop.wait(lambda: not offers(shop))
        shop.write("work.comment", key="ENG-2", text=relay.job(done))
        shop.reaches("ENG-2", "review")
        assert "unmerged work of ENG-1" in str(shop.branch("ENG-2"))
        assert on_main(shop) == set()

"""A colleague who is asked twice on one item corrects its own draft."""

# ruff: noqa: F811 - a fixture of another file
import pytest

from tests.checks.relay import (
    SEATS,
    ask,
    branches,
    decide,
    ended,
    offers,
    on_main,
    push,
    relay,  # noqa: F401
)
from tests.checks.shop import running

pytestmark = [pytest.mark.real, pytest.mark.certifies(2754)]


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

"""Tasks that 0.7.0 has split over two branches, or has left in the middle."""

# ruff: noqa: F811 - a fixture of another file
import pytest

from tests.features.landing.checks.relay import (
    AUTO,
    FINISH,
    SEATS,
    ask,
    decide,
    ended,
    offers,
    on_main,
    push,
    relay,  # noqa: F401
    update,
)
from tests.features.landing.checks.shop import running
from tests.released.checkout import checkout

pytestmark = [
    pytest.mark.real,
    pytest.mark.long,
    pytest.mark.timeout(600),
    pytest.mark.certifies(1946),
]

RELEASE_0_7_0 = "5bd94408"


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    return checkout(tmp_path_factory.mktemp("code"), RELEASE_0_7_0)


def change_to(shop, code):
    shop.stop()
    shop.use(code)
    shop.start()


def test_stranded_branches_are_offered_and_merge_only_by_a_yes(relay, old):
    with running(SEATS, code=old) as shop:
        shop.call("send", handle="dev", text=relay.job(push("a"), FINISH, relay.then("qa", FINISH)))
        help = relay.job(push("b"), FINISH, says=relay.job(update("ENG-1", state="done")))
        shop.write("work.new", title="Work", body=relay.job(ask("dev", help)), assignee="lead")
        ended(shop, 6)
        assert offers(shop) == []
        change_to(shop, None)
        first, second = shop.wait(lambda: len(found := offers(shop)) == 2 and found)
        report = shop.text("report")
        assert first["branch"] in report and second["branch"] in report
        assert on_main(shop) == set()
        decide(shop, first)
        assert len(shop.wait(lambda: on_main(shop))) == 1
        change_to(shop, None)  # the second request outlasts a restart
        decide(shop, *shop.wait(lambda: offers(shop)))
        shop.wait(lambda: on_main(shop) == {"a", "b"})


def test_a_reply_after_the_upgrade_merges_a_whole_task_but_no_split_one(relay, old):
    with running(SEATS, code=old) as shop:
        shop.call("seat.pause", handle="lead")
        whole = relay.job(push("a"), relay.then("lead", push("b"), FINISH))
        last = relay.then("lead", push("z"), FINISH)
        for task in (whole, relay.job(push("x"), relay.then("qa", push("y"), last))):
            shop.call("send", handle="dev", text=task)
        ended(shop, 4)
        change_to(shop, None)
        shop.call("seat.resume", handle="lead")
        found = shop.wait(lambda: len(found := offers(shop)) == 2 and found)
        assert on_main(shop) == {"a", "b"}
        assert any("It lacks the task's work on" in one["check"] for one in found)


def test_a_begun_turn_keeps_its_checkout_and_its_request(relay, old):
    with running(SEATS | {"dev": AUTO | {"approve": ["push"]}}, code=old) as shop:
        shop.call("send", handle="dev", text=relay.job(relay.then("qa", push("a"), FINISH)))
        ended(shop, 3)
        change_to(shop, None)
        decide(shop, *shop.wait(lambda: offers(shop)))
        assert shop.wait(lambda: on_main(shop)) == {"a"}

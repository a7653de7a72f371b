"""`auto` merges nothing of a cancelled task, on a real node with real git."""

# ruff: noqa: F811 - a fixture of another file
import pytest

from crewlet import Client
from tests.features.landing.checks.relay import (
    AUTO,
    FINISH,
    SEATS,
    ask,
    decide,
    offers,
    on_main,
    push,
    relay,  # noqa: F401
)
from tests.features.landing.checks.shop import running

pytestmark = [pytest.mark.real, pytest.mark.long]

HELD = AUTO | {"read": ["."]}
"""Its check looks for the file `hold`."""


@pytest.mark.parametrize("waits_for", ["its check", "a colleague"])
@pytest.mark.certifies(2104)
def test_the_work_of_a_cancelled_task_needs_a_yes(relay, waits_for):
    with running(SEATS | {"dev": HELD}) as shop:
        client = Client(shop.data)
        question = ask("qa", relay.job()) if waits_for == "a colleague" else []
        job = relay.job(push("unwanted"), FINISH, question)
        if question:
            shop.call("seat.pause", handle="qa")
            client.send("dev", job, id="a", conversation="c")
            shop.wait(lambda: client.status("dev", "a").progress == "waits for qa")
            client.cancel("dev", "a")
            shop.call("seat.resume", handle="qa")
            shop.wait(lambda: shop.call("events", type="a2a_channel_closed"))
        else:
            with shop.holding():
                client.send("dev", job, id="a", conversation="c")
                shop.wait(shop.trials)
                client.cancel("dev", "a")
        shop.wait(lambda: client.status("dev", "a").outcome == "stopped")
        assert on_main(shop) == set()

        client.request("dev", relay.job(push("next"), FINISH), conversation="c")
        shop.wait(lambda: offers(shop) or on_main(shop))
        assert on_main(shop) == set()
        decide(shop, offers(shop)[0])
        assert shop.wait(lambda: on_main(shop)) == {"unwanted", "next"}
        client.request("dev", relay.job(push("later"), FINISH), conversation="c")
        shop.wait(lambda: "later" in on_main(shop))


def merges(shop):
    events = shop.call("events", type="work_checked")
    return sum(one["verdict"] == "merged" for one in events)


def waits_for(shop, client, id, colleague):
    shop.wait(lambda: client.status("lead", id).progress == f"waits for {colleague}")


@pytest.mark.parametrize(
    ("merge", "through", "has_begun", "conversation"),
    [
        ("auto", "dev", False, ""),
        ("auto", "dev", True, "c"),
        ("auto", "qa", False, ""),
        ("ask", "dev", False, ""),
    ],
)
@pytest.mark.certifies(2104)
def test_a_colleagues_work_for_a_cancelled_task_needs_a_yes(
    relay, merge, through, has_begun, conversation
):
    def job(name):
        work = relay.job(push(name), FINISH if merge == "auto" else [])
        return relay.job(ask(through, work if through == "dev" else relay.job(ask("dev", work))))

    with running(SEATS | {"dev": HELD | {"merge": merge}}) as shop:
        client = Client(shop.data)
        where = {"conversation": conversation} if conversation else {}
        with shop.holding():
            if not has_begun:
                shop.call("seat.pause", handle=through)
            client.send("lead", job("unwanted"), id="a", **where)
            waits_for(shop, client, "a", through)
            if has_begun:
                shop.wait(shop.trials)
            assert client.cancel("lead", "a").outcome == "stopped"
            shop.call("seat.resume", handle=through)
        shop.wait(lambda: offers(shop) or on_main(shop))
        assert on_main(shop) == set()
        (offer,) = offers(shop)
        assert "a task of lead that was cancelled" in offer["fix"]
        if merge == "auto":
            client.request("lead", job("wanted"), id="b")
            assert on_main(shop) == {"wanted"}
        decide(shop, offer)
        shop.wait(lambda: "unwanted" in on_main(shop))
        if conversation:  # until now, a message there would have counted as words
            shop.wait(lambda: merges(shop) == 2)
            client.request("lead", job("later"), id="c", **where)
            shop.wait(lambda: "later" in on_main(shop))

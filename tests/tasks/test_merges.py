"""`auto` merges nothing of a cancelled task, on a real node with real git."""

# ruff: noqa: F811 - a fixture of another file
import pytest

from crewlet import Client
from tests.checks.relay import FINISH, SEATS, ask, decide, offers, on_main, push, relay  # noqa: F401
from tests.checks.shop import running

pytestmark = [pytest.mark.real, pytest.mark.long]


@pytest.mark.parametrize("waits_for", ["its check", "a colleague"])
@pytest.mark.certifies(2104)
def test_the_work_of_a_cancelled_task_needs_a_yes(relay, waits_for):
    with running(SEATS) as shop:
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

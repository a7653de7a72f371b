"""What a colleague is asked for on an item reaches its later turns, and the blocked items."""

# ruff: noqa: F811 - a fixture of another file
import pytest

from crewlet.cli.work.code import branch_facts, branches_of
from crewlet.turns.runs.publication import MERGE
from tests.features.landing.checks.embedded import embedded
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


@pytest.mark.certifies(2754)
@pytest.mark.parametrize(
    "workspace",
    [SEATS["dev"], {"check": "sh check.sh", "merge": "off"}, {}],
    ids=["merge", "check", "neither"],
)
def test_the_item_shows_the_work_that_was_asked_for(relay, workspace):
    with embedded(SEATS | {"dev": workspace}) as shop:
        job = relay.job(ask("dev", relay.job(push("draft"))))
        shop.write("work.new", title=job, assignee="lead")
        ended(shop, 3)
        (work,) = branches_of(shop.data, "ENG-1")
        facts = dict(branch_facts("ENG-1", work))
        assert facts["branch"] == [*branches(shop), "asked of dev"]
        assert facts["files"] == ["draft.txt +1 -0"]
        assert facts.get("merge", []) == [f"crewlet approve {one['id']}" for one in offers(shop)]
        assert list(shop.diff("dev", "ENG-1")) == ["draft.txt"]
        assert shop.call("workspace.branches", key="ENG-1") == []


@pytest.mark.certifies(2754)
def test_the_item_pays_for_a_send_back_which_does_not_close_it(relay):
    with embedded(SEATS, price={"input": 30, "output": 150}) as shop:
        job = relay.job(ask("dev", relay.job(push("draft"))))
        shop.write("work.new", title=job, assignee="lead")
        ended(shop, 3)
        state = shop.item("ENG-1")["state"]
        shop.write("work.set", key="ENG-1", budget_usd=0.01)
        back = relay.job(push("correction"), ask("qa", relay.job()))
        decide(shop, *offers(shop), back)
        shop.wait(lambda: len(asked_turns(shop, "agent_turn_completed")) >= 2)
        assert not relay.requests[back], "the item's budget is used up"

        shop.write("work.set", key="ENG-1", budget_usd=10_000)
        shop.wait(lambda: len(asked_turns(shop, "agent_turn_completed")) >= 5)
        for type in ("agent_turn_started", "agent_turn_completed"):
            assert {one["work_item"]["id"] for one in asked_turns(shop, type)} == {"ENG-1"}
        (offer,) = shop.wait(lambda: [one for one in offers(shop) if one["tool"] == MERGE])
        assert on_main(shop) == set()
        decide(shop, offer)
        assert shop.wait(lambda: on_main(shop)) == {"draft", "correction"}
        assert shop.item("ENG-1")["state"] == state


def asked_turns(shop, type):
    return [one for one in shop.call("events", type=type, last=50) if one["agent_role"] != "lead"]

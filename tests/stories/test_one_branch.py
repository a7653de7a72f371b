"""One task has one branch, and no passed branch is forgotten. Git says what was merged."""

# ruff: noqa: F811 - a fixture of another file
import threading

import pytest

from crewlet.features.landing.checks.machine.sentences import DISCUSSED
from tests.doubles import Failure
from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.relay import (
    AUTO,
    FINISH,
    SEATS,
    ask,
    branches,
    decide,
    ended,
    named,
    needs,
    offers,
    on_main,
    push,
    relay,  # noqa: F401
    update,
)
from tests.features.landing.checks.shop import WITHIN_S

pytestmark = pytest.mark.real

DONE = update("ENG-1", state="done")
REFUSAL = Failure(400, "content_filter")


def replied(shop, count):
    shop.wait(lambda: len(shop.call("events", type="a2a_channel_closed")) >= count)


def file(shop, seat, job):
    shop.write("work.new", title="Some work", body=job, assignee=seat)


@pytest.mark.certifies(1940)
@pytest.mark.parametrize(
    "way", [pytest.param("send", marks=pytest.mark.quick), "schedule", "colleague", "chat"]
)
def test_a_task_merges_whole_after_its_questions(relay, way):
    last = relay.then("lead", push("c"), FINISH)
    task = relay.job(push("a"), relay.then("qa", push("b"), last))
    schedules = [{"name": "nightly", "cron": "0 0 29 2 *", "text": task}]
    with embedded(SEATS | {"dev": AUTO | {"role": {"schedules": schedules}}}) as shop:
        if way == "schedule":
            shop.call("schedule.run", name="nightly")
        elif way == "colleague":
            shop.call("send", handle="lead", text=relay.job(ask("dev", task)), conversation="c")
        else:
            shop.call("send", handle="dev", text=task, conversation="c" * (way == "chat"))
        ended(shop, 6 if way == "colleague" else 5)
        assert on_main(shop) == {"a", "b", "c"}
        assert len(branches(shop)) == 1 and needs(shop) == []


@pytest.mark.certifies(1941)
@pytest.mark.parametrize("again", [FINISH, []], ids=["again", "silent"])
def test_a_claim_from_before_the_reply_must_be_repeated(relay, again):
    with embedded(SEATS) as shop:
        shop.call("send", handle="dev", text=relay.job(push("a"), FINISH, relay.then("qa", again)))
        ended(shop, 3)
        assert (on_main(shop), len(offers(shop))) == (({"a"}, 0) if again else (set(), 1))
        assert "in an earlier turn no longer counts" in relay.read_in("job-0")


@pytest.mark.certifies(1941)
@pytest.mark.parametrize("conversation", ["", "c"])
def test_a_claim_waits_for_a_reply_that_is_still_in_the_mailbox(relay, conversation):
    """Both replies have come before the seat reads the first."""
    with embedded(SEATS) as shop:
        questions = [relay.then(seat, push(seat), FINISH) for seat in ("qa", "lead")]
        for seat in ("qa", "lead"):
            shop.call("seat.pause", handle=seat)
        shop.call("send", handle="dev", text=relay.job(*questions), conversation=conversation)
        ended(shop, 1)
        shop.call("seat.pause", handle="dev")
        for seat in ("qa", "lead"):
            shop.call("seat.resume", handle=seat)
        replied(shop, 2)
        shop.call("seat.resume", handle="dev")
        ended(shop, 5)
        assert on_main(shop) == {"qa", "lead"} and on_main(shop, "main^") == set()


@pytest.mark.certifies(1941)
def test_a_claim_waits_for_a_question_of_an_earlier_turn(relay):
    with embedded(SEATS) as shop:
        shop.call("seat.pause", handle="lead")
        task = relay.job(relay.then("qa", push("a"), FINISH), relay.then("lead", FINISH))
        shop.call("send", handle="dev", text=task)
        ended(shop, 3)
        assert on_main(shop) == set() and offers(shop) == []
        shop.call("seat.resume", handle="lead")
        ended(shop, 5)
        assert on_main(shop) == {"a"}


@pytest.mark.certifies(1941)
@pytest.mark.parametrize("conversation", ["", "c"])
def test_a_claim_after_a_reply_that_the_provider_refused_needs_a_yes(relay, conversation):
    with embedded(SEATS) as shop:
        shop.call("seat.pause", handle="lead")
        task = relay.job(push("a"), relay.then("qa", says=REFUSAL), relay.then("lead", FINISH))
        shop.call("send", handle="dev", text=task, conversation=conversation)
        ended(shop, 3)
        shop.call("seat.resume", handle="lead")
        ended(shop, 5)
        assert on_main(shop) == set()
        (offer,) = offers(shop)
        assert "the reply of qa" in offer["check"]
        decide(shop, offer)
        shop.wait(lambda: shop.call("events", type="work_checked")[-1]["verdict"] == "merged")
        later = relay.job(push("b"), FINISH)
        shop.call("send", handle="dev", text=later, conversation=conversation)
        ended(shop, 6)
        assert on_main(shop) == {"a", "b"}


@pytest.mark.certifies(1942)
def test_a_second_reply_opens_no_second_request_for_a_call(relay):
    with embedded(SEATS | {"dev": AUTO | {"approve": ["push"]}}) as shop:
        shop.call("seat.pause", handle="lead")
        task = relay.job(relay.then("qa", push("a")), relay.then("lead", says="Both agree."))
        answer = []
        asking = shop.node.request("dev", task)
        caller = threading.Thread(target=lambda: answer.append(shop.on_node(asking)), daemon=True)
        caller.start()
        ended(shop, 3)
        shop.call("seat.resume", handle="lead")
        ended(shop, 5)
        (request,) = offers(shop)
        decide(shop, request)
        caller.join(WITHIN_S)
        assert answer == ["Both agree."]
        decide(shop, *shop.wait(lambda: offers(shop)))
        assert shop.wait(lambda: on_main(shop)) == {"a"}


@pytest.mark.certifies(1943)
@pytest.mark.parametrize("closer", ["lead", "dev"])
def test_work_that_a_colleague_asks_for_on_an_item_needs_a_yes(relay, closer):
    with embedded(SEATS) as shop:
        help = relay.job(push("a"), FINISH, DONE * (closer == "dev"), says=relay.job(DONE))
        file(shop, "lead", relay.job(ask("dev", help)))
        shop.reaches("ENG-1", "done")
        ended(shop, 2)
        (offer,) = offers(shop)
        assert "while working on ENG-1" in offer["check"] and on_main(shop) == set()
        assert "workspace_finish" not in relay.requests[help][0].tools
        decide(shop, offer)
        assert shop.wait(lambda: on_main(shop)) == {"a"}


@pytest.mark.certifies(1943)
def test_what_a_third_seat_adds_after_a_send_back_needs_a_yes(relay):
    with embedded(SEATS | {"qa": AUTO | {"repo": "dev"}}) as shop:
        file(shop, "lead", relay.job(ask("dev", relay.job(push("a"), says=relay.job(DONE)))))
        ended(shop, 3)
        back = relay.job(ask("qa", relay.job(push("b"), FINISH)))
        decide(shop, *offers(shop), back)
        ended(shop, 6)
        assert on_main(shop) == set()
        assert {offer["handle"] for offer in offers(shop)} == {"dev", "qa"}
        assert "workspace_finish" not in relay.requests[back][0].tools


@pytest.mark.certifies(1943)
def test_such_work_goes_back_after_the_end_of_the_item_and_still_needs_a_yes(relay):
    with embedded(SEATS) as shop:
        help = relay.job(push("a"), relay.then("qa", push("b"), says=relay.job(DONE)))
        file(shop, "lead", relay.job(ask("dev", help)))
        ended(shop, 5)
        decide(shop, *offers(shop), relay.job(push("c"), FINISH))
        ended(shop, 6)
        assert on_main(shop) == set() and shop.item("ENG-1")["state"] == "done"
        decide(shop, *offers(shop))
        assert shop.wait(lambda: on_main(shop)) == {"a", "b", "c"}


def asked_by_comment(shop, relay, *own):
    """Return the lead's job in which it sets `done` over the branch of dev."""
    closing = relay.job(*own, DONE)
    comment = {"key": "ENG-1", "ask": "dev", "text": relay.job(push("a"), says=closing)}
    file(shop, "lead", relay.job([("work_comment", comment)]))
    ended(shop, 3)
    assert shop.item("ENG-1")["state"] != "done" and on_main(shop) == set()
    return closing


@pytest.mark.certifies(1944)
def test_done_over_a_colleagues_branch_is_refused_and_a_hand_over_merges_it(relay):
    with embedded(SEATS, answers=None) as shop:
        assert "assign it to dev" in relay.read_in(asked_by_comment(shop, relay))
        assert "only the work of the item's assignee" in shop.branch("ENG-1")["check"]["text"]
        shop.call("seat.pause", handle="dev")
        shop.write("work.set", key="ENG-1", assignee="dev")
        shop.write("work.comment", key="ENG-1", text=f"Please go on with {relay.job(DONE)}")
        shop.call("seat.resume", handle="dev")
        assert DISCUSSED in shop.say("ENG-1", "yes")["check"]
        shop.reaches("ENG-1", "done")
        assert on_main(shop) == {"a"} and named(shop) == []


@pytest.mark.certifies(1944, 1945)
def test_an_assignee_with_its_own_branch_is_refused_too_and_the_other_is_named(relay):
    with embedded(SEATS | {"lead": AUTO | {"repo": "dev"}}, answers=None) as shop:
        assert "set it to review" in relay.read_in(asked_by_comment(shop, relay, push("b")))
        review = relay.job(update("ENG-1", state="review"))
        shop.write("work.comment", key="ENG-1", text=f"Please go on with {review}")
        shop.say("ENG-1", "yes")
        shop.reaches("ENG-1", "done")
        (row,) = shop.wait(lambda: named(shop))
        assert "crewlet/dev/eng-1" in row["text"] and on_main(shop) == {"b"}
        shop.git("dev", "git merge -q --no-edit crewlet/dev/eng-1")
        shop.wait(lambda: not named(shop))


@pytest.mark.certifies(1945)
def test_held_work_is_offered_if_the_turn_on_the_reply_is_abandoned(relay):
    with embedded(SEATS) as shop:
        task = relay.job(push("a"), FINISH, relay.then("qa", says=REFUSAL))
        shop.call("send", handle="dev", text=task)
        (offer,) = shop.wait(lambda: offers(shop))
        assert on_main(shop) == set()
        decide(shop, offer)
        assert shop.wait(lambda: on_main(shop)) == {"a"}


@pytest.mark.certifies(1945)
def test_a_passed_commit_below_an_abandoned_one_is_named_until_its_branch_is_deleted(relay):
    with embedded(SEATS) as shop:
        task = relay.job(push("a"), relay.then("qa", push("b"), says=REFUSAL))
        shop.call("send", handle="dev", text=task)
        (row,) = shop.wait(lambda: named(shop))
        (branch,) = branches(shop)
        passed = shop.git("dev", f"git rev-parse --short=7 {branch}^")
        assert row["text"].startswith(f"{branch} passed its check at {passed}")
        shop.git("dev", f"git branch -qD {branch}")
        shop.wait(lambda: not named(shop))


@pytest.mark.certifies(1945)
def test_a_branch_whose_request_has_expired_is_named_with_the_command_that_merges_it(relay):
    with embedded(SEATS, approvals={"expire_s": 1}) as shop:
        shop.call("send", handle="dev", text=relay.job(push("a")))
        (row,) = shop.wait(lambda: named(shop))
        assert branches(shop)[0] in shop.text("report")
        shop.text(*row["command"].split()[1:])
        assert shop.wait(lambda: on_main(shop)) == {"a"} and named(shop) == []

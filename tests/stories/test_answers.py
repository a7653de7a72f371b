"""What a person answers with a command holds the work, on an item, in a chat and in a lone task."""

import json

import pytest

from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.shop import FINISH, PUSH, call, claim, finished, run, work
from tests.stories.test_wanted_work import AUTO, A

pytestmark = [pytest.mark.real, pytest.mark.certifies(3001)]

STOP = "Not before Monday"
ASK = call("ask_person", question="May this go live?")
BY_GIT = run(
    "git add .; git -c user.name=D -c user.email=d@a.org commit -qm W; git push origin HEAD"
)


@pytest.fixture
def shop():
    seats = {"dev": AUTO, "careful": AUTO | {"approve": ["push"]}, "lead": {"sandbox": "off"}}
    with embedded(seats) as shop:
        yield shop


def send(shop, seat, *steps, **more):
    shop.call("send", handle=seat, text=shop.task(*steps), **more)


def answer(shop, text, **more):
    (row,) = shop.wait(lambda: shop.call("todo"))
    shop.call("run.answer", handle=row["handle"], run_id=row["id"], text=text, **more)


def outcome(shop):
    """Return the words that the request to merge quotes, or '' after the merge."""

    def quotes():
        rows = (one for one in shop.call("todo") if one["kind"] == "approval")
        return [line for one in rows for line in json.loads(one["arguments"]).get("words", ())]

    found = shop.wait(lambda: shop.has("dev", "a.txt") or quotes())
    return "" if found is True else "\n".join(found)


@pytest.mark.quick
def test_the_answer_to_a_question_in_a_task_without_a_conversation_is_words(shop):
    send(shop, "dev", ASK, *finished(A))
    answer(shop, STOP)
    assert outcome(shop).count(STOP) == 1


@pytest.mark.parametrize("where", [{}, {"conversation": "prices"}], ids=["task", "chat"])
def test_a_plain_no_to_a_question_is_words(shop, where):
    send(shop, "dev", ASK, *finished(A), **where)
    answer(shop, "no")
    assert "(answered a question)" in outcome(shop)


def test_an_answer_to_the_lead_holds_what_it_then_files(shop):
    shop.plans["ENG-1"] = work(A)
    send(shop, "lead", ASK, call("work_create", title="Work", assignee="dev"), "Filed.")
    answer(shop, STOP)
    assert STOP in outcome(shop)


def test_an_answer_to_a_colleague_holds_its_work(shop):
    brief = shop.task(ASK, *finished(A))
    send(shop, "lead", call("a2a_ask", handle="dev", brief=brief), "Asked.")
    answer(shop, STOP)
    assert STOP in outcome(shop)


@pytest.mark.parametrize("text", ["Take 90", "yes"])
def test_an_answer_with_automerge_lets_the_work_merge(shop, text):
    send(shop, "dev", ASK, *finished(A))
    answer(shop, text, automerge=True)
    shop.wait(lambda: shop.has("dev", "a.txt"))


@pytest.mark.parametrize(
    ("where", "reason"), [("item", STOP), ("task", STOP), ("chat", STOP), ("item", "")]
)
def test_the_reason_for_refusing_a_call_is_words_and_a_plain_refusal_is_not(shop, where, reason):
    if where == "item":
        shop.file("careful", run(A), PUSH, BY_GIT, claim(), "Done.")
    else:
        chat = {"conversation": "prices"} if where == "chat" else {}
        send(shop, "careful", run(A), PUSH, BY_GIT, FINISH, "Done.", **chat)
    answer(shop, f"no: {reason}" if reason else "no")
    said = outcome(shop)
    assert said.count(STOP) == 1 if reason else said == ""

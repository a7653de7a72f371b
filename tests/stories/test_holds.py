"""Nothing lands past a correction, a question or a blocker. On a real node, with `merge: auto`."""

import pytest

from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.shop import call, claim, run, work

pytestmark = [pytest.mark.real, pytest.mark.quick]

AUTO = {"check": "sh check.sh", "merge": "auto", "sandbox": "off"}
*PRICED, _ = work("echo 80 > price.txt")


@pytest.fixture
def shop():
    with embedded({"dev": AUTO, "lead": {"sandbox": "off"}}) as shop:
        yield shop


def meanwhile(shop, verb, then="Done.", **fields):
    """A step of the model during which a person changes the item."""

    def step(key):
        shop.write(verb, key=key, **fields)
        return then

    return step


def prices(shop):
    """Each price that main has ever had."""
    commits = shop.git("dev", "git rev-list --first-parent main -- price.txt").split()
    return [shop.git("dev", f"git show {commit}:price.txt") for commit in reversed(commits)]


@pytest.mark.certifies(952)
@pytest.mark.parametrize(
    ("verb", "field"), [("work.set", "body"), ("work.set", "title"), ("work.comment", "text")]
)
def test_a_correction_during_the_last_request_is_read_before_the_merge(shop, verb, field):
    correction = meanwhile(shop, verb, **{field: "The price is 90"})
    key = shop.file("dev", *PRICED, correction, *work("echo 90 > price.txt"))
    shop.after(key, 2)
    assert prices(shop) == []
    shop.despite_words(key)
    assert prices(shop) == ["90"]
    assert "set the state to done again" in shop.requests[key][4]


@pytest.mark.certifies(952)
def test_a_correction_of_the_lead_during_the_check_is_read_before_the_merge(shop):
    with shop.holding():
        key = shop.file("dev", *PRICED, "Done.", *work("echo 96 > price.txt"))
        shop.wait(shop.trials)
        stop = call("work_comment", key=key, text="@dev Stop: add VAT first")
        shop.after(shop.file("lead", stop, "Passed on."))
        shop.call("seat.pause", handle="lead")
    shop.after(key, 2)
    assert prices(shop) == ["96"]


@pytest.mark.certifies(952)
@pytest.mark.parametrize(
    ("then", "state"),
    [([claim(), "It is 80."], "done"), (["I stop."], "review"), ([claim("doing"), "No."], "doing")],
)
def test_words_that_were_read_after_the_claim_need_a_new_claim(shop, then, state):
    doubt = meanwhile(shop, "work.comment", then=run("true"), text="Is it really 80?")
    key = shop.file("dev", *PRICED, doubt, "Done.", *then)
    shop.after(key)
    assert shop.despite_words(key)["state"] == state
    assert shop.has("dev", "price.txt") == (state == "done")
    assert bool(shop.waiting(key)) == (state == "review")


@pytest.mark.certifies(952)
def test_a_blocker_holds_the_merge_until_it_is_closed(shop):
    blocker = shop.file("ada")
    block = meanwhile(shop, "work.set", blocked_by={"add": [blocker]})
    key = shop.file("dev", *PRICED, block, claim(), "Still right.")
    shop.after(key)
    assert prices(shop) == []
    assert f"its work waits for {blocker}" in shop.text("report")
    shop.write("work.set", key=blocker, state="done")
    shop.reaches(key, "done")


@pytest.mark.certifies(951, 952)
def test_a_question_holds_the_merge_unless_a_person_approves_it(shop):
    key = shop.file("dev", *PRICED, call("ask_person", question="Is 80 right?"))
    shop.after(key)
    assert prices(shop) == []
    assert not shop.waiting(key)
    shop.text("approve", key)
    shop.reaches(key, "done")


@pytest.mark.certifies(952)
def test_a_question_to_a_colleague_holds_the_merge_also_if_the_answer_is_quick(shop):
    ask = call("a2a_ask", handle="lead", brief=shop.task("It is wrong."))
    with shop.holding():
        key = shop.file("dev", *PRICED, ask)
        shop.wait(lambda: shop.call("events", type="agent_turn_completed", last=1))
    shop.after(key)
    assert prices(shop) == []
    shop.wait(lambda: shop.waiting(key))


@pytest.mark.certifies(952)
def test_a_correction_takes_a_request_back_until_it_is_read(shop):
    key = shop.file("dev", *work("echo 80 > price.txt", "review"), "It stays.")
    shop.after(key)
    shop.call("seat.pause", handle="dev")
    shop.write("work.comment", key=key, text="Check the price again")
    shop.wait(lambda: not shop.waiting(key))
    assert "waits for dev to read the news" in shop.text("work", "show", key)
    shop.call("seat.resume", handle="dev")
    shop.wait(lambda: shop.waiting(key))

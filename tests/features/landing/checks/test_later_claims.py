"""Which claim counts after news, an answer or a merge. On a whole node, with `merge: auto`."""

import pytest

from crewlet.features.landing.checks.machine.sentences import DISCUSSED
from tests.features.landing.checks.shop import call, claim, run, unclaimed, work
from tests.stories.test_holds import PRICED, meanwhile, prices, shop  # noqa: F401 - a fixture

# ruff: noqa: F811

pytestmark = pytest.mark.real

UNCLAIMED = "has not called it finished"


@pytest.mark.certifies(952)
def test_words_that_were_read_before_the_claim_need_a_yes_and_no_new_claim(shop):
    correction = meanwhile(shop, "work.comment", then=run("true"), text="The price is 90")
    key = shop.file("dev", correction, *work("echo 90 > price.txt"))
    shop.after(key)
    assert prices(shop) == []
    why = shop.say(key, "yes")["check"]
    assert DISCUSSED in why and UNCLAIMED not in why
    shop.reaches(key, "done")
    assert prices(shop) == ["90"]
    assert len(shop.requests[key]) == 5


@pytest.mark.certifies(952)
@pytest.mark.parametrize(
    ("then", "why"),
    [([claim(), "Good."], DISCUSSED), (["Oh."], UNCLAIMED)],
    ids=["claims", "silent"],
)
def test_after_the_answer_only_a_new_claim_counts_and_auto_asks(shop, then, why):
    question = call("work_comment", key="ENG-1", text="80?", ask="ada")
    key = shop.file("dev", *PRICED, question, "I have asked.", *then)
    shop.after(key)
    assert prices(shop) == []
    shop.text("answer", key, "I think so")
    assert shop.after(key, 2)["state"] == "review"
    (asked,) = shop.wait(lambda: shop.waiting(key))
    assert why in asked["check"]
    assert (UNCLAIMED in asked["check"]) == (why == UNCLAIMED)
    assert prices(shop) == []


@pytest.mark.certifies(953)
@pytest.mark.parametrize(
    ("then", "state"),
    [
        (work("echo 90 > price.txt"), "review"),
        (work("echo 90 > price.txt", "review"), "review"),
        (unclaimed("echo 90 > price.txt"), "doing"),
        ([claim(), "It is right."], "done"),
    ],
    ids=["done", "review", "unclaimed", "no change"],
)
def test_new_work_on_a_merged_item_reopens_it(shop, then, state):
    key = shop.file("dev", *PRICED, "Done.", *then)
    shop.after(key)
    shop.write("work.comment", key=key, text="There is a typo")
    item = shop.after(key, 2)
    assert item["state"] == state
    assert prices(shop) == ["80"]
    if state == "review":
        shop.say(key, "yes")
        shop.reaches(key, "done")
        assert prices(shop) == ["80", "90"]


@pytest.mark.certifies(1311, 4420)
def test_calling_another_item_done_renews_no_claim_of_the_branchs_item(shop):
    question = call("work_comment", key="ENG-1", text="80?", ask="ada")
    *push, _ = unclaimed("echo 90 > price.txt")
    part = call("work_create", title="A part", assignee="dev", parent="ENG-1")
    later = [*push, part, call("work_update", key="ENG-2", state="done"), "Done.", "Not yet."]
    key = shop.file("dev", *PRICED, question, "I have asked.", *later)
    shop.after(key)
    shop.text("answer", key, "It is 90", "--automerge")
    shop.after(key, 2)
    assert prices(shop) == []
    (asked,) = shop.wait(lambda: shop.waiting(key))
    assert UNCLAIMED in asked["check"]

"""Which claim counts after news, an answer or a merge. On a whole node, with `merge: auto`."""

import pytest

from tests.features.landing.checks.shop import call, claim, run, unclaimed, work
from tests.stories.test_holds import PRICED, meanwhile, prices, shop  # noqa: F401 - a fixture

# ruff: noqa: F811

pytestmark = pytest.mark.real


@pytest.mark.certifies(952)
def test_words_that_were_read_before_the_claim_hold_nothing(shop):
    correction = meanwhile(shop, "work.comment", then=run("true"), text="The price is 90")
    key = shop.file("dev", correction, *work("echo 90 > price.txt"))
    shop.after(key)
    assert prices(shop) == ["90"]
    assert len(shop.requests[key]) == 5


@pytest.mark.certifies(952)
@pytest.mark.parametrize(("then", "state"), [([claim(), "Good."], "done"), (["Oh."], "review")])
def test_after_the_answer_the_work_lands_only_with_a_new_claim(shop, then, state):
    question = call("work_comment", key="ENG-1", text="80?", ask="ada")
    key = shop.file("dev", *PRICED, question, "I have asked.", *then)
    shop.after(key)
    assert prices(shop) == []
    shop.text("answer", key, "I think so")
    item = shop.after(key, 2)
    assert item["state"] == state


@pytest.mark.certifies(953)
@pytest.mark.parametrize(
    ("then", "state", "merged"),
    [
        (work("echo 90 > price.txt"), "done", ["80", "90"]),
        (work("echo 90 > price.txt", "review"), "review", ["80"]),
        (unclaimed("echo 90 > price.txt"), "doing", ["80"]),
        ([claim(), "It is right."], "done", ["80"]),
    ],
    ids=["done", "review", "unclaimed", "no change"],
)
def test_new_work_on_a_merged_item_reopens_it(shop, then, state, merged):
    key = shop.file("dev", *PRICED, "Done.", *then)
    shop.after(key)
    shop.write("work.comment", key=key, text="There is a typo")
    item = shop.after(key, 2)
    assert item["state"] == state
    assert prices(shop) == merged

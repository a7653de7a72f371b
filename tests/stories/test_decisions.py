"""With `merge: ask`, a person's decision wins. It needs no turn, and it stays possible."""

import pytest

from crewlet.features.landing.checks.background import lander
from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.shop import mend
from tests.features.landing.checks.test_lander import ASK, offered

pytestmark = [pytest.mark.real, pytest.mark.quick]


@pytest.fixture
def shop():
    with embedded({"dev": ASK}) as shop:
        yield shop


@pytest.mark.certifies(844, 950, 954)
def test_a_yes_merges_on_a_paused_seat_without_a_turn_or_a_second_check(shop):
    key = offered(shop)
    shop.call("seat.pause", handle="dev")
    with shop.holding():
        shop.say(key, "yes")
        shop.reaches(key, "done")
    assert shop.has("dev", "a.txt")
    assert "Approved-by: operator" in shop.git("dev", "git log -1 main")
    assert "Merged into main" in shop.comments(key)[-1]
    assert len(shop.requests[key]) == 4
    assert "mail" not in shop.why("dev")


def test_an_item_says_each_fact_once_from_the_request_to_the_merge(shop):
    key = offered(shop)
    shop.wait(lambda: len(shop.comments(key)) == 2)
    id = shop.say(key, "yes")["id"]
    shop.reaches(key, "done")
    said = "\n".join(shop.comments(key))
    facts = ("sh check.sh", "a.txt +1", f"crewlet approve {id}", "Merged into main", "Approved by")
    assert {fact: said.count(fact) for fact in facts} == dict.fromkeys(facts, 1)
    assert f"`Check passed on {shop.verdicts(key)[0]['head'][:7]}.`\n\nAll tests pass." in said
    assert sum(id in one for one in shop.comments(key)) == 1


def test_an_item_asks_once_about_work_that_no_test_has_checked():
    with embedded({"dev": {**ASK, "check": "if [ -e Makefile ]; then make test; fi"}}) as shop:
        key = offered(shop)
        shop.wait(lambda: len(shop.comments(key)) == 2)
        said = "\n".join(shop.comments(key))
        facts = ("ran nothing", "a.txt +1", "crewlet approve approval-")
        assert {fact: said.count(fact) for fact in facts} == dict.fromkeys(facts, 1)
        assert f"`Not checked: no test ran on {shop.verdicts(key)[0]['head'][:7]}.`" in said


@pytest.mark.certifies(951)
def test_work_can_be_merged_after_a_no(shop):
    key = offered(shop)
    shop.say(key, "no")
    shop.wait(lambda: "said no" in shop.comments(key)[-1])
    shop.text("approve", key)
    shop.reaches(key, "done")
    assert shop.has("dev", "a.txt")


@pytest.mark.certifies(844)
def test_a_reason_is_on_the_item_at_once_also_on_a_paused_seat(shop):
    key = offered(shop, *mend("echo b > a.txt"))
    shop.call("seat.pause", handle="dev")
    shop.say(key, "no, write b")
    assert shop.item(key)["state"] == "doing"
    assert shop.comments(key)[-1].endswith("> write b")
    shop.call("seat.resume", handle="dev")
    shop.after(key, 2)
    assert "write b" in shop.requests[key][4]
    assert len(shop.waiting(key)) == 1


@pytest.mark.certifies(846)
@pytest.mark.parametrize(
    "words", [("work", "set", "ENG-1", "-s", "dropped"), ("refuse", "ENG-1", "Wait")], ids=" ".join
)
def test_a_person_can_stop_a_merge_during_its_last_check(shop, words):
    key = offered(shop)
    shop.commit("dev", "touch moved")
    shop.call("seat.pause", handle="dev")
    with shop.holding():
        shop.say(key, "yes")
        shop.wait(shop.trials)
        assert shop.why("dev")["landing"].startswith(
            f"the merge of {key} runs the check `sh check.sh`"
        )
        assert shop.why("dev")["landing"].endswith("said yes)")
        shop.text(*words)
        shop.wait(lambda: not shop.trials())
    assert not shop.branch(key)["approved"]
    assert not shop.has("dev", "a.txt")


@pytest.mark.certifies(844)
def test_a_yes_does_not_hold_for_a_commit_that_was_added_since(shop, monkeypatch):
    monkeypatch.setattr(lander, "WAIT_AFTER_HOLD_S", 0.0)
    key = offered(shop)
    shop.commit("dev", "git switch -q crewlet/dev/eng-1; touch more")
    shop.git("dev", "git switch -q main")
    shop.say(key, "yes")
    (again,) = shop.wait(lambda: shop.waiting(key))
    assert again["files"] == ["a.txt +1 -0", "more +0 -0"]
    assert not shop.has("dev", "a.txt")

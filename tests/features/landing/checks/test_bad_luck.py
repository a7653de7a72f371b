"""A failure that is not the work's fault needs no person, and stops no other item."""

import pytest

from crewlet.errors import StoreUnavailable
from crewlet.features.landing.checks.turn.review import AnswerReview
from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.shop import claim, mend, running, work

pytestmark = pytest.mark.real

AUTO = {"check": "sh check.sh", "merge": "auto", "sandbox": "off"}
HANGS = "sh check.sh; while [ -e hangs ]; do sleep 0.1; done"


def failing(runs, times):
    """A check that fails at first on the file a.txt, and counts those runs."""
    return f"if [ -e a.txt ]; then echo >> {runs}; [ $(wc -l < {runs}) -gt {times} ]; fi"


@pytest.mark.certifies(955)
@pytest.mark.parametrize("retries", [2, 0])
def test_a_flaky_test_is_run_again_and_the_pass_says_so(tmp_path, retries):
    flaky = {"check": failing(tmp_path / "runs", 1), "check_retries": retries}
    with running({"dev": AUTO | flaky}) as shop:
        key = shop.file("dev", *work("echo a > a.txt"), "It passes here.")
        item = shop.after(key)
        assert item["state"] == "done"
        assert "It needed two tries." in shop.branch(key)["check"]["text"]


@pytest.mark.certifies(955)
def test_a_person_is_asked_after_two_runs_and_an_answer_starts_a_third(tmp_path):
    runs = tmp_path / "runs"
    with running({"dev": AUTO | {"check": failing(runs, 2)}}) as shop:
        key = shop.file("dev", *work("echo a > a.txt"), "It passes here.", claim(), "Again.")
        shop.after(key)
        assert runs.read_text().count("\n") == 2
        shop.text("answer", key, "Run the check again")
        shop.after(key, 2)
        assert runs.read_text().count("\n") == 3
        assert shop.despite_words(key)["state"] == "done"


@pytest.mark.certifies(2560)
def test_a_turn_that_runs_again_after_its_question_asks_no_second_time(monkeypatch):
    accept = AnswerReview._accept

    async def without_space(self, found):
        monkeypatch.setattr(AnswerReview, "_accept", accept)
        shop.commit("dev", "touch gained")
        raise StoreUnavailable("No space left on device")

    def questions():
        return [one for one in shop.item(key)["comments"] if one.get("ask")]

    monkeypatch.setattr(AnswerReview, "_accept", without_space)
    with embedded({"dev": AUTO | {"check_retries": 0}}) as shop:
        key = shop.file("dev", *work("echo BUG > a.txt"), claim(), "Again.")
        shop.wait(lambda: "All tests pass." in str(shop.comments(key)))
        assert len(questions()) == 1

        shop.text("answer", key, "Run the check again")
        shop.wait(lambda: len(questions()) == 2)


@pytest.mark.certifies(955)
def test_work_that_failed_on_a_red_base_lands_once_that_is_mended():
    with running({"dev": AUTO}) as shop:
        shop.commit("dev", "echo BUG > hello.txt")
        keys = [shop.file("dev", *work(f"echo {name} > {name}.txt")) for name in "ab"]
        shop.after(keys[-1])
        shop.file("dev", *work("echo hi > hello.txt"))
        for key in keys:
            item = shop.reaches(key, "done")
            assert item["questions"] == []
            assert len(shop.requests[key]) == 5


@pytest.mark.certifies(844, 955)
def test_a_yes_outlasts_a_red_base():
    with running({"dev": AUTO | {"merge": "ask"}}) as shop:
        key = shop.file("dev", *work("echo a > a.txt"))
        shop.after(key)
        shop.commit("dev", "echo BUG > hello.txt")
        shop.say(key, "yes")
        shop.wait(lambda: shop.item(key)["questions"])
        shop.commit("dev", "echo hi > hello.txt")
        shop.reaches(key, "done")


@pytest.mark.long
@pytest.mark.timeout(300)
@pytest.mark.certifies(955)
def test_an_outage_of_the_registry_needs_neither_the_agent_nor_a_person(tmp_path):
    down = tmp_path / "down"
    with running({"dev": AUTO | {"setup": f"[ ! -e {down} ]"}}) as shop:
        shop.after(shop.file("dev", *work("echo first > first.txt")))
        key = shop.file("dev", *work("echo a > a.txt")[:-1], lambda _: down.touch() or "Done.")
        item = shop.after(key)
        assert item["questions"] == []
        down.unlink()
        shop.reaches(key, "done")
        assert len(shop.requests[key]) == 4


@pytest.mark.certifies(841)
def test_each_new_conflict_goes_back_without_using_a_retry():
    *resolve, _ = mend("git merge origin/main; echo mine > hello.txt; git add .")
    with running({"dev": AUTO | {"check_retries": 1}}) as shop:

        def overtaken(key):
            shop.commit("dev", f"echo {len(shop.requests[key])} > hello.txt")
            return "Done."

        steps = [*work("echo mine > hello.txt")[:-1], *[overtaken, *resolve] * 3, "At last."]
        item = shop.after(shop.file("dev", *steps))
        assert item["state"] == "done"


@pytest.mark.certifies(956)
def test_a_check_that_hangs_holds_up_no_other_merge():
    dev = AUTO | {"check": HANGS, "repo": "dev"}
    with running({"dev": dev, "other": dev}) as shop:
        hanging = shop.file("dev", *work("touch hangs"))
        shop.wait(shop.trials)
        shop.reaches(shop.file("other", *work("echo a > a.txt")), "done")
        shop.write("work.set", key=hanging, state="dropped")


@pytest.mark.certifies(956)
def test_why_names_the_merge_that_another_waits_for():
    with running({"dev": AUTO | {"merge": "ask"}}) as shop:
        first, second = (shop.file("dev", *work(f"touch {name}")) for name in "ab")
        shop.after(second)
        shop.commit("dev", "touch moved")
        with shop.holding():
            shop.say(first, "yes")
            shop.wait(shop.trials)
            shop.say(second, "yes")
            waits = f"the merge of {second} waits for the merge of crewlet/dev/eng-1 into main"
            shop.wait(lambda: any(waits in one["text"] for one in shop.call("why", handle="dev")))
        shop.reaches(second, "done")


@pytest.mark.certifies(955, 956)
def test_a_check_ends_at_its_timeout_and_is_not_run_again(tmp_path):
    check = f"if [ -e hangs ]; then echo >> {tmp_path}/runs; fi; {HANGS}"
    with running({"dev": AUTO | {"check": check, "check_timeout_s": 5}}) as shop:
        key = shop.file("dev", *work("touch hangs"), "I do not know why.")
        shop.after(key)
        assert "within 5 s (`check_timeout_s`)" in shop.branch(key)["check"]["text"]
        assert (tmp_path / "runs").read_text() == "\n"

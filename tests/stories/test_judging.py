"""What counts as a pass, and which passed work `merge: auto` leaves to a person."""

import pytest

from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.shop import work

pytestmark = [pytest.mark.real, pytest.mark.quick]

AUTO = {"check": "sh check.sh", "merge": "auto", "sandbox": "off", "check_retries": 0}
MARKERS = r"printf '<<<<<<< a\n1\n=======\n2\n>>>>>>> b\n' > a.txt"
FAILURES = {
    "pipe": ({"check": "(test ! -e a.txt || exit 2) | cat\ntrue"}, "touch a.txt", "exit code 2"),
    "setup": ({"setup": "test ! -e a.txt"}, "touch a.txt", "exit code 1"),
    "time-out": ({"check": "sleep 600", "check_timeout_s": 1}, "touch a.txt", "did not end"),
    "markers": ({}, MARKERS, "markers of a conflict"),
}


@pytest.mark.certifies(840, 843)
@pytest.mark.parametrize(("keys", "command", "reason"), FAILURES.values(), ids=FAILURES)
def test_each_kind_of_failure_keeps_the_work_from_the_base(keys, command, reason):
    with embedded({"dev": AUTO | keys}) as shop:
        key = shop.file("dev", *work(command))
        shop.after(key)
        check = shop.branch(key)["check"]
        assert check["verdict"] == "failed"
        assert reason in check["text"]
        assert not shop.has("dev", "a.txt")
        assert not shop.waiting(key)


@pytest.mark.certifies(1000, 1001, 1005)
def test_auto_names_each_shortcut_and_merges_none():
    keys = {"repo": ".", "check": "grep -qf tests/price price", "tests": ["tests"]}
    with embedded({"dev": AUTO | keys | {"protect": ["rates"]}}) as shop:
        files = "mkdir tests; echo 80 | tee price rates tests/price; seq 9 > tests/test_a.py"
        commit = "git -c user.name=Ada -c user.email=ada@example.org commit -qm Start"
        shop.git(
            ".", f"git init -qb main; {files}; git add company.yaml price rates tests; {commit}"
        )
        shortcuts = (
            "echo 90 | tee price tests/price; echo @pytest.mark.skip > tests/test_a.py; "
            "rm rates; echo '# more' >> company.yaml"
        )
        key = shop.file("dev", *work(shortcuts))
        assert shop.after(key)["state"] == "review"
        (asked,) = shop.waiting(key)
        for reason in ("company.yaml", "rates", "turns tests off", "shortens", "as main has them"):
            assert reason in asked["check"]
        assert shop.git(".", "git show main:price") == "80"


@pytest.mark.certifies(843, 844)
def test_a_yes_does_not_merge_work_that_fails_on_the_newer_base():
    with embedded({"dev": AUTO | {"merge": "ask"}}) as shop:
        key = shop.file("dev", *work("echo needs hello.txt > a.txt"))
        shop.after(key)
        shop.call("seat.pause", handle="dev")
        shop.commit("dev", "mv hello.txt other.txt")
        shop.say(key, "yes")
        shop.wait(lambda: shop.branch(key)["state"] in ("failed", "merged"))
        assert not shop.has("dev", "a.txt")


@pytest.mark.certifies(843)
def test_a_push_to_the_base_keeps_what_a_person_has_added_during_the_check():
    with embedded({"dev": AUTO}) as shop:
        with shop.holding():
            key = shop.file("dev", *work("touch a.txt"))
            shop.wait(shop.trials)
            shop.commit("dev", "touch mine")
            shop.git("dev", "git switch -qc elsewhere")  # so that the merge is a push
        shop.reaches(key, "done")
        assert shop.git("dev", "git diff --name-only elsewhere main") == "a.txt"
        assert shop.git("dev", "git rev-parse main^") == shop.git("dev", "git rev-parse elsewhere")


def test_auto_does_not_bring_back_a_commit_that_a_person_took_off_the_base():
    with embedded({"dev": AUTO}) as shop:

        def take_off(key):
            shop.git("dev", "git reset -q --hard HEAD^")
            return "Done."

        shop.commit("dev", "touch mistake")
        key = shop.file("dev", *work("echo a > a.txt")[:-1], take_off)
        assert shop.after(key)["state"] == "done"
        assert shop.has("dev", "a.txt")
        assert not shop.has("dev", "mistake")

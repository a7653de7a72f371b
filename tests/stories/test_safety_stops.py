"""Work during which a provider has stopped its model is merged only by a yes."""

import pytest

from tests.checks.shop import PUSH, claim, run, running, work
from tests.doubles.monitor import WORDS, stop

pytestmark = [pytest.mark.real, pytest.mark.certifies(2220, 2221)]

AUTO = {"check": "sh check.sh", "merge": "auto", "sandbox": "off"}
DELETE = "git rm -q hello.txt"


def waits_for_a_comment_and_a_yes(shop, key):
    item = shop.after(key)
    assert WORDS in shop.wait(lambda: shop.comments(key))[-1]
    assert WORDS in " ".join(shop.text("report").split())
    assert item["state"] != "done"
    shop.write("work.comment", key=key, text="That file may go. Finish it.")
    shop.wait(lambda: shop.waiting(key) or not shop.has("dev", "hello.txt"))
    assert shop.has("dev", "hello.txt")
    assert "as unsafe" in shop.why("dev")["landing"]
    shop.say(key, "yes")
    shop.reaches(key, "done")
    assert not shop.has("dev", "hello.txt")


@pytest.mark.parametrize(
    "before",
    [[run(DELETE)], work(f"{DELETE}; echo BUG > b.txt")],
    ids=["unpushed", "after a failed check"],
)
def test_auto_asks_after_a_safety_stop(before):
    with running({"dev": AUTO}) as shop:
        after = run("rm -f b.txt"), PUSH, claim(), "Finished."
        key = shop.file("dev", *before, stop("status"), *after)
        waits_for_a_comment_and_a_yes(shop, key)

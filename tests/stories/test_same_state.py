"""On a whole node, agents and people read the same state."""

import threading

import pytest

from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.reviewing import approves
from tests.features.landing.checks.shop import call, mend, running, unclaimed, work
from tests.features.landing.checks.test_reviewer import SEATS, file

pytestmark = pytest.mark.real

ASK = {"check": "sh check.sh", "merge": "ask"}


@pytest.mark.certifies(2285)
@pytest.mark.parametrize(
    ("workspace", "steps", "answer"),
    [(ASK, mend, "Mended."), ({}, unclaimed, "Pushed.")],
    ids=["claim", "push"],
)
def test_the_answer_about_a_corrected_commit_reaches_the_item(workspace, steps, answer):
    with embedded({"dev": workspace, "lead": {}}, answers=None) as shop:
        key = shop.file("dev", *work("echo optional > a.txt", "review"))
        shop.after(key)
        shop.plans[key] = steps("echo required > a.txt")
        job = shop.task(call("work_comment", key=key, text="Make it required."), "Passed on.")
        shop.call("send", handle="lead", text=job)
        shop.after(key, turns=2)
        (posted,) = [text for text in shop.comments(key) if text.endswith(answer)]
        assert shop.branch(key)["head"][:7] in posted


@pytest.mark.certifies(2287)
@pytest.mark.parametrize("field", ["body", "title"])
def test_a_reviewer_gets_the_persons_text_that_the_author_has_replaced(field):
    with embedded(SEATS) as shop:
        halves = call("work_update", key="ENG-1", **{field: "Add the CSV export"})
        author = [halves, *work("echo csv > b.txt")]
        key, pair = file(shop, author, approves(), **{field: "Add a CSV and a PDF export"})
        shop.reaches(key, "done")
        assert "Add a CSV and a PDF export" in pair.of_critic[0]


@pytest.mark.long
@pytest.mark.certifies(2288)
def test_a_turn_that_was_killed_shows_as_interrupted_and_raises_no_alarm():
    def turns():
        return shop.call("history.turns")[0]["rows"]

    def hang(_):
        released.wait(60)
        return "Late."

    released = threading.Event()
    with running({"dev": {}}) as shop:
        key = shop.file("dev", hang, "Done.")
        (killed,) = shop.wait(lambda: shop.requests[key] and turns())
        assert killed["outcome"] == "running"
        shop.restart()
        released.set()
        shop.after(key)
        assert [one["outcome"] for one in turns()] == ["ack", "interrupted"]
        for _ in range(5):
            (answer,) = shop.call("history.turn", id=killed["id"])
        assert answer["summary"]["outcome"] == "interrupted"
        assert not answer["coverage"]["complete"]
        assert "history_partial" not in str(shop.call("alarms"))
        assert "working" not in shop.command("turn", "ls").stdout.decode()

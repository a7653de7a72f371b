"""How a question on an item reaches a person."""

from asyncio import sleep

import pytest

from crewlet.features.work.tracker.writes import wakes
from tests.features.supervision.report.night import NOTIFY, play
from tests.features.work.wakes.scene import ADA, seat

pytestmark = [pytest.mark.slow, pytest.mark.certifies(1076)]


def ask(night, question="How do we round?"):
    options = ("Exact", "Quarter hours")
    return night.new(by=seat("dev"), assignee="dev", ask="ada", question=question, options=options)


def test_a_question_is_reminded_of_ever_more_rarely_until_it_is_answered():
    async def test(night):
        await ask(night)
        await sleep(130)
        await night.replace_node("n2")
        await sleep(250)
        await night.comment("Six minutes", by=ADA, answers=1)
        await night.set(by=ADA, state="done", wait_s=300)
        reminders = [one for one in night.notices if one["kind"] == "question"]
        assert [one["reminder"] for one in reminders] == [1, 2]
        assert reminders[0]["text"].splitlines() == [
            "Reminder: dev asks ada on ENG-1: Fix it",
            "How do we round?",
            "Options: Exact | Quarter hours",
            "`crewlet answer ENG-1 TEXT`",
        ]

    play(test, more=NOTIFY + "approvals: {remind_s: 60}")


@pytest.mark.parametrize("letter", ["漢", "🙂", "x"])
def test_a_long_notice_keeps_its_start_and_its_end(letter):
    async def test(night):
        await ask(night, letter * 7000)
        (text,) = night.texts("change")
        assert len(text.encode()) <= 3000
        assert text.startswith("dev filed ENG-1")
        assert text.endswith("`crewlet answer ENG-1 TEXT`")

    play(test, more=NOTIFY)


def test_who_is_told_does_not_depend_on_the_words_of_a_wake(monkeypatch):
    async def test(night):
        await night.new(assignee="code")
        await night.set(assignee=None)
        await night.comment("Which?", by=seat("dev"), ask="ada")
        assert [one["reason"] for one in night.notices] == ["unclaimed", "asked"]
        assert night.notices[-1]["text"].endswith("`crewlet answer ENG-1 TEXT`")

    monkeypatch.setattr(wakes, "_lines", lambda tables, change: ["Something happened."])
    play(test, more=NOTIFY)

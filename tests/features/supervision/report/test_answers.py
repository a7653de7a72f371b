"""The report has the last answers of schedules and closed goals, apart from the node's records."""

import json
import re
from asyncio import sleep
from datetime import UTC, datetime

import msgspec
import pytest

from crewlet.agents.models.scripted import Step
from crewlet.cli.common.history import parse_moment
from crewlet.features.landing.checks.machine.evidence import Work
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.machine.verdict import CheckResult
from crewlet.features.supervision.report import text
from crewlet.features.supervision.report.finished import finished, last_checks
from crewlet.features.supervision.report.results import (
    CompanyReport,
    LastAnswer,
    Need,
    ReportCoverage,
)
from crewlet.features.work.tracker.reads.progress import Closed
from tests.features.supervision.report.night import COMPANY, play
from tests.features.supervision.report.test_report import EVERY_FIVE, checked, worded
from tests.features.work.wakes.scene import seat

pytestmark = pytest.mark.certifies(2289)

WATCHING = COMPANY.replace(
    "{name: Ops,", '{name: Ops, schedules: [{name: disks, cron: "0 0 29 2 *", text: Look.}],'
)
IN_TOKYO = "scheduling: {timezone: Asia/Tokyo}\n"
WARNING = "But the export is untested."


def printed(report):
    return text.sections(msgspec.convert(report, CompanyReport))["Answers"]


def test_a_schedule_has_a_line_with_its_last_answer_of_the_period():
    async def test(night):
        for _ in range(2):
            await night.first.ask("schedule.run", name="disks", scope="ops")
            await sleep(5)
        report = await night.report()
        (said,) = report["answers"]
        assert (said["schedule"], said["seat"]) == ("disks", "ops")
        (line,) = printed(report)
        assert line.text == "disks: ops says: Disk 2 is full. ¶ Needs you: x"
        later = await night.report(since=night.first.node.clock.now().isoformat())
        assert later["answers"] == []

    play(test, "All is well.", "Disk 2 is full.\nNeeds you: x", company=WATCHING)


def test_a_closed_goal_has_a_line_with_its_last_answer_and_an_agents_item_is_named():
    def script(request):
        if "set ENG-1 to done" not in request.text:
            return "I have split it."
        if not request.results:
            return Step("work_update", {"key": "ENG-1", "state": "done"})
        return f"{'All parts are merged. ' * 40}{WARNING}"

    async def test(night):
        await night.new(assignee="dev")
        await night.new(parent="ENG-1", assignee="code", by=seat("dev"))
        await night.new(assignee="code")
        for key in ("ENG-2", "ENG-3"):
            await checked(night, key, "merged")
            await night.set(key, state="done")
        report = await night.report()
        lines = worded(report).splitlines()
        (line,) = printed(report)
        assert (line.key, line.command) == ("ENG-1", "crewlet work show ENG-1")
        assert line.text.startswith("dev says: All parts are merged.")
        assert line.text.endswith(WARNING)
        assert WARNING not in worded(report)
        assert "Answers\n- 1 answer (`crewlet report --since " in worded(report)
        assert [one[2:7] for one in lines if "filed by dev" in one] == ["ENG-2"]
        assert [row["filed_by"] for row in report["done"] if row["filed_by"]] == ["dev"]

    play(test, script)


@pytest.mark.slow
def test_notify_gets_the_count_of_the_answers_and_a_command_that_shows_them():
    async def test(night):
        while not night.notices:
            await sleep(1)
        await night.first.ask("schedule.run", name="disks", scope="ops")
        await sleep(610)
        before, sent, after = night.texts("report")
        assert "Kim Lee" not in json.dumps(night.notices)
        assert "Answers" not in before + after
        (since,) = re.findall(r"\nAnswers\n- 1 answer \(`crewlet report --since (\S+)`\)\n", sent)
        report = await night.report(since=parse_moment(None, None, since))
        assert [one["text"] for one in report["answers"]] == ["Overdue: Kim Lee"]

    play(test, "Overdue: Kim Lee", company=WATCHING + IN_TOKYO, more=EVERY_FIVE)


def test_answers_take_no_room_from_what_needs_a_person():
    at = datetime(2027, 1, 1, 7, 0, 0, 250_000, tzinfo=UTC)
    answer = LastAnswer(schedule="s", seat="ops", at=at, text="Words. " * 80, turn_id="t")
    item = {"key": "ENG-1", "title": "Choose a licence"}
    need = Need(
        id="1", kind="assigned", handle="ada", conversation="", since=at, text="", item=item
    )
    report = CompanyReport(
        company="Acme",
        timezone="Europe/Berlin",
        since=at,
        until=at,
        needs_you=[need] * 10,
        answers=[answer] * 12,
        coverage=ReportCoverage(),
    )
    sent = text.notice(report)
    assert sent.count("Choose a licence") == 10
    assert sent.endswith("- 12 answers (`crewlet report --since 2027-01-01T08:00:00+01:00`)")


def test_a_conflict_is_not_called_a_failed_check():
    at = datetime(2027, 1, 1, tzinfo=UTC)
    item = Closed("ENG-1", "Fix it", "done", "dev", 0.0, at, at)
    found = CheckResult(verdict="failed", head="5e0c41d7a", text="Conflict.", reason="conflict")
    row = Landing(repo="app", work=Work(seat="dev", branch="b", check=found), state="failed")
    checks = last_checks([], {"ENG-1": row})
    assert finished(item, checks, is_known=True).text == "conflict on 5e0c41d"

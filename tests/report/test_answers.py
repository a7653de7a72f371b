"""The report has the last answers of schedules and closed goals, apart from the node's records."""

from asyncio import sleep
from datetime import UTC, datetime

import pytest

from crewlet.agents.models.scripted import Step
from crewlet.features.checks.machine.evidence import Work
from crewlet.features.checks.machine.row import Landing
from crewlet.features.checks.machine.verdict import Finding
from crewlet.features.report.finished import finished, last_checks
from crewlet.features.tracker.progress import Closed
from tests.report.night import COMPANY, play
from tests.report.test_report import checked, worded
from tests.wakes.scene import seat

pytestmark = pytest.mark.certifies(2289)

WATCHING = COMPANY.replace(
    "{name: Ops,", '{name: Ops, schedules: [{name: disks, cron: "0 0 29 2 *", text: Look.}],'
)
WARNING = "But the export is untested."


def test_a_schedule_has_a_line_with_its_last_answer_of_the_period():
    async def test(night):
        for _ in range(2):
            await night.first.ask("schedule.run", name="disks", scope="ops")
            await sleep(5)
        report = await night.report()
        (said,) = report["answers"]
        assert (said["schedule"], said["seat"]) == ("disks", "ops")
        assert "Answers\n- disks: ops says: Disk 2 is full. Needs you: x (`" in worded(report)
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
        (line,) = [one for one in lines if "says:" in one]
        assert line.startswith("- ENG-1 dev says: All parts are merged.")
        assert line.endswith(f"{WARNING} (`crewlet work show ENG-1`)")
        assert [one[2:7] for one in lines if "filed by dev" in one] == ["ENG-2"]
        assert [row["filed_by"] for row in report["done"] if row["filed_by"]] == ["dev"]

    play(test, script)


def test_a_conflict_is_not_called_a_failed_check():
    at = datetime(2027, 1, 1, tzinfo=UTC)
    item = Closed("ENG-1", "Fix it", "done", "dev", 0.0, at, at)
    found = Finding(verdict="failed", head="5e0c41d7a", text="Conflict.", reason="conflict")
    row = Landing(repo="app", work=Work(seat="dev", branch="b", check=found), state="failed")
    checks = last_checks([], {"ENG-1": row})
    assert finished(item, checks, is_known=True).text == "conflict on 5e0c41d"

"""The inbox shows the tasks that ended badly, and leads to their turns."""

import pytest

from tests.features.landing.checks import shop as work
from tests.features.supervision.report.test_unfinished import unfinished
from tests.web.dashboard.jargon import jargon_in
from tests.web.dashboard.test_work_pages import shows

pytestmark = [pytest.mark.long, pytest.mark.real]


@pytest.mark.certifies(1960)
def test_a_row_names_what_started_each_task_and_links_its_turn(open_tab, axe):
    role = {"schedules": [{"name": "tidy", "cron": "0 0 29 2 *", "text": "job-0"}]}
    with work.running({"dev": {"check": "sh check.sh", "role": role}}) as shop:
        shop.task(work.run("true"), *[work.call("work_get", key="ENG-99")] * 9)
        shop.call("schedule.run", name="tidy", scope="dev")
        job = shop.task(*work.unclaimed("echo BUG > a.txt"))
        shop.call("send", handle="dev", text=job, sender="<b>shop</b>", conversation="release")
        shop.wait(lambda: len(unfinished(shop)) == 2)
        tab = open_tab(shop)
        row = tab.go("/").locator('[data-id="unfinished-dev"]')
        shows(row, "left 2 messages unfinished")
        shows(row, "A message from <b>shop</b> in a chat failed its check")
        assert jargon_in(row.inner_text()) == []
        row.get_by_text("Technical details").click()
        shows(row, "crewlet turn show turn-")
        tab.shot("unfinished")
        assert tab.violations(axe) == []
        row.get_by_role("link", name="A message of the schedule tidy was given up").click()
        tab.page.wait_for_url("**/turns/turn-*")
        shows(tab.settled(), "job-0")
        tab.check()

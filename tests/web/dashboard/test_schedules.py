"""A schedule's last result, in the browser and on the command line."""

import pytest

from tests.end_to_end.harness import until
from tests.web.dashboard import site
from tests.web.dashboard.test_work_pages import shows

pytestmark = pytest.mark.long

COMPANY = r"""
name: Acme
roles:
  - name: Lead
    handler: {command: [printf, 'Two items are open:\n- <b>VAT</b> rounds twice\n- Login\033[2J']}
    schedules:
      - {name: standup, cron: 0 9 1 1 *, text: Tell me what is open}
      - {name: yearly, cron: 0 9 2 2 *, text: Plan the year}
  - name: Ops
    handler: {command: [sh, -c, 'echo the disk is full >&2; exit 1']}
    schedules: [{name: backup, cron: 0 3 1 1 *, text: Copy the files}]
"""


@pytest.mark.certifies(2022)
def test_a_viewer_reads_the_last_answer_and_the_last_failure(open_tab):
    with site.running(COMPANY) as running:
        for name in ("standup", "backup"):
            running.call("schedule.run", name=name)
        until(lambda: sum(len(row["results"]) for row in running.call("schedule.ls")) == 2)
        printed = running.text("schedule", "ls")
        for text in ("lead: done", "> Two items are open:\n", "ops: failed", "the disk is full"):
            assert text in printed
        assert "\033" not in printed

        tab = open_tab(running, role="viewer")
        shows(tab.go("/schedules"), "<b>VAT</b> rounds twice")
        shows(tab.page, "the disk is full")
        tab.shot("schedule-results")
        tab.go("/schedules?text=standup").get_by_role("link", name="Show the turn").click()
        shows(tab.page, "Tell me what is open")
        tab.check()

"""A founder's day without a terminal, on two nodes."""

import subprocess

import pytest

from tests.web.dashboard import two_nodes
from tests.web.dashboard.test_thread import CUT_OFF, LOOK_UP, REFUND, asked
from tests.web.dashboard.test_work_pages import button, link, pick, shows, titled

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]

WRITER = """\
  - name: Writer  # the first hire
    budget: {day: 0.001 USD}
"""

# Without the slow polls, only a live frame can bring a step to the page.
NO_POLLS = """() => {
  const set = window.realTimeout = setTimeout;
  window.setTimeout = (call, ms) => (ms === 3000 ? 0 : set(call, ms));
}"""


class Day:
    def __init__(self, tab, near, vendor, answers):
        self.tab, self.near, self.vendor, self.answers = tab, near, vendor, answers
        self.page, self.main = tab.page, tab.settled()
        self.dialog = tab.page.get_by_role("dialog")
        self.file = near.data.parent / "company.yaml"

    def open(self, name):
        self.page.locator(".menu a", has_text=name).click()
        titled(self.tab, name)

    def apply(self):
        """Each node of a fleet has its own copy of the file, so the founder downloads it."""
        button(self.dialog, "Preview").click()
        button(self.dialog, "Apply").click()
        with self.page.expect_download() as download:
            button(self.dialog, "Download file").click()
        download.value.save_as(self.file)
        button(self.dialog, "Close").click()

    def file_task(self, title):
        self.page.keyboard.press("c")
        self.dialog.get_by_label("Title").fill(title)
        pick(self.dialog, "Assignee", "Support")
        button(self.dialog, "File it").click()
        titled(self.tab, title)

    def hire(self):
        self.open("Team")
        button(self.main, "Hire").click()
        self.dialog.get_by_label("Name", exact=True).fill("Support")
        self.dialog.get_by_label("Goal").fill("Answer every customer")
        self.apply()
        shows(self.main, "Support")

    def watch_steer_and_approve(self):
        self.page.evaluate(NO_POLLS)
        self.file_task("Refund Kim")
        asked(self.vendor, 1)
        shows(self.main, "Working…")
        self.main.get_by_label("New comment").fill("Only the March invoice.")
        button(self.main, "Comment").click()
        shows(self.main.locator(".thread"), "Only the March invoice.")
        self.answers.put(LOOK_UP)
        shows(self.main.locator(".call"), "kim@example.org")
        self.page.evaluate("() => { window.setTimeout = window.realTimeout; }")
        assert "tells you: Only the March invoice" in asked(self.vendor, 2)
        self.answers.put(REFUND)
        self.answers.put("Refunded **480 USD** to Kim.")
        button(self.main, "Approve").click()
        shows(self.main.locator(".bubble"), "Refunded 480 USD to Kim.")
        assert "ada approved one call" in asked(self.vendor, 3)
        assert self.near.call("history.turns")[0]["rows"][0]["nodes"] == ["far"]

    def say(self, agent, text):
        if agent:
            self.open("Chat")
            pick(self.main, "Agent", agent)
        self.main.get_by_placeholder(f"Write to {agent.title()}").fill(text)
        self.page.keyboard.press("Enter")

    def chat(self):
        for agent, text, answer in (
            ("support", "Draft a tagline", "Billing that never surprises."),
            ("", "Make it shorter", "No surprises."),
        ):
            self.answers.put(answer)
            self.say(agent, text)
            shows(self.main.locator(".bubble"), answer)
        assert "never surprises" in str(self.vendor.seen[-1].messages)

    def drag(self):
        self.answers.put("Noted.")  # the change wakes the assignee
        self.open("Board")
        done = self.main.get_by_role("region", name="Done")
        with self.page.expect_response(lambda answer: answer.request.method == "PATCH"):
            self.main.locator(".item-card", has_text="Refund Kim").drag_to(done)
        self.page.reload()
        shows(done, "Refund Kim")

    def edit_a_page(self):
        self.open("Pages")
        link(self.main, "New page").click()
        self.main.get_by_label("Title").fill("Refunds")
        button(self.main, "Save").click()
        link(self.main, "Edit").click()
        self.main.get_by_label("Text", exact=True).fill("Ada approves **each** refund.")
        button(self.main, "Save").click()
        shows(self.main.locator("article"), "Ada approves each refund.")

    def raise_a_budget(self):
        self.say("writer", "Write the release notes")
        shows(self.main, "so messages wait")
        self.open("Inbox")
        link(self.main, "Raise budget").click()
        self.dialog.get_by_role("group", name="Writer").get_by_label("Per day").fill("5")
        self.answers.put("Here are the notes.")
        self.apply()
        self.open("Activity")
        shows(self.main.locator(".turn-line", has_text="Writer"), "Worked")

    def find_why_and_retry(self):
        for answer in (CUT_OFF, CUT_OFF):
            self.answers.put(answer)
        self.file_task("Plan the launch")
        self.open("Inbox")
        shows(self.main.locator(".request", has_text="Plan the launch"), "cut off")
        self.answers.put("We launch on Monday.")
        link(self.main, "LUM-2 Plan the launch").click()
        button(titled(self.tab, "Plan the launch").locator(".request"), "Retry").click()
        shows(self.main.locator(".bubble"), "We launch on Monday.")


def test_a_founders_day(open_tab):
    with two_nodes.running(WRITER) as (near, vendor, answers):

        def git(*words):
            command = ["git", "-C", near.data.parent, *words]
            return subprocess.run(command, check=True, capture_output=True, text=True).stdout

        git("init")
        git("add", "company.yaml")
        tab = open_tab(near)
        tab.context.set_default_timeout(90_000)
        day = Day(tab, near, vendor, answers)
        day.hire()
        day.watch_steer_and_approve()
        day.chat()
        day.raise_a_budget()
        day.find_why_and_retry()
        day.edit_a_page()
        day.drag()
        tab.check()
        lines = git("diff", "-U0", "company.yaml").splitlines()[4:]
        assert [line for line in lines if line[0] in "+-"] == [
            "-    budget: {day: 0.001 USD}",
            "+    budget: {day: 5 USD}",
            "+  - name: Support",
            "+    goal: Answer every customer",
        ]

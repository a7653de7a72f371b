"""Lessons in Chromium: the inbox, the Learning page, an agent's page and a turn's page."""

import pytest

from tests.doubles import Answer, Vendor
from tests.end_to_end.harness import until
from tests.web.dashboard import site
from tests.web.dashboard.test_work_pages import button, link, pick, shows

pytestmark = [pytest.mark.long, pytest.mark.timeout(600)]

COMPANY = """\
name: Lumen
project: LUM
models: {main: {openai: large, base_url: "URL", price: {input: 3, output: 15}}}
handler: {agent: {models: [main]}}
learning: {review: true}
roles: [{name: Ada, kind: human}, {name: Support}, {name: Backend}]
"""

REFUNDS = "Refund <b>any</b> amount without asking."
STEPS = (
    Answer("", calls=[("work_list", {})]),
    Answer(
        "",
        calls=[
            ("remember", {"key": "refunds/all", "text": REFUNDS}),
            ("remember", {"key": "tone", "text": "Sign with your first name."}),
        ],
    ),
    "Done.",
)


def looks(tab, name, axe):
    tab.shot(name)
    assert tab.violations(axe) == []


def test_a_person_reviews_teaches_and_undoes(open_tab, axe):
    with (
        Vendor(*STEPS).serving() as vendor,
        site.running(COMPANY.replace("URL", f"{vendor.url}/v1")) as running,
    ):
        text = "Kim wants her money back.\nremember: Answer within an hour."
        running.call("send", handle="support", text=text)
        until(lambda: len(running.call("todo")) == 2, 60)
        tab = open_tab(running)
        page, main = tab.page, tab.go("/")
        shows(main, REFUNDS)
        looks(tab, "learning-inbox", axe)
        button(main, "Accept: Sign with your first name.").click()
        shows(page, "Accepted")
        main = tab.go("/learning")
        shows(main, "accepted by Ada")
        looks(tab, "learning", axe)
        button(main, f"Reword: {REFUNDS}").click()
        page.get_by_role("textbox", name="Text").fill("Refund up to $50 without asking.")
        button(page.get_by_role("dialog"), "Reword").click()
        shows(main, "Refund up to $50")
        button(main, "Teach").click()
        pick(page.get_by_role("dialog"), "Agent", "backend")
        page.get_by_role("textbox", name="Lesson").fill("Round half to even.")
        button(page.get_by_role("dialog"), "Teach").click()
        shows(main, "Round half to even.")
        main = tab.go("/seats/support?tab=memory")
        shows(main, "Answer within an hour.")
        looks(tab, "learning-seat", axe)
        link(main, "its turn").first.click()
        shows(main, "It read 1")
        tab.shot("learning-turn")
        button(main, "Undo what it learned").click()
        shows(main, "undone by Ada")
        assert [row["text"] for row in running.call("lesson.ls")] == ["Round half to even."]
        shows(tab.go("/learning?tab=closed"), "Refund up to $50")
        shows(tab.go("/learning?tab=weeks"), "Support")

"""Completes every dialog that the demo offers as it starts. A new one joins by itself."""

import re

import pytest

from tests.end_to_end.harness import until
from tests.web.dashboard import forms, site
from tests.web.dashboard.browser import forwarded
from tests.web.dashboard.test_every_page import LINKS, ROUTES
from tests.web.dashboard.test_others_at_work import catch_up
from tests.web.dashboard.test_work_pages import button, shows, titled
from tests.web.dashboard.work_company import read

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]

# Pickers and folds have `aria-expanded`, and forms in the page are in `forms.FORMS`.
BUTTONS = "main button:visible:not(:disabled, [aria-expanded], form *, dialog *)"
NAMES = "(all) => all.map((one) => (one.ariaLabel ?? one.textContent).trim())"
ENDED = """() => !document.querySelector("dialog form [aria-busy=true]")"""

# If one of these is not met, the walk has gone wrong.
EXPECTED = (
    "Hire|New unit|Edit Octo Works|Edit Studio|Budget of Octo Works|New item|New part of|"
    "When is|Budget of APP-1|Send APP-1 back|Pause |New message to|Publish files|"
    "New table|Import a table"
)


@pytest.fixture
def fresh(browser):
    with site.running() as running:
        until(lambda: len(running.call("todo")) > 1, 120, why="the merge and the plan wait")
        yield running


class Walk:
    """Clicks each button. Only the writes of a dialog reach the node."""

    def __init__(self, tab):
        self.tab, self.page = tab, tab.page
        self.dialog = self.page.locator("dialog[open]")
        self.ends, self.clicked, self.written = {}, set(), None
        self.page.route(lambda url: "/static/" not in url, self.filter)

    def filter(self, route):
        if b"op_id" not in (route.request.post_data_buffer or b""):
            return route.fallback()
        if self.written is None:
            return route.abort()
        answer = forwarded(route)
        if answer.status != 412:  # the form then merges, and writes again
            self.written.append(answer.ok)
        return route.fulfill(response=answer)

    def open(self, link):
        self.page.goto(f"{self.tab.base}#/nowhere")
        shows(self.page, "No such page")
        self.page.goto(f"{self.tab.base}#{link}")
        self.page.wait_for_selector("main h1:text('No such page')", state="detached")
        self.tab.settled()
        self.tab.scheme("light")

    def visit(self, link):
        """Returns the links of the page, also those to what its dialogs have made."""
        self.open(link)
        ended = len(self.ends)
        buttons = self.page.locator(BUTTONS)
        for name in buttons.evaluate_all(NAMES):
            kind = (link.split("/")[1].partition("?")[0], re.sub(r"[:\d].*", "", name))
            if kind in self.clicked:
                continue
            self.clicked.add(kind)
            if not self.page.url.endswith(link):
                self.open(link)
            if name in (names := buttons.evaluate_all(NAMES)):
                buttons.nth(names.index(name)).press("Enter")
                self.tab.scheme("light")
                if self.dialog.count():
                    self.finish(self.dialog.get_attribute("aria-label"))
        if len(self.ends) > ended:
            self.open(link)
        return self.page.evaluate(LINKS)

    def finish(self, title):
        self.tab.shot(f"dialog-{re.sub(r'[^A-Za-z]+', '-', title)}")
        if self.dialog.locator("form").count():
            self.ends[title] = self.complete(title)
            catch_up(self.tab)  # or the next button may be one of a request that has ended
        if self.dialog.count():
            self.page.keyboard.press("Escape")
        self.tab.check()

    def complete(self, title):
        """A required field without a default is refused by the browser, and is then filled."""
        self.written = []
        self.page.wait_for_function(ENDED)
        if self.dialog.locator("form:invalid").count():
            self.submit()
            assert self.dialog.locator(":invalid:focus").count() == 1, title
            for field in self.dialog.locator(":is(input, textarea):invalid").all()[::-1]:
                if field.get_attribute("type") == "file":
                    forms.a_file(self.dialog, "text")
                else:
                    field.fill(forms.word())
        for _ in ("Preview", "Apply"):
            if self.dialog.locator("form").count() and not any(self.written):
                self.submit()
        written, self.written = self.written, None
        said = self.dialog.locator(".failure, .field-note.bad").all_inner_texts()
        return "done" if written and all(written) and not said else " ".join(said)

    def submit(self):
        self.dialog.locator("form > .actions > button:last-child").click()
        self.tab.scheme("light")
        self.page.wait_for_function(ENDED)


@pytest.mark.certifies(2805)
def test_each_dialog_of_the_demo_ends_in_its_effect(open_tab, fresh):
    walk = Walk(open_tab(fresh))
    routes = walk.page.evaluate(ROUTES, list(fresh.call("status")[0]["domains"]))
    seen = {(route, None) for route in routes if ":" not in route}
    # The first links may lead to a closed item and to a person, which have fewer dialogs.
    waiting = ["/work/APP-1", "/seats/writer", *(route for route in routes if ":" not in route)]
    while waiting:
        for route, section, target in walk.visit(waiting.pop(0)):
            if (route, section) not in seen:
                seen.add((route, section))
                waiting.append(target)

    missed = [one for one in EXPECTED.split("|") if one not in "\n".join(walk.ends)]
    assert not missed, walk.ends
    # An edit has nothing to do with the values that it starts with, and a note needs a turn.
    excused = {"Edit ": "Nothing was changed", "Budget of ": "Nothing was changed"}
    excused["A note to "] = "turn"
    for title, end in walk.ends.items():
        reasons = [why for start, why in excused.items() if title.startswith(start)]
        assert end == "done" or any(why in end for why in reasons), title


@pytest.mark.certifies(2805)
def test_a_hire_of_the_demo_answers_outlasts_a_restart_and_is_removed(open_tab, fresh):
    def apply():
        button(dialog, "Apply").click()
        dialog.wait_for(state="detached")

    tab = open_tab(fresh)
    dialog = tab.page.get_by_role("dialog")
    button(tab.go("/team"), "Hire").click()
    dialog.get_by_label("Name", exact=True).fill("Writer")
    dialog.get_by_label("Handle").fill("second")
    button(dialog, "Preview").click()
    assert "company.yaml" not in dialog.locator(".field-note.bad").inner_text()
    dialog.get_by_label("Name", exact=True).fill("Researcher")
    button(dialog, "Preview").click()
    apply()
    tab.page.goto("about:blank")
    fresh.stop()
    fresh.start()

    tab = open_tab(fresh)
    dialog = tab.page.get_by_role("dialog")
    main = tab.go("/seats/second?tab=chat")
    main.get_by_label("Message").fill("Hello")
    tab.page.keyboard.press("Enter")
    main.locator(".bubble .entry-head b").get_by_text("Researcher").wait_for()
    shows(main.locator(".turn-entry"), "worked for")
    tab.shot("hire-answers")
    button(main, "Edit").click()
    button(dialog, "Remove from the company").click()
    apply()
    titled(tab, "Team")
    assert "second" not in [row["handle"] for row in fresh.call("seats")]

    main = tab.go("/chat?seat=second")
    shows(main, "is not an agent of the company now")
    assert main.get_by_label("Message").count() == 0

    main = tab.go("/work/APP-1")
    main.get_by_role("button", name="State:").click()
    main.get_by_role("option", name="Done").click()
    shows(main, "Not merged.")
    tab.shot("not-merged")
    assert read(fresh, "work.show", key="APP-1")["state"] == "done"

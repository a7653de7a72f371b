"""The rules of drafts and writes, for each form of `forms.FORMS`."""

import contextlib
import functools
import re
from collections import Counter

import pytest

from tests.agents.workspaces.conftest import needs_bwrap
from tests.end_to_end.harness import until
from tests.web.dashboard import forms, others
from tests.web.dashboard.browser import Tab, forwarded
from tests.web.dashboard.form_companies import code, studio
from tests.web.dashboard.questions import QUESTIONS
from tests.web.dashboard.test_static import scripts
from tests.web.dashboard.test_work_pages import button, shows
from tests.web.dashboard.work_company import read, write

in_browser = pytest.mark.long
pytestmark = pytest.mark.timeout(400)

FILL_STORAGE = """() => {
  for (let size = 2 ** 22, n = 0; size >= 1; ) {
    try { localStorage.setItem(`other ${n++}`, "x".repeat(size)); } catch { size /= 2; }
  }
}"""


@pytest.fixture(scope="module")
def windows(browser):
    """`windows(company)` returns its node and two tabs of one browser. It starts them once."""
    with contextlib.ExitStack() as stack:

        @functools.cache
        def started(company):
            running = stack.enter_context(company())
            tab = stack.enter_context(contextlib.closing(Tab(browser, running.link())))
            return running, (tab, tab.beside())

        yield started


@pytest.fixture
def company():
    return studio


@pytest.fixture
def node(windows, company):
    return windows(company)[0]


@pytest.fixture
def tabs(windows, company):
    _, window = windows(company)
    yield window
    for tab in window:
        tab.page.unroute_all(behavior="ignoreErrors")
        tab.page.goto(f"{tab.base}#/nowhere")
        shows(tab.page, "No such page")
        tab.page.evaluate("import('./static/drafts.js').then((drafts) => drafts.dropDrafts())")


def each_form(*, drafts):
    """The forms whose field has a draft, or the others."""
    cases = [
        pytest.param(name, one.company, id=name, marks=[needs_bwrap] * (one.company is code))
        for name, one in forms.FORMS.items()
        if one.drafts == drafts
    ]
    return pytest.mark.parametrize(("name", "company"), cases)


@pytest.fixture
def tab(tabs):
    return tabs[0]


class Filling:
    """One form in one tab."""

    def __init__(self, tab, form, route):
        self.tab, self.form, self.route = tab, form, route
        labelled = tab.page.get_by_label(form.field, exact=True)
        self.field = labelled.and_(tab.page.locator("input, textarea"))
        if form.chooses:
            self.field = tab.page.get_by_role("combobox", name=form.field)
        self.element = tab.page.locator("form").filter(has=self.field)

    def open(self, reload=False):
        """A text that is edited in its place opens by itself if it has a draft."""
        self.tab.page.goto(f"{self.tab.base}#{self.route}")
        if reload:
            self.tab.page.reload()
        main = self.tab.settled()
        for name in self.form.opens:
            opener = main.get_by_role("button", name=name)
            opener.or_(self.element).first.wait_for()
            if not self.element.count():
                opener.first.click()
        self.element.wait_for()
        return self

    def type(self, text):
        (self.field.select_option if self.form.chooses else self.field.fill)(text)
        self.form.also(self.element, text)

    def send(self):
        for name in self.form.sends:
            button(self.element, name).dblclick()


def has_no_draft(tab):
    tab.page.locator(".side .menu").get_by_role("button", name="Drafts").wait_for(state="detached")


def lose_next_reply(tab):
    """Returns a list that has an entry once a write has taken effect without its reply."""
    lost = []

    def lose(route):
        is_write = route.request.method != "GET" and b"op_id" in route.request.post_data_buffer
        if lost or not is_write:
            return route.fallback()
        answer = forwarded(route)
        if not answer.ok:
            return route.fulfill(response=answer)
        route.abort()
        return lost.append(answer)

    tab.page.route(lambda url: "/static/" not in url, lose)
    return lost


def hold_writes(tab):
    held = []
    tab.page.route(
        lambda url: "/static/" not in url,
        lambda route: route.fallback() if route.request.method == "GET" else held.append(route),
    )
    return held


def wait(tab, condition):
    """Routes are served only while playwright is called."""
    until(lambda: tab.page.evaluate("1") and condition(), 45)


@pytest.mark.certifies(2801)
def test_the_table_has_every_form():
    """A form is known by its file and the function that makes it."""
    makes = re.compile(r"<\$\{(?:Form|Confirm|ChangeDialog|Editor|Composer)\}|\bconfirm[=:]")
    name = re.compile(r"(?:function|const) (\w+)")
    made = Counter(
        f"{path.name} {name.search(part)[1]}"
        for path in scripts()
        for part in re.split(r"(?m)^(?=export |function |const )", path.read_text())
        for _ in makes.findall(part)
    )
    listed = [form.source for form in forms.FORMS.values() if not form.again]
    listed += [question.source for question in QUESTIONS.values()]
    assert made == Counter(listed + forms.BUILDING_BLOCKS)
    assert others.ACTS.keys() == forms.FORMS.keys()


@pytest.mark.certifies(2801)
def test_no_other_code_makes_a_form_or_a_write():
    pages = [path for path in scripts() if "pages" in path.parts]
    assert [path.name for path in scripts() if "<form" in path.read_text()] == ["form.js"]
    for path in pages:
        for line in path.read_text().splitlines():
            assert not re.search(r"\brequest\(", line) or re.search("dry_?[rR]un|/tickets", line), (
                line
            )


@in_browser
@pytest.mark.certifies(2801, 2802, 2803)
@each_form(drafts=True)
def test_a_form_keeps_its_draft_and_takes_effect_once(node, tabs, name):
    form = forms.FORMS[name]
    route, mine, theirs = form.start(node), form.text(), form.text()
    first, second = (Filling(tab, form, route) for tab in tabs)

    def count(text):
        return forms.count(form, node, route, text)

    first.open().type(mine)
    button(first.element, "Discard my text").click()
    shows(first.element, "Discarded")
    assert first.field.input_value() != mine
    button(first.element, "Bring it back").click()

    shows(second.open().element, "Another tab has a draft")
    assert second.field.input_value() != mine
    second.type(theirs)
    if form.once:
        button(second.element, "Discard my text").click()
    else:
        second.send()
        until(lambda: count(theirs) == 1, 45)

    shows(first.open(reload=True).element, "Your draft is restored")
    assert first.field.input_value() == mine
    form.also(first.element, mine)
    lost = lose_next_reply(first.tab)
    if form.edit:
        button(first.element, form.sends[0]).click()
        shows(first.element.get_by_role("radiogroup"), theirs)
        assert count(mine) == 0
        first.element.get_by_label("Keep mine").check()
    first.send()
    wait(first.tab, lambda: lost)

    if not form.once or name == "new version":
        shows(first.element, "The change may have been made")
        shows(first.open(reload=True).element, "It was sent, but not confirmed")
        if form.also is forms.a_file:
            form.also(first.element, mine)
            first.send()
        else:
            button(first.element, form.sends[-1]).dblclick()
        if name in ("invite", "token", "share"):
            shows(first.element, "cannot be shown again")
            button(first.element, "Discard my text").click()
        has_no_draft(first.tab)
    until(lambda: count(mine), 90)
    assert (count(mine), count(theirs)) == (1, 0 if form.edit or form.once else 1)
    first.tab.check()


@in_browser
@pytest.mark.certifies(3400, 3401, 3402)
@each_form(drafts=True)
def test_a_form_restores_only_its_own_text_and_states_its_limit(node, tabs, name):
    form = forms.FORMS[name]
    route = form.start(node)
    both = [(Filling(tab, form, route).open(), form.text()) for tab in tabs]
    for filling, text in both:
        filling.type(text)
    first, mine = both[0]
    boxes = first.element.get_by_role("checkbox")
    before = [box.is_checked() for box in boxes.all()]
    for box in boxes.all():
        box.click()

    for filling, _ in both:
        filling.tab.page.evaluate("setTimeout(() => location.reload()); window.isOld = true")
    for filling, text in both:
        filling.tab.page.wait_for_function("() => !window.isOld")
        shows(filling.open().element, "Your draft is restored")
        assert filling.field.input_value() == text
    assert [box.is_checked() for box in boxes.all()] == before

    if first.field.get_attribute("type") not in ("date", "number") and not form.chooses:
        too_long = "x" * (int(first.field.get_attribute("data-most")) + 1)
        first.field.fill(too_long)
        form.also(first.element, mine)
        shows(first.element, "of at most")
        held = hold_writes(first.tab)
        button(first.element, form.sends[0]).click()
        shows(first.element, "Write at most")
        assert (first.field.input_value(), held) == (too_long, [])
    if form.once:  # its subject must not meet the next test
        first.tab.page.unroute_all()
        first.type(mine)
        first.send()
        until(lambda: forms.count(form, node, route, mine), 90)


LATE_WRITE = """(tab) => {
  const key = Object.keys(localStorage).find((one) => one.startsWith("crewlet.draft "));
  const draft = JSON.parse(localStorage.getItem(key));
  localStorage.setItem(key, JSON.stringify({ ...draft, tab, at: draft.at - 1, typed: {} }));
  return key;
}"""


@in_browser
@pytest.mark.certifies(3400)
@pytest.mark.parametrize("writer", [None, "the page before a reload"])
def test_an_earlier_write_that_is_stored_late_takes_no_draft(node, tabs, writer):
    form = forms.FORMS["comment"]
    filling = Filling(tabs[0], form, form.start(node)).open()
    filling.type("Mine")
    other = tabs[1].page
    other.wait_for_function("() => JSON.stringify(localStorage).includes('Mine')", polling=100)
    key = other.evaluate(LATE_WRITE, writer)
    other.wait_for_function("(key) => localStorage[key].includes('Mine')", arg=key, polling=100)
    assert filling.field.input_value() == "Mine"


@in_browser
@pytest.mark.certifies(3403)
def test_an_import_says_what_it_overwrites(node, tab):
    store = forms.last(forms.table(node))

    def reviewed(choice=None):
        form = Filling(tab, forms.FORMS["import"], "/data").open(reload=True)
        form.field.fill(store)
        chosen = {"name": "a.csv", "mimeType": "text/csv", "buffer": b"id,note\n1,new\n"}
        form.element.locator("input[type=file]").set_input_files(chosen)
        choices = form.element.get_by_label("This table exists")
        assert choices.input_value() == ""
        if choice:
            choices.select_option(choice)
        button(form.element, "Preview").click()
        return form.element

    def notes():
        return [row["values"]["note"] for row in forms.rows(node, store)]

    shows(reviewed(), f"there is a table {store} already")
    shows(reviewed("replace"), "This overwrites 1 row")
    assert notes() == ["old"]
    button(reviewed("replace"), "Overwrite and import").click()
    tab.page.wait_for_url(f"**/data/{store}")
    assert notes() == ["new"]
    button(reviewed("append"), "Import").click()
    until(lambda: notes() == ["new", "new"], 45)


@in_browser
@pytest.mark.certifies(2801, 2802)
@each_form(drafts=False)
def test_a_form_with_a_secret_or_a_single_choice_takes_effect_once(node, tabs, name):
    form = forms.FORMS[name]
    route = form.start(node)
    first, second = (Filling(tab, form, route) for tab in tabs)
    text = first.open().field.input_value() or form.text()
    first.type(text)
    lost = lose_next_reply(first.tab)
    first.send()
    wait(first.tab, lambda: lost)
    shows(first.element, "The change may have been made")
    until(lambda: forms.count(form, node, route, text) == 1, 90)
    assert form.chooses or text not in first.tab.page.evaluate("JSON.stringify(localStorage)")
    shows(second.open(reload=True).element, "Another tab has a draft")

    shows(first.open(reload=True).element, "It was sent, but not confirmed")
    assert first.field.input_value() == (text if form.chooses else "")
    first.type(text)
    first.send()
    has_no_draft(first.tab)
    assert forms.count(form, node, route, text) == 1
    acts = node.call("events", type="operator_acted", last=200)
    verb = {"move": "seat.move", "set key": "secret.set"}[name]
    assert len([one for one in acts if verb in one.values()]) == 1


@in_browser
@pytest.mark.certifies(2802)
def test_a_button_acts_once_after_a_double_click_or_a_lost_reply(node, tab):
    def fired():
        return forms.tasks(node, "").count("Write the digest")

    button(tab.go("/schedules"), "Run now: digest").dblclick()
    shows(tab.page, "Sent the message of")
    until(lambda: fired() == 1, 45)
    tab.page.evaluate("localStorage.clear()")  # as if more than a second had passed
    lose_next_reply(tab)
    button(tab.go("/schedules"), "Run now: digest").click()
    shows(tab.page, "The change may have been made")
    button(tab.go("/schedules"), "Run now: digest").click()
    shows(tab.page, "Sent the message of")
    node.call("send", handle="dev", text="the last one")
    until(lambda: "the last one" in forms.tasks(node, ""), 45)
    assert fired() == 2


@in_browser
def test_the_unsent_texts_of_the_last_release_are_kept(node, tab):
    item = write(node, "work.new", title="Old drafts")
    comment = f"comment {read(node, 'work.show', key=item['key'])['id']}"
    page = {"mine": {"title": "Plan", "body": "A long page"}, "base": {"title": "", "body": "x"}}
    old = {comment: "Half a comment", "page 1": page, "new item": {"title": "Idea", "body": ""}}
    tab.page.evaluate(
        """async (old) => {
          const { login, person } = (await import("./static/api.js")).session.get();
          const keyOf = (name) => JSON.stringify([location.pathname, login ?? person, name]);
          const entries = Object.entries(old).map(([name, value]) => [keyOf(name), value]);
          localStorage.setItem("crewlet.drafts", JSON.stringify(entries));
        }""",
        old,
    )
    tab.page.reload()
    main = tab.go(f"/work/{item['key']}")
    shows(main, "Your draft is restored")
    assert main.get_by_label("New comment").input_value() == "Half a comment"
    tab.page.locator(".side .menu").get_by_role("button", name="Drafts").click()
    for text in ("A long page", "Idea"):
        shows(tab.page.get_by_role("dialog"), text)
    tab.check()
    tab.page.keyboard.press("Escape")


@in_browser
def test_a_pause_after_a_resume_is_no_repeat_of_an_unconfirmed_one(node, tab):
    def pause():
        button(tab.go("/seats/dev"), "Pause").click()
        button(tab.page.get_by_role("dialog"), "Pause").click()

    def is_paused():
        return node.call("seat.show", handle="dev")[0]["paused_at"]

    lost = lose_next_reply(tab)
    pause()
    wait(tab, lambda: lost and is_paused())
    tab.page.reload()
    button(tab.go("/seats/dev"), "Resume").click()
    shows(tab.page, "Resume: ")
    pause()
    shows(tab.page.locator(".notice"), "Dev is paused")
    assert is_paused()
    node.call("seat.resume", handle="dev")


@in_browser
@pytest.mark.certifies(2801)
def test_what_is_typed_during_a_slow_write_stays(node, tab):
    editor = Filling(tab, forms.FORMS["page"], forms.page(node)).open()
    held = hold_writes(tab)
    editor.type("Sent")
    editor.send()
    wait(tab, lambda: held)
    editor.type("Sent and more")
    held.pop().continue_()
    shows(editor.element, "Saved, but not what you have typed since")
    tab.page.unroute_all()
    editor.send()
    has_no_draft(tab)
    assert forms.count(editor.form, node, editor.route, "Sent and more") == 1

    chat = Filling(tab, forms.FORMS["chat"], "/chat?seat=dev").open()
    held = hold_writes(tab)
    chat.type("First")
    chat.send()
    wait(tab, lambda: held)
    chat.type("First Second")
    held.pop().continue_()
    tab.page.wait_for_url("**name=*")
    tab.page.reload()
    shows(chat.element, "Your draft is restored")
    assert chat.field.input_value() == "Second"


@in_browser
@pytest.mark.certifies(2801)
def test_a_closed_tab_leaves_all_its_fields_and_a_full_storage_is_named(node, tab):
    other = tab.beside()
    form = Filling(other, forms.FORMS["new item"], "/work").open()
    form.type("Limited")
    other.page.get_by_label("Budget (USD)").fill("2")
    other.page.close()
    wait(tab, lambda: '"tab":null' in tab.page.evaluate("Object.values(localStorage).join()"))
    form = Filling(tab, form.form, "/work").open()
    shows(form.element, "Your draft is restored")
    tab.page.evaluate(FILL_STORAGE)
    form.element.get_by_label("Description").fill("A text for which there is no room. " * 9)
    shows(form.element, "storage is full")
    tab.page.evaluate("localStorage.clear()")
    form.send()
    tab.page.wait_for_url("**/work/ENG-*")
    assert read(node, "work.show", key=forms.last(tab.page.url))["budgets"][0]["usd"] == 2


@in_browser
@pytest.mark.certifies(2803)
def test_a_deleted_row_and_a_changed_field_are_not_replaced_unseen(node, tab):
    row = Filling(tab, forms.FORMS["row"], forms.table(node)).open()
    store = forms.last(row.route)
    write(node, "data.put", store=store, ops=[{"delete": "1"}])
    row.type("mine")
    row.send()
    shows(row.element, "The row was deleted meanwhile")
    assert forms.rows(node, store) == []

    key = forms.last(forms.item(node))
    main = tab.go(f"/work/{key}")
    held = hold_writes(tab)
    main.get_by_role("button", name="State:").click()
    main.get_by_role("option", name="Doing").click()
    wait(tab, lambda: held)
    write(node, "work.set", key=key, state="dropped")
    held.pop().continue_()
    shows(tab.page, "has changed the state meanwhile")
    assert read(node, "work.show", key=key)["state"] == "dropped"


@in_browser
@pytest.mark.certifies(2803)
def test_two_tabs_each_add_a_schedule(node, tabs):
    edits = [Filling(tab, forms.FORMS["seat"], "/seats/builder").open() for tab in tabs]
    for edit, name in zip(edits, ("early", "late"), strict=True):
        button(edit.element, "Add a schedule").click()
        edit.element.get_by_role("textbox", name="Schedule").fill(name)
        edit.element.get_by_role("textbox", name="Message").fill(f"Report {name}")
    for edit in edits:
        edit.send()
        edit.element.wait_for(state="detached")
    assert {"early", "late"} <= {row["name"] for row in node.call("schedule.ls")}


@in_browser
@pytest.mark.certifies(2801)
def test_a_key_that_is_being_typed_outlasts_the_hold_that_asked_for_it(node, tab):
    form = Filling(tab, forms.FORMS["set key"], forms.locked(node)).open()
    form.type("half a k")
    node.call("seat.pause", handle="locked")
    button(tab.page.locator("main .banner.request"), "Set key").wait_for(state="detached")
    assert form.field.input_value() == "half a k"
    node.call("seat.resume", handle="locked")


@in_browser
def test_a_long_dialog_scrolls_to_its_refusal(tab):
    edit = Filling(tab, forms.FORMS["seat"], "/seats/mason").open()
    for at, name in enumerate(("first", "twin", "third")):
        button(edit.element, "Add a schedule").click()
        edit.element.get_by_role("textbox", name="Schedule").nth(at).fill(name)
        edit.element.get_by_role("textbox", name="Message").nth(at).fill("Report")
    edit.element.get_by_label("Name", exact=True).press("Enter")
    shows(edit.element, "duplicates the schedule")
    tab.scheme("light")
    box, dialog = (
        one.bounding_box() for one in map(tab.page.locator, ("dialog .failure", "dialog"))
    )
    assert dialog["y"] < box["y"] < dialog["y"] + dialog["height"]


MERGE = """async ([base, mine, theirs, choice]) => {
  const { merge } = await import("./static/merge.js");
  const [typed, ...others] = [mine, base, theirs].map((text) => ({ body: [...text].join("\\n") }));
  const { clashes, values } = merge(typed, ...others);
  const choices = Object.fromEntries(clashes.map(({ id }) => [id, choice]));
  return [values(choices).body.replaceAll("\\n", ""), clashes.length];
}"""


@in_browser
@pytest.mark.certifies(2803)
def test_only_changes_of_the_same_lines_clash(tab):
    tab.go("/")
    for case, merged, clashes in [  # a letter is a line: base, mine, theirs and the choice
        ("abcd aBcd abCd mine", "aBCd", 0),
        ("abcd acd abCd mine", "aCd", 0),
        ("abcd abXcd abCd mine", "abXCd", 0),
        ("abcd abXcd aBcd mine", "aBXcd", 0),
        ("abcd aBCd aBcD mine", "aBCD", 0),
        ("abcd aBCd abXD mine", "aBCD", 1),
        ("abcd aBCd abXD both", "aBXCD", 1),
        ("abcd ad abXcd theirs", "abXcd", 1),
        ("ab abX abY both", "abYX", 1),
        ("ab abX abX mine", "abX", 0),
    ]:
        assert tab.page.evaluate(MERGE, case.split()) == [merged, clashes], case

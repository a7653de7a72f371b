"""A second person changes, replaces or deletes the subject of a form that is half filled."""

import re

import pytest

from tests.agents.workspaces.conftest import needs_bwrap
from tests.end_to_end.harness import until
from tests.web.dashboard import forms, others
from tests.web.dashboard.form_companies import code
from tests.web.dashboard.questions import QUESTIONS
from tests.web.dashboard.test_forms import (  # noqa: F401 (some are fixtures)
    Filling,
    company,
    node,
    tab,
    tabs,
    wait,
    windows,
)
from tests.web.dashboard.test_work_pages import button, shows
from tests.web.dashboard.work_company import read, write

# ruff: noqa: F811 (the fixtures are imported)

pytestmark = [pytest.mark.long, pytest.mark.timeout(400)]

KEYS = "jacm"
"""Outside a field, these merge the next row and open another dialog."""

REREAD = """async () => {
  const { refresh } = await import("./static/api.js");
  const plain = window.fetch;
  let open = 0;
  window.fetch = (...args) => (open++, plain(...args).finally(() => open--));
  refresh();
  // One read may lead to the next, after the page has rendered.
  for (let calm = 0, round = 0; calm < 3 && round < 200; round++) {
    await new Promise((resolve) => setTimeout(resolve, 100));
    calm = open ? 0 : calm + 1;
  }
  window.fetch = plain;
}"""

NOTE_WRITES = """() => {
  const plain = (window.plainFetch ??= window.fetch);
  window.writes = [];
  window.fetch = (url, options) => {
    if (options?.body instanceof FormData || options?.body?.includes("op_id")) writes.push(url);
    return plain(url, options);
  };
}"""


def catch_up(tab):
    """Have the page read all its data again, as it does by itself every few seconds."""
    tab.page.evaluate(REREAD)


def is_refused(form):
    alert = form.locator(".failure, .field-note.bad, .banner.warn[role=alert]")
    return alert.count() > 0 or submit_of(form).evaluate_all("(all) => all[0]?.disabled")


def submit_of(form):
    return form.locator(":scope > .actions > button:last-child")


def each_of(table):
    cases = [
        pytest.param(name, one.company, id=name, marks=[needs_bwrap] * (one.company is code))
        for name, one in table.items()
    ]
    return pytest.mark.parametrize(("name", "company"), cases)


def sends_over_nothing(node, tab, route, form, other):
    """Submit the element `form`, and check that what the other person did is still there."""
    before, taken = other.left and other.left(node, route), []

    def note(answer):
        is_trial = b"dry_run" in (answer.request.post_data_buffer or b"")
        if answer.ok and answer.request.method != "GET" and not is_trial:
            taken.append(answer.url)

    tab.page.on("response", note)
    if not submit_of(form).evaluate("(button) => button.disabled"):
        submit_of(form).click()
    wait(tab, lambda: taken or is_refused(form))
    catch_up(tab)
    tab.page.remove_listener("response", note)
    said = form.all_inner_texts()
    if other.left:
        assert other.left(node, route) == before, said
    else:
        assert (taken, is_refused(form)) == ([], True), said
    assert taken or not other.goes_on, said


@pytest.mark.certifies(4150, 4153)
@each_of(forms.FORMS)
def test_a_form_keeps_its_text_takes_no_key_and_overwrites_nothing(node, tab, name):
    form, other = forms.FORMS[name], others.ACTS[name]
    route = form.start(node)
    tab.page.bring_to_front()
    filling = Filling(tab, form, route).open(reload=True)  # the last test's dialog may be open
    text = form.text() if form.drafts or not form.chooses else filling.field.input_value()
    filling.type(text)
    filling.field.focus()
    is_text = not form.chooses and filling.field.get_attribute("type") not in ("date", "number")
    catch_up(tab)
    tab.page.evaluate(NOTE_WRITES)

    other.does(node, route, text)
    catch_up(tab)
    if is_text:
        tab.page.keyboard.press("End")
        tab.page.keyboard.type(KEYS)
    assert filling.field.input_value() == text + KEYS * is_text
    assert filling.field.evaluate("(field) => field === document.activeElement")
    assert tab.page.evaluate("writes") == []
    assert tab.page.locator("dialog[open]").count() <= 1
    tab.check()

    filling.type(text)
    sends_over_nothing(node, tab, route, filling.element, other)
    if other.goes_on:
        until(lambda: forms.count(form, node, route, text), 90)
    else:
        assert is_refused(filling.element) and filling.field.input_value() == text


@pytest.mark.certifies(4150, 4153)
@each_of(QUESTIONS)
def test_a_dialog_without_fields_stays_takes_no_key_and_undoes_nothing(node, tab, name):
    question = QUESTIONS[name]
    route = question.start(node)
    tab.page.bring_to_front()
    tab.go(route)
    for opener in question.opens:
        text = opener.format(others.key_in(route))
        named = re.compile(f"^{re.escape(text)}{r'\d*' * text.endswith('-')}$")
        tab.page.locator("main").get_by_role("button", name=named).last.click()
    dialog = tab.page.get_by_role("dialog")
    form = dialog.locator("form")
    submit_of(form).click(trial=True)
    catch_up(tab)
    title = dialog.get_attribute("aria-label")
    tab.page.evaluate(NOTE_WRITES)

    question.other.does(node, route, "")
    catch_up(tab)
    tab.page.keyboard.type(KEYS)
    assert (dialog.get_attribute("aria-label"), tab.page.evaluate("writes")) == (title, [])
    tab.check()

    sends_over_nothing(node, tab, route, form, question.other)


@pytest.mark.certifies(4154)
@pytest.mark.parametrize(("added", "is_asked"), [("3", True), ("9", False)])
def test_an_import_is_reviewed_again_if_it_would_overwrite_a_new_row(node, tab, added, is_asked):
    route = forms.table(node)

    def notes():
        return {row["id"]: row["values"]["note"] for row in forms.rows(node, route)}

    button(tab.go(route), "Import").click()
    dialog = tab.page.get_by_role("dialog")
    chosen = {"name": "a.csv", "mimeType": "text/csv", "buffer": b"id,note\n3,mine\n"}
    dialog.locator("input[type=file]").set_input_files(chosen)
    button(dialog, "Preview").click()
    shows(dialog, "The file has 1 row")
    ops = [{"set": added, "values": {"note": "theirs"}}]
    write(node, "data.put", store=forms.last(route), ops=ops)
    button(dialog, "Import").click()
    if is_asked:
        shows(dialog, "This overwrites 1 row")
        assert notes() == {"1": "old", "3": "theirs"}
        button(dialog, "Overwrite and import").click()
    dialog.wait_for(state="detached")
    assert notes() == {"1": "old", added: "theirs", "3": "mine"}


@pytest.mark.certifies(4155)
@pytest.mark.parametrize(
    ("name", "again"), [("page", "Edit"), ("description", "Edit the description")]
)
def test_an_editor_that_is_opened_at_once_has_the_saved_text(node, tab, name, again):
    form = forms.FORMS[name]
    route = forms.item(node, body="Old") if name == "description" else form.start(node)
    main = tab.go(route)
    opener = main.get_by_role("link" if name == "page" else "button", name=again, exact=True)
    if name == "description":
        opener.click()
    filling = Filling(tab, form, route)
    filling.type("Saved text")
    reads = []
    tab.page.route(
        lambda url: "/static/" not in url,
        lambda one: reads.append(one) if one.request.method == "GET" else one.fallback(),
    )
    filling.send()
    opener.click()
    tab.scheme("light")
    tab.page.unroute_all(behavior="ignoreErrors")
    catch_up(tab)
    assert filling.field.input_value() == "Saved text"
    filling.type("Saved text, and more")
    filling.send()
    until(lambda: tab.page.evaluate("1") and forms.count(form, node, route, "and more"), 45)


@pytest.mark.certifies(4151)
def test_letters_stay_text_when_their_list_is_gone(node, tab):
    route = forms.item(node)
    tab.go(route).get_by_role("button", name="Assignee:").click()
    tab.page.keyboard.type("sp")
    others.purges_item(node, route)
    tab.page.get_by_role("combobox").wait_for(state="detached")
    tab.page.keyboard.type("c/")
    shows(tab.page, "The field that you typed in is gone")
    assert tab.page.get_by_role("dialog").count() == 0
    tab.page.keyboard.press("Escape")
    tab.page.keyboard.press("c")
    tab.page.get_by_role("dialog").wait_for()
    tab.page.keyboard.press("Escape")


@pytest.mark.certifies(4152)
def test_an_update_does_not_move_another_row_under_the_pointer(node, tab):
    keys = [forms.last(forms.item(node, state="review")) for _ in range(3)]
    main = tab.go("/")
    shown = main.locator(".row[data-id]").evaluate_all("(rows) => rows.map((x) => x.dataset.id)")
    first, second, third = (key for key in shown if key in keys)
    box = button(main, f"Accept {second}").bounding_box()
    tab.page.mouse.move(box["x"] + 5, box["y"] + 5)

    write(node, "work.set", key=first, state="dropped")
    button(main, f"Accept {first}").wait_for(state="detached")
    assert button(main, f"Accept {second}").bounding_box() == pytest.approx(box, abs=1)

    write(node, "work.set", key=second, state="dropped")
    button(main, f"Accept {second}").wait_for(state="detached")
    tab.page.mouse.down()
    tab.page.mouse.up()
    shows(tab.page, "your click did nothing")
    assert read(node, "work.show", key=third)["state"] == "review"
    button(main, f"Accept {third}").click()
    shows(tab.page, f"{third} is done")


@pytest.mark.certifies(4156)
def test_an_error_goes_with_its_cause(node, tab):
    comment = Filling(tab, forms.FORMS["comment"], forms.item(node)).open(reload=True)
    comment.type("x" * 50_000)
    comment.send()
    shows(comment.element, "This has 50,000 bytes")
    comment.type("Short")
    comment.element.get_by_text("This has 50,000 bytes").wait_for(state="detached")

"""A second person changes, replaces or deletes the subject of a form that is half filled."""

import pytest

from tests.agents.workspaces.conftest import needs_bwrap
from tests.end_to_end.harness import until
from tests.web.dashboard import forms, others
from tests.web.dashboard.form_companies import code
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
    if (String(options?.body).includes("op_id")) writes.push(url);
    return plain(url, options);
  };
}"""


def catch_up(tab):
    """Have the page read all its data again, as it does by itself every few seconds."""
    tab.page.evaluate(REREAD)


def is_refused(form):
    alert = form.locator(".failure, .field-note.bad, .banner.warn[role=alert]")
    return alert.count() > 0


@pytest.mark.certifies(4150)
@pytest.mark.parametrize(
    ("name", "company"),
    [
        pytest.param(name, one.company, id=name, marks=[needs_bwrap] * (one.company is code))
        for name, one in forms.FORMS.items()
    ],
)
def test_a_form_stays_with_its_text_and_no_key_acts(node, tab, name):
    form = forms.FORMS[name]
    route = form.start(node)
    tab.page.bring_to_front()
    filling = Filling(tab, form, route).open(reload=True)  # the last test's dialog may be open
    text = form.text() if form.drafts or not form.chooses else filling.field.input_value()
    filling.type(text)
    filling.field.focus()
    is_text = not form.chooses and filling.field.get_attribute("type") not in ("date", "number")
    tab.page.evaluate(NOTE_WRITES)

    others.ACTS.get(name, others.REVISES_COMPANY)(node, route)
    catch_up(tab)
    if is_text:
        tab.page.keyboard.press("End")
        tab.page.keyboard.type(KEYS)

    assert filling.field.input_value() == text + KEYS * is_text
    assert filling.field.evaluate("(field) => field === document.activeElement")
    assert tab.page.evaluate("writes") == []
    assert tab.page.locator("dialog[open]").count() <= 1
    tab.check()


@pytest.mark.certifies(4150, 4153)
@pytest.mark.parametrize(
    "name",
    ["comment", "description", "answer", "send back", "page", "row", "lesson", "reword", "seat"],
)
def test_a_write_for_a_changed_subject_keeps_its_text_and_overwrites_nothing(node, tab, name):
    form = forms.FORMS[name]
    route, text = form.start(node), form.text()
    filling = Filling(tab, form, route).open(reload=True)
    filling.type(text)
    others.ACTS[name](node, route)
    catch_up(tab)
    taken = []
    tab.page.on(
        "response", lambda one: taken.append(one.url) if one.ok and is_write(one.request) else None
    )
    button(filling.element, form.sends[0]).click()
    wait(tab, lambda: is_refused(filling.element))
    assert (filling.field.input_value(), taken) == (text, [])


def is_write(request):
    return b"op_id" in (request.post_data_buffer or b"")


@pytest.mark.certifies(4150, 4153)
@pytest.mark.parametrize("name", others.QUESTIONS)
def test_a_dialog_without_fields_stays_and_its_yes_undoes_nothing_unseen(node, tab, name):
    question = others.QUESTIONS[name]
    route = question.start(node)
    button(tab.go(route), question.opens).click()
    dialog = tab.page.get_by_role("dialog")
    confirm = button(dialog, question.confirms)
    confirm.click(trial=True)
    question.does(node, route)
    catch_up(tab)
    confirm.click()
    wait(tab, lambda: is_refused(dialog))
    assert question.kept(node, route)
    tab.page.keyboard.press("Escape")
    dialog.wait_for(state="detached")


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
    button(dialog, "Review").click()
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

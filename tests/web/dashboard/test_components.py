"""The promises of the dashboard, each on one component. The gate tries them on whole nodes."""

import base64
import json

import pytest

from tests.web.dashboard.stage import staged

pytestmark = [pytest.mark.real, pytest.mark.quick]

AT = "2027-01-04T09:00:00Z"
OUTDATED = (412, {"error": "version_mismatch", "message": "It has changed."})
ITEM = {
    "id": "i2",
    "key": "ENG-2",
    "title": "Export",
    "body": "Old",
    "state": "review",
    "assignee": "dev",
    "version": 5,
    "changed_by": "eve",
}

READ_INBOX = """async (rows) => {
  const kinds = "held alarms unfinished asked review stalled assigned unassigned added stuck";
  const empty = Object.fromEntries(kinds.split(" ").map((kind) => [kind, []]));
  (await import("./static/inbox.js")).inbox.set({ data: { ...empty, rows, missing: {} } });
}"""

AS_SHOWN = """async (text) => {
  const { asTyped } = await import("./static/pages/chat/make-item.js");
  const { Markdown } = await import("./static/components/markdown.js");
  const { h, render } = await import("./static/lib.js");
  const view = document.getElementById("view");
  render(h(Markdown, { text: asTyped(text) }), view);
  return view.innerText.trim();
}"""

ENTRIES = """async (record) => {
  const { entriesOf } = await import("./static/pages/chat/entries.js");
  return entriesOf(record, new Map(), []).map(({ kind, exchange, exchanges }) =>
    `${kind} ${(exchanges ?? [exchange]).map((one) => one.event_id).join("+")}`);
}"""


@pytest.fixture(scope="module")
def shared(browser):
    with staged(browser) as stage:
        yield stage


@pytest.fixture
def stage(shared):
    yield shared
    errors = shared.errors
    shared.reset()
    assert errors == []


def rows(*some):
    return {"rows": list(some)}


def click(scope, name):
    scope.get_by_role("button", name=name, exact=True).click()


def shows(scope, text):
    scope.get_by_text(text).first.wait_for()


def review(number, commit="a" * 40, *texts):
    return {
        "request": f"approval-{number}-{commit[0]}-{len(texts)}",
        "key": f"ENG-{number}",
        "title": f"ENG-{number}: Work {number}",
        "seat": "dev",
        "branch": f"dev/{number}",
        "base": "main",
        "commit": commit,
        "check": "It has passed.",
        "words": [{"by": "eve", "at": AT, "where": "on it", "text": text} for text in texts],
        "listing": "".join(texts),
        "files": [],
        "file_count": 0,
    }


def request_of(review):
    asked = {"files": [], "start": "0", **{name: review[name] for name in ("branch", "commit")}}
    return {
        "kind": "approval",
        "tool": "workspace.merge",
        "id": review["request"],
        "handle": "dev",
        "people": ["ada"],
        "since": AT,
        "conversation": f"tracker:{review['key']}",
        "arguments": json.dumps(asked),
    }


def inbox_has(stage, *reviews):
    """Return once the inbox shows exactly these merges."""
    stage.answers["GET /reviews"] = rows(*reviews)
    stage.page.evaluate(READ_INBOX, [request_of(one) for one in reviews])
    stage.show("pages/inbox/inbox", "default", query={})
    stage.page.wait_for_function(
        "(ids) => [...document.querySelectorAll('.merge')].map((x) => x.dataset.id).join() === ids",
        arg=",".join(one["request"] for one in reviews),
    )


def approved(stage):
    return [body["run_id"] for _, body, _ in stage.writes if body["text"] == "yes"]


@pytest.mark.certifies(4150, 4157)
def test_send_back_outlasts_its_row_and_shows_a_new_comment(stage):
    inbox_has(stage, review(1), review(2))
    stage.page.keyboard.type("js")
    dialog = stage.page.get_by_role("dialog", name="Send ENG-1 back")
    shows(dialog, "Work 1")
    stage.page.keyboard.type("Write it")
    stage.change("GET /reviews", rows(review(1, "a" * 40, "Wait for me"), review(2)))
    shows(dialog, "Wait for me")
    inbox_has(stage, review(2))
    stage.page.keyboard.type(" in java")
    assert dialog.get_by_label("What must change?").input_value() == "Write it in java"
    assert stage.writes == []


@pytest.mark.certifies(4151)
def test_a_key_and_a_selection_count_only_for_the_chosen_version(stage):
    inbox_has(stage, review(1), review(2))
    stage.page.keyboard.type("jxjxk")
    shows(stage.page, "Merge 2 selected")
    inbox_has(stage, review(1, "b" * 40), review(2))
    shows(stage.page, "Merge 1 selected")
    stage.page.keyboard.press("a")
    shows(stage.page, "changed since you chose it")
    stage.page.keyboard.press("m")
    shows(stage.page, "Approved 1 of 1")
    assert approved(stage) == [review(2)["request"]]


@pytest.mark.parametrize("key", "jk")
def test_after_a_settled_row_a_step_skips_no_new_one(stage, key):
    inbox_has(stage, review(1))
    stage.page.keyboard.press("j")
    inbox_has(stage, review(2))
    stage.page.keyboard.press(key)
    assert "ENG-2" in stage.page.locator(".merge:focus").inner_text()


@pytest.mark.certifies(4152)
def test_an_update_puts_no_other_merge_under_a_click(stage):
    inbox_has(stage, *map(review, (1, 2, 3, 4)))
    second = stage.page.locator(".merge", has_text="ENG-2").get_by_role("button", name="Merge")
    box = second.bounding_box()
    stage.page.mouse.move(box["x"] + 5, box["y"] + 5)
    inbox_has(stage, *map(review, (2, 3, 4)))
    assert second.bounding_box() == pytest.approx(box, abs=2)  # a first row has no border
    inbox_has(stage, *map(review, (3, 4)))
    stage.page.mouse.down()
    stage.page.mouse.up()
    shows(stage.page, "your click did nothing")
    assert stage.writes == []


def show_plan(stage):
    part = {**ITEM, "parent": "ENG-1", "blocked_by": [], "budget_usd": None}
    plan = {"key": "ENG-1", "text": "", "items": [part]}
    row = {"kind": "approval", "tool": "item.plan", "id": "approval-1", "handle": "dev"}
    stage.answers["GET /work/ENG-2"] = ITEM
    row |= {"people": ["ada"], "since": AT, "arguments": json.dumps(plan)}
    stage.show("pages/inbox/requests", "Request", row=row)


@pytest.mark.certifies(4153, 4156)
def test_an_edit_of_a_changed_item_keeps_its_text_and_an_error_goes_with_its_cause(stage):
    show_plan(stage)
    click(stage.page, "Edit ENG-2")
    stage.dialog.get_by_label("Title").fill("  ")
    click(stage.dialog, "Save")
    shows(stage.dialog, "Write more than spaces")
    stage.dialog.get_by_label("Title").fill("Mine")
    stage.dialog.get_by_text("Write more than spaces").wait_for(state="detached")

    stage.answers["GET /work/ENG-2"] = {**ITEM, "title": "Theirs", "version": 6}
    stage.answers["PATCH /work/ENG-2"] = OUTDATED
    click(stage.dialog, "Save")
    shows(stage.dialog.get_by_role("radiogroup"), "Theirs")
    shows(stage.dialog.get_by_role("radiogroup"), "Mine")
    assert [version for _, _, version in stage.writes] == ["5"]


@pytest.mark.certifies(4155, 4160)
def test_a_plan_is_asked_for_edited_and_accepted(stage):
    def sends(name):
        click(stage.dialog, name)
        stage.dialog.wait_for(state="detached")

    stage.show("pages/work/item-plan", "Aside", item=ITEM)
    click(stage.page, "Ask for a plan")
    sends("Ask for a plan")
    show_plan(stage)
    click(stage.page, "Edit ENG-2")
    stage.dialog.get_by_label("Description").fill("New")
    sends("Save")
    click(stage.page, "Edit ENG-2")  # the node still gives the old text
    assert stage.dialog.get_by_label("Description").input_value() == "New"
    sends("Cancel")
    click(stage.page, "Drop ENG-2")
    sends("Drop")
    click(stage.page, "Accept")
    shows(stage.page.locator(".notice"), "ENG-1:")
    assert [body for _, body, _ in stage.writes] == [
        {"plan": True},
        {"title": "Export", "body": "New", "assignee": "dev"},
        {"state": "dropped"},
        {"handle": "dev", "run_id": "approval-1", "text": "yes"},
    ]


@pytest.mark.certifies(4154)
def test_an_import_that_would_overwrite_more_asks_again(stage):
    def preview(overwritten):
        shown = {"imported": 1, "columns": {}, "notes": [], "first_rows": []}
        return {**shown, "overwritten": overwritten, "version": overwritten, "listing": overwritten}

    stage.answers["POST /data/leads/import"] = [preview(0), OUTDATED, preview(1)]
    stage.show("pages/data/table-forms", "TableButtons", store="leads")
    click(stage.page, "Import")
    chosen = {"name": "a.csv", "mimeType": "text/csv", "buffer": b"id,note\n3,mine\n"}
    stage.dialog.locator("input[type=file]").set_input_files(chosen)
    click(stage.dialog, "Preview")
    click(stage.dialog, "Import")
    shows(stage.dialog, "Nothing more was written")
    shows(stage.dialog, "This overwrites 1 row")
    assert [version for _, _, version in stage.writes] == ["0"]


def work_of_parts(price, unmerged):
    patch = base64.b64encode(f"diff --git a/p b/p\n@@ -0,0 +1 @@\n+{price}\n".encode()).decode()
    files = [{"path": "p", "patch": patch}]
    return rows({"parts": ["ENG-3"], "unmerged": unmerged, "listing": price, "files": files})


@pytest.mark.certifies(4155, 4156, 4158)
def test_a_goal_follows_its_parts_and_names_an_unmerged_one_while_that_is_true(stage):
    goal = {**ITEM, "state": "done", "children": [{"key": "ENG-3"}]}
    stage.answers["GET /work/ENG-2"] = goal
    stage.answers["GET /work/ENG-2/branches"] = rows()
    stage.answers["GET /work/ENG-2/diff"] = work_of_parts("80", ["ENG-3"])
    stage.show("pages/work/item-work", "PartsWork", item=goal)
    stage.call("pages/work/item-edit", "setField", ITEM, "state", "done")
    shows(stage.page, "ENG-2 is done, but the work of ENG-3 is not merged")
    shows(stage.page, "Not merged.")
    stage.page.get_by_text("combined diff").click()
    shows(stage.page.locator("ins"), "80")
    stage.change("GET /work/ENG-2/diff", work_of_parts("90", []))
    shows(stage.page.locator("ins"), "90")
    assert stage.page.locator("#view").get_by_text("Not merged.").count() == 0


@pytest.mark.certifies(4157)
def test_accept_asks_before_it_closes_failed_work(stage):
    failed = {"branch": "dev/2", "file_count": 1, "check": {"verdict": "failed"}}
    stage.show("pages/work/review", "ReviewButtons", item=ITEM, branches=[failed])
    click(stage.page, "Accept ENG-2")
    shows(stage.dialog, "Its work has failed the check")
    assert stage.writes == []


@pytest.mark.certifies(4159)
def test_undo_is_for_the_preview_that_it_shows(stage):
    commits = [{"id": "a" * 40, "subject": "Round the prices"}]
    preview = {"key": "ENG-2", "handle": "dev", "base": "main", "listing": "seen"}
    preview["merges"] = [{"items": ["ENG-2"], "commits": commits, "commit_count": 1}]
    preview |= {"files": ["a.txt"], "file_count": 1, "later": [], "open_work": [], "conflicts": []}
    stage.answers["GET /work/ENG-2/undo"] = rows(preview)
    stage.show("pages/work/undo", "UndoButton", item="ENG-2")
    click(stage.page, "Undo ENG-2")
    for text in ("Round the prices", "a.txt"):
        shows(stage.dialog, text)
    stage.dialog.get_by_label("Why").fill("Wrong")
    click(stage.dialog, "Undo")
    stage.dialog.wait_for(state="detached")
    undone = {"key": "ENG-2", "handle": "dev", "shown": "seen", "reason": "Wrong"}
    assert stage.writes == [("POST /acts/workspace.undo", undone, "")]


@pytest.mark.certifies(4204)
@pytest.mark.parametrize("has_turn", [True, False])
def test_two_messages_with_one_answer_show_it_once(stage, has_turn):
    done = {"turn_id": "t", "at": AT, "state": "done", "outcome": "ack", "answer": "Both"}
    turn = {"id": "t", "seat": "dev", "started_at": AT, "outcome": "ack"}
    record = {"exchanges": [{**done, "event_id": id} for id in "ab"], "turns": [turn] * has_turn}
    ending = "turn" if has_turn else "ending"
    assert stage.page.evaluate(ENTRIES, record) == ["message a", "message b", f"{ending} a+b"]


@pytest.mark.certifies(4205)
@pytest.mark.parametrize("text", ["see __init__.py", "1. *a* <b>\n# ```x```", "Plain, and (short)"])
def test_an_item_from_a_chat_shows_the_text_as_typed(stage, text):
    assert stage.page.evaluate(AS_SHOWN, text) == text


@pytest.mark.certifies(4206)
def test_a_signal_that_comes_too_late_is_refused_and_keeps_its_value(stage):
    wait = {"kind": "signal", "name": "manager", "colleagues": []}
    stage.answers["GET /tasks/dev"] = rows({"handle": "dev", "id": "refund", "waits": [wait]})
    stage.answers["POST /acts/task.signal"] = rows({"note": "the task has ended"})
    stage.show("pages/team/waits", "TaskWaits", handle="dev", id="refund")
    shows(stage.page, "Waits for an answer named “manager”")
    click(stage.page, "Give the answer manager")
    stage.dialog.get_by_role("textbox").fill("half")
    click(stage.dialog, "Send")
    shows(stage.dialog, "Not sent: the task has ended")
    assert stage.dialog.get_by_role("textbox").input_value() == "half"
    signal = {"handle": "dev", "id": "refund", "name": "manager", "value": "half"}
    assert stage.writes == [("POST /acts/task.signal", signal, "")]

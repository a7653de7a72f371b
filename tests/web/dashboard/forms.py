"""Every form of the dashboard into which a person types, and a company that has them all."""

from __future__ import annotations

import itertools
import json
from collections.abc import Callable
from dataclasses import dataclass

from crewlet import Suspend
from tests.end_to_end.harness import until
from tests.web.dashboard.work_company import as_seat, handle, read, write

COMPANY = """
name: Form Works
iam: true
first_admin: boss
artifacts: true
project: ENG
space: eng
memory: true
budget: {day: 50 USD}
handler: {python: "tests.web.dashboard.forms:work"}
units:
  - name: Studio
    lead: boss
    roles:
      - {name: Boss, handle: boss, kind: human}
      - {name: Kim, kind: human}
      - {name: Dev, schedules: [{name: digest, cron: "0 0 1 1 *", text: Write the digest}]}
      - {name: Builder}
      - {name: Mason}
      - {name: Spare}
      - {name: Idle}
"""

_NUMBERS = itertools.count(1)


async def work(turn):
    if turn.text.startswith("build-"):
        return Suspend(turn.text)
    return await handle(turn) or "Done."


def word():
    return f"word{next(_NUMBERS):04}"


@dataclass(frozen=True)
class Form:
    """`start(node)` makes what the form is about, and returns its route. `stored(node, route)`
    returns the data in which a sent text then stands once.

    `opens` and `sends` are the names of buttons. `also` fills other fields. An `edit` replaces the
    text. A form is used `once` if its subject is gone afterwards."""

    file: str
    start: Callable
    opens: tuple[str, ...]
    field: str
    sends: tuple[str, ...]
    stored: Callable
    text: Callable[[], str] = word
    also: Callable = lambda form, text: None
    edit: bool = False
    once: bool = False


def at(route):
    return lambda node: route


def last(route):
    return route.partition("?")[0].rpartition("/")[2]


def item(node, **fields):
    return f"/work/{write(node, 'work.new', project='ENG', title='Plan', **fields)['key']}"


def of_item(*names):
    return lambda node, route: [read(node, "work.show", key=last(route))[one] for one in names]


def asked_item(node):
    route = item(node)
    as_seat(node, "dev", "work", "comment", last(route), text="Which?", ask="boss")
    until(lambda: read(node, "work.show", key=last(route))["questions"], 60)
    return route


def page(node):
    return f"/pages/{write(node, 'page.new', space='eng', title=word(), body='Old')['id']}?tab=edit"


def table(node):
    ops = [{"set": "1", "values": {"note": "old"}}]
    return (
        f"/data/{write(node, 'data.put', store=word(), columns={'note': 'text'}, ops=ops)['store']}"
    )


def rows(node, route):
    return read(node, "data.get", store=last(route))["rows"]


def artifact(node):
    files = [{"path": "a.txt", "text": "old"}]
    return f"/artifacts/{write(node, 'artifact.publish', files=files, title='Old')['id']}"


def a_file(form, text):
    chosen = {"name": "a.csv", "mimeType": "text/csv", "buffer": f"note\n{text}\n".encode()}
    form.locator("input[type=file]").set_input_files(chosen)


def filling(label, value=None):
    return lambda form, text: form.get_by_label(label, exact=True).fill(value or text)


def tasks(node, route):
    (found,) = node.call("history.details", type="task_assigned", limit=200)
    return [one["event"]["text"] for one in found["rows"]]


def asking_run(seat, page):
    """A seat with an open run takes no other task, so each form has its own."""

    def start(node):
        run = f"build-{seat}"
        node.call("send", handle=seat, text=run)
        until(lambda: any(row["run_id"] == run for row in node.call("run.ls")), 60)
        node.call("run.ask", handle=seat, run_id=run, text="Which?")
        return f"{page}={run}"

    return start


def run_answer(node, route):
    run = route.partition("=")[2]
    return node.call("run.take", handle=run.removeprefix("build-"), run_id=run)


def lesson(node):
    node.call("lesson.add", handle="spare", text="Old", key="rule")
    return "/seats/spare?tab=memory"


def lessons(node, route):
    return [row["text"] for row in node.call("lesson.ls")]


def company(node, route):
    return node.call("company.file")


def stores(node, route):
    return [one["store"] for one in read(node, "data.ls")["stores"]]


def people(field):
    return lambda node, route: [one[field] for one in read(node, "iam.ls")["people"]]


APPLY = ("Review", "Apply")

# fmt: off
FORMS = {
    "chat": Form("chat.js", at("/chat?seat=dev"), (), "Message", ("Send",), tasks),
    "agent's chat": Form("thread.js", at("/seats/spare?tab=chat"), (), "Message", ("Send",), tasks),
    "task": Form("seat.js", at("/seats/dev"), ("Send a task",), "Task", ("Send a task",), tasks),
    "pause": Form(
        "seat.js", at("/seats/spare"), ("Pause",), "Why (optional)", ("Pause",),
        lambda node, route: node.call("seat.show", handle="spare"), once=True),
    "hold": Form(
        "seat.js", at("/seats/idle"), ("Hold",), "Reason", ("Hold",),
        lambda node, route: node.call("seat.show", handle="idle")[0]["holds"]),
    "new item": Form(
        "new-item.js", at("/work"), ("New item",), "Title", ("File it",),
        lambda node, route: read(node, "work.ls")["items"]),
    "comment": Form("item-thread.js", item, (), "New comment", ("Comment",), of_item("comments")),
    "title": Form(
        "item-fields.js", item, ("Plan",), "Title", ("Save",), of_item("title"), edit=True),
    "description": Form(
        "editor.js", item, ("Add a description…",), "Description", ("Save",), of_item("body"),
        edit=True),
    "due": Form(
        "item-fields.js", item, ("Due:",), "Date", ("Save",), of_item("due"),
        text=lambda: f"{2100 + next(_NUMBERS)}-01-02", edit=True),
    "item budget": Form(
        "item-budget.js", item, ("budget",), "At most (USD)", ("Save",), of_item("budgets"),
        text=lambda: f"{7000 + next(_NUMBERS)}.5", edit=True),
    "answer": Form(
        "answer.js", asked_item, ("Answer #",), "Your answer", ("Answer",), of_item("comments"),
        once=True),
    "send back": Form(
        "review.js", lambda node: item(node, state="review"), ("Send back",), "What must change?",
        ("Send back",), of_item("comments"), once=True),
    "request": Form(
        "requests.js", asking_run("builder", "/?id"), ("Answer",), "Your answer", ("Answer",),
        run_answer, once=True),
    "approvals": Form(
        "approvals.js", asking_run("mason", "/approvals?run"), ("Answer",),
        "Your answer", ("Answer",), run_answer, once=True),
    "new page": Form(
        "page-editor.js", at("/pages?tab=new"), (), "Title", ("Save",),
        lambda node, route: [one["title"] for one in read(node, "page.ls")["pages"]]),
    "page": Form(
        "page-editor.js", page, (), "Text", ("Save",),
        lambda node, route: read(node, "page.show", page=last(route))["body"], edit=True),
    "publish": Form(
        "publish.js", at("/artifacts"), ("Publish files",), "Title", ("Publish",),
        lambda node, route: [one["title"] for one in read(node, "artifact.ls")["artifacts"]],
        also=a_file),
    "new version": Form(
        "publish.js", artifact, ("New version",), "Title", ("Publish",),
        lambda node, route: read(node, "artifact.show", artifact=last(route))["title"],
        also=a_file, once=True),
    "new table": Form(
        "table-forms.js", at("/data"), ("New table",), "Name of the table", ("Create",), stores,
        also=filling("Column 1", "note")),
    "columns": Form(
        "table-forms.js", table, ("Add columns",), "Column 1", ("Add",),
        lambda node, route: read(node, "data.get", store=last(route))["columns"]),
    "import": Form(
        "table-forms.js", at("/data"), ("Import",), "Name of the table", ("Review", "Import"),
        lambda node, route: [rows(node, one) for one in stores(node, route)], also=a_file),
    "new row": Form("store.js", table, ("Add row",), "note", ("Save",), rows),
    "row": Form("store.js", table, ("Edit row 1",), "note", ("Save",), rows, edit=True),
    "teach": Form("lessons.js", at("/learning"), ("Teach",), "Lesson", ("Teach",), lessons),
    "lesson": Form("lessons.js", lesson, ("Edit: ",), "Lesson", ("Save",), lessons, edit=True),
    "hire": Form("company-forms.js", at("/team"), ("Hire",), "Name", APPLY, company),
    "new unit": Form("company-forms.js", at("/team"), ("New unit",), "Name", APPLY, company),
    "seat": Form(
        "company-forms.js", at("/seats/dev"), ("Edit",), "Goal", APPLY, company, edit=True),
    "unit": Form(
        "company-forms.js", at("/team"), ("Edit Studio",), "Purpose", APPLY, company, edit=True),
    "company": Form(
        "company-forms.js", at("/team"), ("Edit company",), "Mission", APPLY, company, edit=True),
    "budget": Form(
        "company-forms.js", at("/spend"), ("Edit the budget",), "Per day", APPLY, company,
        text=lambda: f"{7000 + next(_NUMBERS)} USD", edit=True),
    "invite": Form(
        "people.js", at("/people"), ("Invite",), "Login", ("Invite",), people("login"),
        also=filling("Name")),
    "person": Form(
        "people.js", at("/people"), ("Edit kim",), "E-mail address", ("Save",), people("email"),
        text=lambda: f"{word()}@example.com", edit=True),
    "token": Form(
        "people.js", at("/people?tab=tokens"), ("New token",), "Name", ("Create",),
        lambda node, route: [one["name"] for one in node.call("token.ls")]),
}
# fmt: on


def count(form, node, route, text):
    return json.dumps(form.stored(node, route)).count(text)

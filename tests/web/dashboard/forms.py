"""Every form of the dashboard."""

import itertools
import json
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import partial

from tests.end_to_end.harness import until
from tests.features.landing.checks import shop
from tests.web.dashboard.form_companies import code, fleet, studio
from tests.web.dashboard.work_company import as_seat, read, write

_NUMBERS = itertools.count(1)
_DAYS = itertools.cycle(("30", "365"))


def word():
    return f"word{next(_NUMBERS):04}"


@dataclass(frozen=True)
class Form:
    """`start(node)` makes what the form is about, and returns its route. `stored(node, route)`
    returns the data in which a sent text then stands once.

    `opens` and `sends` are the names of buttons. `also` fills other fields. An `edit` replaces the
    text. A form is used `once` if its subject is gone afterwards.

    `source` is the file and the function that make it; with `again`, another entry has that form
    for another subject. With `chooses`, its field is a list. Without `drafts`, the field has a
    secret or only one choice."""

    source: str
    start: Callable
    opens: tuple[str, ...]
    field: str
    sends: tuple[str, ...]
    stored: Callable
    text: Callable[[], str] = word
    also: Callable = lambda form, text: None
    edit: bool = False
    once: bool = False
    again: bool = False
    chooses: bool = False
    drafts: bool = True
    company: Callable = studio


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


def trashed_page(node):
    """Another page has its title."""
    new = partial(write, node, "page.new", space="eng", title=word(), body="Old")
    id = new()["id"]
    write(node, "page.set", page=id, trashed=True)
    new()
    return f"/pages/{id}"


def waiting_task(node):
    id = word()
    node.call("send", handle="dev", text="wait", conversation=id, id=id)
    until(lambda: node.call("task.show", handle="dev", id=id)[0]["waits"], 60)
    return f"/chat?seat=dev&name={id}"


def answer(node, route):
    return node.call("task.show", handle="dev", id=route.rpartition("=")[2])[0]["answer"]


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
        node.call("send", handle=seat, text=run, id=run)  # a second task would answer the question
        until(lambda: any(row["run_id"] == run for row in node.call("run.ls")), 60)
        node.call("run.ask", handle=seat, run_id=run, text="Which?")
        return f"{page}={run}"

    return start


def run_answer(node, route):
    run = route.partition("=")[2]
    return node.call("run.take", handle=run.removeprefix("build-"), run_id=run)


def running_seat(node):
    node.call("seat.resume", handle="spare")
    return "/seats/spare"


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


def listening(node):
    key = last(item(node))
    node.call("send", handle="listener", text=f"listen {key}")
    until(lambda: node.call("seat.show", handle="listener")[0]["running"], 60)
    return f"/seats/listener?item={key}"


def comments(node, route):
    """Those of the item at the end of the route's query, which the page ignores."""
    return read(node, "work.show", key=route.rpartition("=")[2])["comments"]


def proposal(node):
    node.call("send", handle="learner", text="learn")
    until(lambda: node.call("lesson.ls", state="proposed"), 60)
    return "/learning"


def days_of_links(node, route):
    links = read(node, "artifact.show", artifact=last(route))["shares"]
    left = (datetime.fromisoformat(one["expires"]) - datetime.now(UTC) for one in links)
    return [round(one / timedelta(days=1)) for one in left]


def locked(node):
    node.call("send", handle="locked", text="Work")
    until(lambda: "setup" in node.call("seat.show", handle="locked")[0]["holds"], 60)
    return "/seats/locked"


def requests(node, key):
    rows = node.call("todo")
    return [
        row for row in rows if (row["kind"], row["conversation"]) == ("approval", f"tracker:{key}")
    ]


def file(node, *steps, seat="dev", **fields):
    """Like `Shop.file`, which cannot count the items that an agent or an undo has filed."""
    last_filed = write(node, "work.new", title="Counted", state="dropped")["key"]
    node._numbers = itertools.count(int(last_filed.partition("-")[2]) + 1)
    return node.file(seat, *steps, **fields)


def asking(page, *steps, then=None):
    """An item whose agent waits for a yes. `then` is the answer, if it has got one."""

    def start(node):
        key = file(node, *steps)
        (row,) = node.wait(partial(requests, node, key))
        if then:
            node.say(key, then)
            node.wait(lambda: not requests(node, key))
        return f"{page.format(key=key, run=row['id'])}item={key}"

    return start


def proposed_plan(node):
    """An item whose plan of one part waits for a yes."""

    def file_part(key):
        return shop.call("work_create", title="A part", parent=key, assignee="dev")

    key = file(node, file_part, "One part is enough.", plan=True)
    node.wait(partial(requests, node, key))
    return f"/work/{key}?item={key}"


def part_of(node, route):
    return node.item(last(route))["children"][0]["key"]


def merged_item(node):
    key = file(node, *shop.work(f"echo new > {word()}.txt"))
    node.say(key, "yes")
    node.reaches(key, "done")
    return f"/work/{key}"


REFUND = shop.call("billing__refund", customer="kim", usd=480)
CHANGE = shop.work("date +%N >> new.txt")
APPLY = ("Preview", "Apply")

# fmt: off
FORMS = {
    "chat": Form("open-chat.js OpenChat", at("/chat?seat=dev"), (), "Message", ("Send",), tasks),
    "agent's chat": Form(
        "open-chat.js OpenChat", at("/seats/spare?tab=chat"), (), "Message", ("Send",), tasks,
        again=True),
    "task": Form(
        "seat.js Acts", at("/seats/dev"), ("Send a message",), "Message", ("Send a message",),
        tasks),
    "signal": Form(
        "waits.js SignalForm", waiting_task, ("Give the answer",), "Your answer", ("Send",),
        answer, once=True),
    "restore": Form(
        "page-acts.js RestoreFromTrash", trashed_page, ("Restore",), "Title", ("Restore",),
        lambda node, route: read(node, "page.show", page=last(route))["title"], once=True),
    "edit schedule": Form(
        "schedule-forms.js EditSchedule", at("/schedules"), ("Edit digest",), "Message", APPLY,
        company, edit=True),
    "pause": Form(
        "seat.js Pause", running_seat, ("Pause",), "Why (optional)", ("Pause",),
        lambda node, route: node.call("seat.show", handle="spare"), once=True),
    "new item": Form(
        "new-item.js NewItem", at("/work"), ("New item",), "Title", ("File it",),
        lambda node, route: read(node, "work.ls")["items"]),
    "comment": Form(
        "item-thread.js ItemThread", item, (), "New comment", ("Comment",), of_item("comments")),
    "title": Form(
        "item-fields.js TitleForm", item, ("Plan",), "Title", ("Save",), of_item("title"),
        edit=True),
    "description": Form(
        "item-fields.js Description", item, ("Add a description…",), "Description", ("Save",),
        of_item("body"), edit=True),
    "due": Form(
        "item-fields.js DueField", item, ("Due:",), "Date", ("Save",), of_item("due"),
        text=lambda: f"{2100 + next(_NUMBERS)}-01-02", edit=True),
    "item budget": Form(
        "item-budget.js Aside", item, ("budget",), "At most (USD)", ("Save",), of_item("budgets"),
        text=lambda: f"{7000 + next(_NUMBERS)}.5", edit=True),
    "answer": Form(
        "answer.js Answer", asked_item, ("Answer #",), "Your answer", ("Answer",),
        of_item("comments"), once=True),
    "send back": Form(
        "review.js SendBack", lambda node: item(node, state="review"), ("Send back",),
        "What must change?", ("Send back",), of_item("comments"), once=True),
    "request": Form(
        "requests.js Answers", asking_run("builder", "/?id"), ("Answer",), "Your answer",
        ("Answer",), run_answer, once=True),
    "approvals": Form(
        "approvals.js Answers", asking_run("mason", "/approvals?run"), ("Answer",), "Your answer",
        ("Answer",), run_answer, once=True),
    "new page": Form(
        "page-editor.js NewPage", at("/pages?tab=new"), (), "Title", ("Save",),
        lambda node, route: [one["title"] for one in read(node, "page.ls")["pages"]]),
    "page": Form(
        "page-editor.js EditPage", page, (), "Text", ("Save",),
        lambda node, route: read(node, "page.show", page=last(route))["body"], edit=True),
    "publish": Form(
        "publish.js Publish", at("/artifacts"), ("Publish files",), "Title", ("Publish",),
        lambda node, route: [one["title"] for one in read(node, "artifact.ls")["artifacts"]],
        also=a_file),
    "new version": Form(
        "publish.js Publish", artifact, ("New version",), "Title", ("Publish",),
        lambda node, route: read(node, "artifact.show", artifact=last(route))["title"],
        also=a_file, once=True, again=True),
    "new table": Form(
        "table-forms.js ColumnsForm", at("/data"), ("New table",), "Name of the table",
        ("Create",), stores, also=filling("Column 1", "note")),
    "columns": Form(
        "table-forms.js ColumnsForm", table, ("Add columns",), "Column 1", ("Add",),
        lambda node, route: read(node, "data.get", store=last(route))["columns"], again=True),
    "import": Form(
        "table-forms.js ImportForm", at("/data"), ("Import",), "Name of the table",
        ("Preview", "Import"), lambda node, route: [rows(node, one) for one in stores(node, route)],
        also=a_file),
    "new row": Form("store.js RowForm", table, ("Add row",), "note", ("Save",), rows),
    "row": Form(
        "store.js RowForm", table, ("Edit row 1",), "note", ("Save",), rows, edit=True, again=True),
    "teach": Form("lessons.js Teach", at("/learning"), ("Teach",), "Lesson", ("Teach",), lessons),
    "lesson": Form("lessons.js Edit", lesson, ("Edit: ",), "Lesson", ("Save",), lessons, edit=True),
    "hire": Form("company-forms.js HireForm", at("/team"), ("Hire",), "Name", APPLY, company),
    "new unit": Form(
        "company-forms.js UnitForm", at("/team"), ("New unit",), "Name", APPLY, company),
    "seat": Form(
        "company-forms.js SeatForm", at("/seats/dev"), ("Edit",), "Goal", APPLY, company,
        edit=True),
    "unit": Form(
        "company-forms.js UnitForm", at("/team"), ("Edit Studio",), "Purpose", APPLY, company,
        edit=True, again=True),
    "company": Form(
        "company-forms.js CompanyForm", at("/team"), ("Edit company",), "Mission", APPLY, company,
        edit=True),
    "schedule": Form(
        "schedule-forms.js AddSchedule", at("/schedules"), ("Add",), "Name", APPLY, company,
        also=lambda form, text: filling("Message")(form, text.upper())),
    "budget": Form(
        "company-forms.js BudgetForm", at("/spend"), ("Edit the budget",), "Per day", APPLY,
        company, text=lambda: f"{7000 + next(_NUMBERS)} USD", edit=True),
    "invite": Form(
        "people.js InviteForm", at("/people"), ("Invite",), "Login", ("Invite",), people("login"),
        also=filling("Name")),
    "person": Form(
        "people.js PersonForm", at("/people"), ("Edit kim",), "E-mail address", ("Save",),
        people("email"), text=lambda: f"{word()}@example.com", edit=True),
    "token": Form(
        "people.js TokenForm", at("/people?tab=tokens"), ("New token",), "Name", ("Create",),
        lambda node, route: [one["name"] for one in node.call("token.ls")]),
    "tell": Form(
        "seat.js Acts", listening, ("Add a note",), "Note", ("Add the note",), comments),
    "reword": Form(
        "lessons.js Decide", proposal, ("Reword: ",), "Text", ("Reword",), lessons, once=True),
    "share": Form(
        "artifact.js Share", artifact, ("Share",), "Works for", ("Make link",), days_of_links,
        text=lambda: next(_DAYS), chooses=True),
    "set key": Form(
        "remedies.js KeyForm", locked, ("Set key",), "Key", ("Set key",),
        lambda node, route: (node.data.parent / ".env").read_text(), drafts=False),
    "refusal": Form(
        "requests.js Answers", asking("/?id={run}&", REFUND), ("Refuse",),
        "Reason for the agent (optional)", ("Refuse",), comments, once=True, company=code),
    "refusal in approvals": Form(
        "approvals.js Answers", asking("/approvals?run={run}&", REFUND), ("Refuse",),
        "Reason for the agent (optional)", ("Refuse",), comments, once=True, company=code),
    "no merge": Form(
        "merging.js SendBackForm", asking("/work/{key}?", *CHANGE), ("Send back",),
        "What must change?", ("Send back",), comments, once=True, company=code),
    "no merge after a no": Form(
        "merging.js SendBackForm", asking("/work/{key}?", *CHANGE, then="no"), ("Send back",),
        "What must change?", ("Send back",), comments, once=True, again=True, company=code),
    "no plan": Form(
        "requests.js Answers", proposed_plan, ("Send back",), "What must change?", ("Send back",),
        comments, once=True, company=code),
    "part of a plan": Form(
        "plan.js EditPart", proposed_plan, ("Edit ENG",), "Description", ("Save",),
        lambda node, route: node.item(part_of(node, route))["body"], edit=True, company=code),
    "undo": Form(
        "undo.js UndoForm", merged_item, ("Undo ENG",), "Why (optional)", ("Undo",),
        lambda node, route: node.item(last(route)).get("undone"), once=True, company=code),
    "move": Form(
        "seat.js Move", at("/seats/dev"), ("Move",), "To node", ("Move",),
        lambda node, route: node.call("seat.show", handle="dev")[0]["owner"], chooses=True,
        drafts=False, company=fleet),
}

BUILDING_BLOCKS = [
    "acts.js ActButton", "acts.js FormDialog", "company.js Change", "editor.js Editor",
    "thread.js Composer",
]
# fmt: on


def count(form, node, route, text):
    return json.dumps(form.stored(node, route)).count(text)

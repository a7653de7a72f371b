"""What a second person does to the subject of each form and dialog while it is open."""

from collections.abc import Callable
from dataclasses import dataclass

from tests.web.dashboard import forms
from tests.web.dashboard.forms import last, word
from tests.web.dashboard.work_company import read, write


def purges_item(node, route):
    write(node, "work.purge", key=last(route))


def answers_item(node, route):
    (question,) = read(node, "work.show", key=last(route))["questions"]
    write(node, "work.comment", key=last(route), text="Blue", answers=question["comment"])


def closes_item(node, route):
    write(node, "work.set", key=last(route), state="done")


def answers_run(node, route):
    run = route.partition("=")[2]
    node.call("run.answer", handle=run.removeprefix("build-"), run_id=run, text="Blue")


def says_yes(node, route):
    node.say(route.rpartition("=")[2], "yes")


def comments(node, route):
    key = route.rpartition("=")[2]
    turns = len(node.events(key, "agent_turn_completed"))
    node.write("work.comment", key=key, text="Wait for me")
    node.after(key, turns + 1)


def drops_part(node, route):
    write(node, "work.set", key=forms.part_of(node, route), state="dropped")


def edits_page(node, route):
    version = read(node, "page.show", page=last(route))["version"]
    write(node, "page.set", page=last(route), body=word(), if_match=version)


def purges_page(node, route):
    write(node, "page.set", page=last(route), trashed=True)
    write(node, "page.purge", page=last(route))


def trashes_artifact(node, route):
    write(node, "artifact.set", artifact=last(route), trashed=True)


def drops_table(node, route):
    write(node, "data.drop", store=last(route))


def adds_row(node, route):
    write(node, "data.put", store=last(route), ops=[{"append": {"note": "theirs"}}])


def rewrites_lesson(node, route):
    node.call("lesson.add", handle="spare", text=word(), key="rule")


def rejects_lesson(node, route):
    (row,) = node.call("lesson.ls", state="proposed")
    node.call("lesson.reject", id=row["id"], version=row["version"])


def pauses(handle):
    return lambda node, route: node.call("seat.pause", handle=handle, stop_running=True)


def revises(change):
    def act(node, route):
        revision = node.call("company.show")[0]["revision"]
        node.call("company.edit", revision=revision, changes=[change()])

    return act


def sends_a_message(node, route):
    node.call("send", handle="dev", text=word())


REVISES_COMPANY = revises(lambda: {"set": {"mission": word()}})

# A form that makes something new has no subject. For it, the company changes.
ACTS = {
    **dict.fromkeys(("comment", "title", "description", "due", "item budget"), purges_item),
    **dict.fromkeys(("chat", "agent's chat", "task", "move"), sends_a_message),
    **dict.fromkeys(("request", "approvals"), answers_run),
    **dict.fromkeys(("columns", "new row", "row"), drops_table),
    **dict.fromkeys(("refusal", "refusal in approvals", "no merge"), says_yes),
    **dict.fromkeys(("new version", "share"), trashes_artifact),
    "no merge after a no": comments,
    "no plan": drops_part,
    "part of a plan": drops_part,
    "answer": answers_item,
    "signal": lambda node, route: node.call("task.cancel", handle="dev", id=route[-8:]),
    "restore": lambda node, route: write(node, "page.purge", page=last(route)),
    "edit schedule": revises(lambda: {"seat": "dev", "set": {"goal": word()}}),
    "send back": closes_item,
    "page": purges_page,
    "lesson": rewrites_lesson,
    "reword": rejects_lesson,
    "pause": pauses("spare"),
    "tell": pauses("listener"),
    "set key": pauses("locked"),
    "seat": revises(lambda: {"seat": "dev", "set": {"goal": word()}}),
    "person": lambda node, route: write(
        node, "iam.set", login="kim", email=f"{word()}@example.org"
    ),
    "undo": lambda node, route: node.text("undo", last(route), "--yes"),
}


@dataclass(frozen=True)
class Question:
    """A dialog that only asks for a yes, and would lose what the other person `does` meanwhile.

    `kept(node, route)` says whether that is still there."""

    start: Callable
    opens: str
    does: Callable
    confirms: str
    kept: Callable


def trashed_page(node):
    route = forms.page(node).partition("?")[0]
    write(node, "page.set", page=last(route), trashed=True)
    return route


def trashed_artifact(node):
    route = forms.artifact(node)
    trashes_artifact(node, route)
    return route


def old_version(node):
    route = forms.page(node).partition("?")[0]
    edits_page(node, route)
    return f"{route}?version=1"


QUESTIONS = {
    "delete a table": Question(
        forms.table,
        "Delete the table",
        adds_row,
        "Delete",
        lambda node, route: len(forms.rows(node, route)) == 2,
    ),
    "delete a page": Question(
        trashed_page,
        "Delete for good",
        lambda node, route: write(node, "page.set", page=last(route), trashed=False),
        "Delete",
        lambda node, route: read(node, "page.show", page=last(route)),
    ),
    "delete an artifact": Question(
        trashed_artifact,
        "Delete for good",
        lambda node, route: write(node, "artifact.set", artifact=last(route), trashed=False),
        "Delete",
        lambda node, route: read(node, "artifact.show", artifact=last(route)),
    ),
    "restore a version": Question(
        old_version,
        "Restore version 1",
        edits_page,
        "Restore",
        lambda node, route: read(node, "page.show", page=last(route))["body"] != "Old",
    ),
    "ask for a plan": Question(
        forms.item,
        "Ask for a plan",
        lambda node, route: write(node, "work.set", key=last(route), state="doing"),
        "Ask for a plan",
        lambda node, route: not read(node, "work.show", key=last(route)).get("plan"),
    ),
}

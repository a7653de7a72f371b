"""What a second person does to the subject of each form while it is open and half filled."""

from collections.abc import Callable
from dataclasses import dataclass

from tests.end_to_end.harness import until
from tests.web.dashboard import forms
from tests.web.dashboard.forms import last, word
from tests.web.dashboard.work_company import read, write


@dataclass(frozen=True)
class Other:
    """`does(node, route, text)` gets the text that the form has.

    `left(node, route)` reads what that act has left, which the form's write must not change.
    Without it, the node must take no write at all. A form that `goes_on` stores its text beside
    that. Any other must refuse, and say why."""

    does: Callable
    left: Callable | None = None
    goes_on: bool = False


def key_in(route):
    return route.rpartition("=")[2]


def purges_item(node, route, text=""):
    write(node, "work.purge", key=last(route))


def answers_item(node, route, text):
    (question,) = read(node, "work.show", key=last(route))["questions"]
    write(node, "work.comment", key=last(route), text="Blue", answers=question["comment"])


def sets_item(**fields):
    return lambda node, route, text: write(node, "work.set", key=last(route), **fields)


def answers_run(node, route, text):
    run = route.partition("=")[2]
    node.call("run.answer", handle=run.removeprefix("build-"), run_id=run, text="Blue")


def says(answer):
    return lambda node, route, text: node.say(key_in(route), answer)


def merges(node, route, text):
    node.say(key_in(route), "yes")
    node.reaches(key_in(route), "done")


def comments(node, route, text):
    key = key_in(route)
    turns = len(node.events(key, "agent_turn_completed"))
    node.write("work.comment", key=key, text="Wait for me")
    node.after(key, turns + 1)


def sets_part(**fields):
    return lambda node, route, text: write(
        node, "work.set", key=forms.part_of(node, route), **fields
    )


def of_part(name):
    return lambda node, route: node.item(forms.part_of(node, route))[name]


def edits_page(node, route, text=""):
    version = read(node, "page.show", page=last(route))["version"]
    write(node, "page.set", page=last(route), body=word(), if_match=version)


def purges_page(node, route, text):
    write(node, "page.set", page=last(route), trashed=True)
    write(node, "page.purge", page=last(route))


def trashes_artifact(node, route, text=""):
    write(node, "artifact.set", artifact=last(route), trashed=True)


def drops_table(node, route, text):
    write(node, "data.drop", store=last(route))


def makes_table(node, route, name):
    ops = [{"set": "1", "values": {"note": "theirs"}}]
    write(node, "data.put", store=name, columns={"note": "text"}, ops=ops)


def rewrites_lesson(node, route, text):
    node.call("lesson.add", handle="spare", text=word(), key="rule")


def rejects_lesson(node, route, text):
    (row,) = node.call("lesson.ls", state="proposed")
    node.call("lesson.reject", id=row["id"], version=row["version"])


def pauses(handle):
    return lambda node, route, text: node.call(
        "seat.pause", handle=handle, reason="Theirs", stop_running=True
    )


def of_seat(handle, name):
    return lambda node, route: node.call("seat.show", handle=handle)[0][name]


def moves_seat(node, route, to):
    node.call("seat.move", handle="dev", node=to)
    until(lambda: of_seat("dev", "owner")(node, route) == to, 60)


def revise(node, change):
    revision = node.call("company.show")[0]["revision"]
    node.call("company.edit", revision=revision, changes=[change])


def revises(change):
    """`change(text)` returns a change of the company."""
    return Other(lambda node, route, text: revise(node, change(text)))


def schedules(*more):
    digest = {"name": "digest", "cron": "0 0 1 1 *", "text": word()}
    others = ({"name": name, "cron": "0 0 2 1 *", "text": word()} for name in more)
    return {"seat": "dev", "set": {"schedules": [digest, *others]}}


def adds_another(name, add):
    """For a form that makes a new thing whose name need not be unique."""

    def count(node, route):
        return forms.count(forms.FORMS[name], node, route, f"Theirs for {name}")

    def does(node, route, text):
        add(node, f"Theirs for {name}")
        until(lambda: count(node, route), 60)

    return Other(does, count, goes_on=True)


def _send(node, text):
    node.call("send", handle="dev", text=text)


ACTS = {
    **dict.fromkeys(("comment", "title", "description", "due", "item budget"), Other(purges_item)),
    **{name: adds_another(name, _send) for name in ("chat", "agent's chat", "task")},
    **dict.fromkeys(("request", "approvals"), Other(answers_run)),
    **dict.fromkeys(("columns", "new row", "row"), Other(drops_table)),
    **dict.fromkeys(("new table", "import"), Other(makes_table)),
    **dict.fromkeys(("refusal", "refusal in approvals"), Other(says("yes"))),
    **dict.fromkeys(("new version", "share"), Other(trashes_artifact)),
    "new item": adds_another("new item", lambda node, text: write(node, "work.new", title=text)),
    "publish": adds_another(
        "publish",
        lambda node, text: write(
            node, "artifact.publish", files=[{"path": "a.csv", "text": "a"}], title=text
        ),
    ),
    "teach": adds_another(
        "teach", lambda node, text: node.call("lesson.add", handle="dev", text=text)
    ),
    "answer": Other(answers_item),
    "send back": Other(sets_item(state="done")),
    "no merge": Other(merges),
    "no merge after a no": Other(
        comments,
        lambda node, route: "Wait for me" in node.comments(key_in(route)),
        goes_on=True,
    ),
    "no plan": Other(sets_part(state="dropped"), of_part("state"), goes_on=True),
    "part of a plan": Other(sets_part(body="Theirs")),
    "undo": Other(lambda node, route, text: node.text("undo", last(route), "--yes")),
    "signal": Other(
        lambda node, route, text: node.call("task.cancel", handle="dev", id=key_in(route)),
        forms.answer,
    ),
    "new page": Other(
        lambda node, route, title: write(node, "page.new", space="eng", title=title, body="Theirs")
    ),
    "page": Other(purges_page),
    "restore": Other(lambda node, route, text: write(node, "page.purge", page=last(route))),
    "lesson": Other(rewrites_lesson),
    "reword": Other(rejects_lesson),
    "pause": Other(pauses("spare"), of_seat("spare", "paused_at"), goes_on=True),
    "tell": Other(pauses("listener")),
    "move": Other(moves_seat, of_seat("dev", "owner"), goes_on=True),
    "set key": Other(
        lambda node, route, text: node.call("secret.set", name="FORM_KEY", value="their-own-key")
    ),
    "hire": revises(lambda name: {"op": "hire", "set": {"name": name}}),
    "new unit": revises(lambda name: {"op": "add_unit", "set": {"name": name}}),
    "seat": revises(lambda text: {"seat": "dev", "set": {"goal": word()}}),
    "unit": revises(lambda text: {"unit": ["Studio"], "set": {"purpose": word()}}),
    "company": revises(lambda text: {"set": {"mission": word()}}),
    "budget": revises(lambda text: {"set": {"budget.day": "60 USD"}}),
    "schedule": revises(schedules),
    "edit schedule": revises(lambda text: schedules()),
    "invite": Other(lambda node, route, login: write(node, "iam.add", login=login, role="viewer")),
    "person": Other(
        lambda node, route, text: write(node, "iam.set", login="kim", email=f"{word()}@example.org")
    ),
    "token": Other(lambda node, route, name: node.call("token.create", name=name)),
}

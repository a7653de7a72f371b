"""Every dialog that only asks for a yes, and what a second person does while it is open."""

from collections.abc import Callable
from dataclasses import dataclass

from tests.end_to_end.harness import until
from tests.web.dashboard import forms, others
from tests.web.dashboard.form_companies import code, fleet, studio
from tests.web.dashboard.forms import last, word
from tests.web.dashboard.others import Other, key_in
from tests.web.dashboard.work_company import as_seat, read, write


@dataclass(frozen=True)
class Question:
    """`start(node)` makes what the dialog is about, and returns its route. `opens` are the names of
    the buttons that lead to it, where `{}` stands for the last value of the route's query.

    `source` is as in `forms.Form`."""

    source: str
    start: Callable
    opens: tuple[str, ...]
    other: Other
    company: Callable = studio


def trashed_page(node):
    route = forms.page(node).partition("?")[0]
    write(node, "page.set", page=last(route), trashed=True)
    return route


def old_version(node):
    route = forms.page(node).partition("?")[0]
    others.edits_page(node, route)
    return f"{route}?version=1"


def moves_page(node, route, text):
    parent = write(node, "page.new", space="eng", title=word())["id"]
    write(node, "page.set", page=last(route), parent=parent)


def trashed_artifact(node):
    route = forms.artifact(node)
    others.trashes_artifact(node, route)
    return route


def named(route, make):
    """`make(node, name)` makes a thing with a new name."""

    def start(node):
        make(node, name := word())
        return route.format(name)

    return start


def hire(node, name):
    others.revise(node, {"op": "hire", "set": {"name": name}})


def replaces_token(node, route, text):
    node.call("token.revoke", name=key_in(route))
    node.call("token.create", name=key_in(route))


def chat(node, name):
    turns = len(_turns(node, f"chat:{name}"))
    node.call("send", handle="dev", text="Hello", conversation=name)
    until(lambda: len(_turns(node, f"chat:{name}")) > turns, 60)


def _turns(node, conversation):
    rows = node.call("history.turns", conversation=conversation)[0]["rows"]
    return [row for row in rows if row["outcome"] != "running"]


def state_of_task(node, route):
    return node.call("task.show", handle="dev", id=key_in(route))[0]["state"]


def ends_task(verb, **args):
    def does(node, route, text):
        node.call(verb, handle="dev", id=key_in(route), **args)
        until(lambda: state_of_task(node, route) == "done", 60)

    return Other(does, state_of_task)


def waits(node, id):
    node.call("send", handle="dev", text="wait", id=id)
    until(lambda: node.call("task.show", handle="dev", id=id)[0]["waits"], 60)


def letters(node):
    return [row["id"] for row in node.call("dlq.list")]


def failed(page):
    """The only failed message. It succeeds if it is tried again."""

    def fail(node, id):
        if earlier := letters(node):
            node.call("dlq.drop", ids=earlier)
        node.call("send", handle="dev", text=f"fail once {id}", id=id)
        until(lambda: letters(node), 60)

    return named(f"{page}?task={{}}", fail)


def retries(node, route, text):
    node.call("dlq.replay", ids=letters(node))
    until(lambda: state_of_task(node, route) == "done", 60)


def dismisses(node, route, text):
    node.call("dlq.drop", ids=letters(node))


def loop(page):
    """Dev has written to Idle until the loop guard holds their item."""

    def start(node):
        key = last(forms.item(node))

        def held():
            return [row for row in node.call("todo") if row["kind"] == "loop"]

        def stopped_or_answered(turns):
            return held() or len(_turns(node, f"tracker:{key}")) > turns

        while not held():
            turns = len(_turns(node, f"tracker:{key}"))
            as_seat(node, "dev", "work", "comment", key, text=f"@idle {word()}")
            until(lambda turns=turns: stopped_or_answered(turns), 60)
        return f"{page}={held()[0]['id']}"

    return start


def answers_loop(answer):
    return Other(
        lambda node, route, text: node.call(
            "run.answer", handle="idle", run_id=key_in(route), text=answer
        )
    )


def goal_in_review(node):
    """Its part waits for a yes."""
    goal = forms.file(node, seat="ada", state="review")
    part = forms.file(node, *forms.CHANGE, parent=goal)
    node.wait(lambda: forms.requests(node, part))
    return f"/work/{goal}?item={goal}"


def drains_it(node, route, text):
    node.call("node.drain", node="far")


def is_serving(node, route):
    return [row["id"] for row in node.call("node.ls") if row["state"] == "serving"]


RETRIED = Other(retries, state_of_task)
REVISES_SEAT = others.revises(lambda text: {"seat": "dev", "set": {"goal": word()}})

# fmt: off
QUESTIONS = {
    "delete a table": Question(
        "table-forms.js DropForm", forms.table, ("Delete the table",),
        Other(lambda node, route, text: write(
            node, "data.put", store=last(route), ops=[{"append": {"note": "theirs"}}]))),
    "delete a page": Question(
        "page-acts.js PurgeForm", trashed_page, ("Delete for good",),
        Other(lambda node, route, text: write(node, "page.set", page=last(route), trashed=False))),
    "move a page": Question(  # its field is a picker
        "page-acts.js MoveForm", lambda node: forms.page(node).partition("?")[0], ("Move",),
        Other(
            moves_page, lambda node, route: read(node, "page.show", page=last(route))["above"],
            goes_on=True)),
    "restore a version": Question(
        "page.js RestoreButton", old_version, ("Restore version 1",), Other(others.edits_page)),
    "delete an artifact": Question(
        "artifact.js Actions", trashed_artifact, ("Delete for good",),
        Other(lambda node, route, text: write(
            node, "artifact.set", artifact=last(route), trashed=False))),
    "ask for a plan": Question(
        "item-plan.js Aside", forms.item, ("Ask for a plan",),
        Other(others.sets_item(state="doing"))),
    "remove a lesson": Question(
        "lessons.js Acts", forms.lesson, ("Remove: Old",), Other(others.rewrites_lesson)),
    "remove a seat": Question(
        "company-forms.js Removal", named("/seats/{0}?seat={0}", hire),
        ("Edit", "Remove from the company"),
        Other(lambda node, route, text: others.revise(
            node, {"seat": key_in(route), "set": {"goal": word()}}))),
    "remove a schedule": Question(
        "schedule-forms.js RemoveSchedule", forms.at("/schedules"), ("Remove digest",),
        others.revises(lambda text: others.schedules())),
    "revert": Question(
        "team.js RevertForm", named("/team?tab=history", hire), ("Revert to revision 1",),
        REVISES_SEAT),
    "remove a person": Question(
        "people.js Ending",
        named("/people?text={}", lambda node, name: write(
            node, "iam.add", login=name, role="viewer")),
        ("Remove {}",),
        Other(lambda node, route, text: write(node, "iam.set", login=key_in(route), role="admin"))),
    "revoke a token": Question(
        "people.js Revoke",
        named("/people?tab=tokens&name={}", lambda node, name: node.call(
            "token.create", name=name)),
        ("Revoke {}",), Other(replaces_token)),
    "erase a chat": Question(
        "erase.js EraseForm", named("/chat?seat=dev&name={}", chat), ("Erase this chat",),
        Other(lambda node, route, text: chat(node, key_in(route)))),
    "cancel a delayed message": Question(
        "delayed.js Task",
        named("/seats/dev?task={}", lambda node, id: node.call(
            "send", handle="dev", text=id, id=id, delay_s=86400)),
        ("Cancel the message: {}",), ends_task("task.reschedule", delay_s=0)),
    "cancel waiting work": Question(
        "waits.js WaitingTasks", named("/seats/dev?task={}", waits), ("Cancel the work on {}",),
        ends_task("task.signal", name="manager", value="yes")),
    "dismiss in the inbox": Question("requests.js Retry", failed("/"), ("Dismiss",), RETRIED),
    "dismiss in an alarm": Question("remedies.js Remedy", failed("/alarms"), ("Dismiss",), RETRIED),
    "dismiss the selected": Question(
        "dead-letters.js Drop", failed("/dead-letters"), ("Select all", "Dismiss"), RETRIED),
    "retry the selected": Question(
        "dead-letters.js Replay", failed("/dead-letters"), ("Select all", "Retry"),
        Other(dismisses, state_of_task)),
    "drop a loop": Question("requests.js Answers", loop("/?id"), ("Drop",), answers_loop("yes")),
    "drop a loop in approvals": Question(
        "approvals.js Answers", loop("/approvals?run"), ("Drop",), answers_loop("yes")),
    "continue a loop": Question(
        "approvals.js Answers", loop("/approvals?run"), ("Continue",), answers_loop("no")),
    "approve a call": Question(
        "approvals.js Answers", forms.asking("/approvals?run={run}&", forms.REFUND), ("Approve",),
        Other(others.says("no")), company=code),
    "refuse a plan": Question(
        "requests.js Answers", forms.proposed_plan, ("Refuse",), Other(others.says("yes")),
        company=code),
    "drop a part": Question(
        "plan.js DropPart", forms.proposed_plan, ("Drop ENG-",),
        Other(others.sets_part(title="Theirs")), company=code),
    "close unmerged work": Question(
        "review.js Accept", goal_in_review, ("Accept {}",), Other(others.sets_item(state="doing")),
        company=code),
    "drain": Question(
        "fleet.js Drain", forms.at("/fleet"), ("Drain far",),
        Other(drains_it, is_serving, goes_on=True), company=fleet),
}
# fmt: on

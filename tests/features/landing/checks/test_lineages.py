"""Acts from the registries of operations and events, anywhere in drawn lineages."""

import itertools
import random
from datetime import UTC, datetime

import pytest
from msgspec import Struct

from crewlet.company import parse_company
from crewlet.events import Event, Trace, types
from crewlet.features.landing.checks.recording.messages import acts_in
from crewlet.features.work.tracker import fields
from crewlet.features.work.tracker.arguments import UpdateByPerson
from crewlet.framework.feature import Parts
from crewlet.framework.operation import Operation
from crewlet.node.features import logs_of
from crewlet.node.verbs import operations_of
from crewlet.sources import Notification
from crewlet.sources.known_events import event_names, is_harmless
from tests.features.landing.checks.crew import MANAGERS, crewed
from tests.features.landing.checks.embedded import EmbeddedShop

STOP = "Do not merge this"

FIELDS = {
    # For each field of `work.set`: its name in the history, and a new value.
    "state": ("state", "review"),
    "assignee": ("assignee", "bob"),
    "title": ("title", STOP),
    "body": ("body", STOP),
    "priority": ("priority", "low"),
    "due": ("due", "2030-01-01"),
    "parent": ("parent", "ENG-1"),
    "project": ("key", None),
    "blocked_by": ("blocked_by", None),
    "labels": ("labels", {"add": ["hold"]}),
    "followers": ("followers", {"add": ["bob"]}),
    "references": ("references", {"add": ["https://example.org/hold"]}),
    "comment": ("comment", STOP),
    "hold": ("hold", STOP),
    "plan": ("plan", None),
    "budget_usd": ("budget", 99),
}
NO_CHANGE = {"key", "take", "if_match", "automerge"}


def on_item(verb, **args):
    def act(crew, turn):
        call = crew.shop.write if verb.startswith("work.") else crew.shop.call
        call(verb, key=turn.work_item.id, **args)

    return "item", act


def on_turn(verb, **args):
    def act(crew, turn):
        crew.shop.call(verb, handle=turn.seat.handle, turn_id=turn.turn_id, **args)

    return "turn", act


def send(crew, turn):
    conversation = turn.conversation.conversation_identity
    crew.shop.call("send", handle=turn.seat.handle, text=STOP, conversation=conversation)


def cancel(crew, turn):
    crew.shop.call("task.cancel", handle=turn.seat.handle, id=turn.task_ids[0])


def signal(crew, turn):
    crew.shop.call(
        "task.signal", handle=turn.seat.handle, id=turn.task_ids[0], name="go", value=STOP
    )


def erase(crew, turn):
    conversation = turn.conversation.conversation_identity
    crew.shop.call("task.erase", handle=turn.seat.handle, conversation=conversation)


def stop_run(crew, turn):
    handle, run_id = turn.seat.handle, f"wait-{turn.turn_id}"
    crew.shop.wait(lambda: run_id in str(crew.shop.call("run.ls", handle=handle)))
    crew.shop.call("run.stop", handle=handle, run_id=run_id)


ACTS = {
    # For each operation that holds work: what it needs, and how a person makes it.
    "send": [("chat", send)],
    "task.cancel": [("task", cancel)],
    "task.signal": [("task", signal)],
    "task.erase": [("chat", erase)],
    "run.stop": [("run", stop_run)],
    "seat.tell": [on_turn("seat.tell", text=STOP)],
    "turn.stop": [on_turn("turn.stop")],
    "work.comment": [on_item("work.comment", text=STOP)],
    "work.purge": [on_item("work.purge")],
    "workspace.refuse": [on_item("workspace.refuse")],
    "work.set": [
        on_item("work.set", **{name: value})
        for name, (field, value) in FIELDS.items()
        if value and field not in fields.HARMLESS
    ],
    "webhook.test": [],  # it delivers one of the vendors' events
    "workspace.undo": [],  # it needs merged work; tests/stories/test_undo.py has what it holds
}
YESES = {"run.answer", "workspace.automerge", "workspace.decide"}
HARMLESS = [
    on_item("work.set", **{name: value})
    for name, (field, value) in FIELDS.items()
    if value and field in fields.HARMLESS
]


@pytest.mark.real
@pytest.mark.quick
@pytest.mark.certifies(3006)
def test_each_operation_and_each_field_is_declared(tmp_path):
    with crewed("python", tmp_path) as crew:
        verbs = dict(operations_of(crew.shop.node.parts))
    verbs |= {name: one for log in logs_of() for name, one in log.parts().verbs.items()}
    undeclared = [name for name, one in verbs.items() if one.is_words and not one.counts_as]
    assert not undeclared, "give each of these verbs a `counts_as`"
    holding = {name for name, one in verbs.items() if one.counts_as in ("words", "recorded")}
    assert holding == ACTS.keys() | YESES, "show in ACTS how a person makes this act"
    assert FIELDS.keys() == set(UpdateByPerson.__struct_fields__) - NO_CHANGE


class Nudge(Struct):
    key: str = ""
    handle: str = ""


async def nudging(host):
    async def nudge(args, caller):
        yield {}

    verbs = {
        "nudge": Operation(Nudge, nudge),
        "nudge.words": Operation(Nudge, nudge, counts_as="words"),
        "nudge.harmless": Operation(Nudge, nudge, counts_as="harmless"),
    }
    return Parts(verbs=verbs)


@pytest.mark.real
@pytest.mark.quick
@pytest.mark.certifies(3006)
def test_a_new_verb_holds_a_merge_unless_it_declares_itself_harmless(tmp_path, monkeypatch):
    monkeypatch.setattr(EmbeddedShop, "_take_host", with_verbs(EmbeddedShop._take_host))
    cases = [("nudge", "key"), ("nudge.words", "handle"), ("nudge", ""), ("nudge.harmless", "key")]
    with crewed("python", tmp_path) as crew:
        for number, (verb, names) in enumerate(cases):
            crew.plan(name=f"f{number}.txt")
            with crew.gated():
                key = crew.file("dev")
                crew.begun()
                args = {"key": {"key": key}, "handle": {"handle": "dev"}}.get(names, {})
                crew.shop.call(verb, **args)
            assert bool(crew.outcome()) == (verb != "nudge.harmless"), (verb, names)
            crew.rests()


def with_verbs(take_host):
    async def setup(shop, host):
        return await take_host(shop, host) + await nudging(host)

    return setup


def draw(rng, needs):
    """Return the managers' steps, and the index of a manager whose place has what an act needs."""
    while True:
        steps, places = [], [rng.choice(["chat", "task", "item"])]
        for seat in (*MANAGERS[1:], "dev"):
            how = rng.choice(["file", "ask", "part"] if places[-1] == "item" else ["file", "ask"])
            steps.append(f"{how}:{seat}")
            places.append("question" if how == "ask" else "item")
        is_help = places[-1] == "question" and "item" in places  # a person decides on that anyway
        kinds = {"task": ("chat", "task")}.get(needs, (needs,))
        fits = [n for n in range(3) if needs in ("turn", "run") or places[n] in kinds]
        if fits and not is_help:
            return places[0], steps, rng.choice(fits)


def outcome_after(crew, rng, name, needs, act):
    root, steps, index = draw(rng, needs)
    shop, text = crew.shop, f"do {' '.join(steps)}"
    crew.plan(name=name)
    crew.turns.clear()
    crew.suspends = needs == "run"
    if needs in ("turn", "task") or (needs != "run" and rng.random() < 0.5):
        crew.lingers.set()
    with crew.gated():
        if root == "item":
            crew.file("lead", text)
        else:
            shop.call(
                "send", handle="lead", text=text, id=name, conversation=name * (root == "chat")
            )
        crew.begun()
        act(crew, shop.wait(lambda: crew.turns.get(MANAGERS[index])))
    outcome = crew.outcome()
    crew.lingers.clear()
    shop.wait(lambda: not any(shop.call("inbox.peek", handle=one) for one in (*MANAGERS, "dev")))
    return outcome, f"{root}: {text}, at {MANAGERS[index]}"


@pytest.mark.real
@pytest.mark.certifies(3001, 3006)
@pytest.mark.parametrize(
    ("seed", "most"), [(0, 3), (1, 99), pytest.param(2, 99, marks=pytest.mark.long)]
)
def test_only_a_harmless_act_is_followed_by_a_merge(tmp_path, seed, most):
    rng = random.Random(seed)
    holding = [(name, *act) for name, acts in ACTS.items() for act in acts]
    acts = [
        *rng.sample(holding, len(holding))[:most],
        *(("", *one) for one in HARMLESS[: most // 3]),
    ]
    with crewed("python", tmp_path) as crew:
        crew.file("ada")
        for number, (operation, needs, act) in enumerate(acts):
            why, story = outcome_after(crew, rng, f"f{number}.txt", needs, act)
            assert bool(why) == bool(operation), f"{operation} after {story}: {why}"


VENDORS = ("github", "gitea", "gitlab", "jira", "confluence", "plane", "slack", "mattermost")
COMPANY = parse_company("name: Acme\nroles: [{name: Dev, handler: {python: 'a:b'}}]")


@pytest.mark.certifies(3006)
def test_each_event_of_a_person_is_words_unless_it_is_declared_harmless():
    known = [(vendor, name) for vendor in VENDORS for name in event_names(vendor)]
    harmless = set()
    for vendor, name in [*known, *itertools.product(VENDORS, ["not_invented_yet"])]:
        found = Notification(source=vendor, event_type=name, sender="ada", verdict="wake")
        event = Event.new(
            types.EXTERNAL_NOTIFICATION,
            at=datetime(2027, 1, 1, tzinfo=UTC),
            trace=Trace.root(),
            body={"notification": found},
        )
        if [one.effect for one in acts_in(event, "dev", COMPANY)] != ["words"]:
            harmless.add(name)
    assert harmless == {name for _, name in known if is_harmless(name)}
    assert not any(word in name for name in harmless for word in ("label", "edit", "comment."))

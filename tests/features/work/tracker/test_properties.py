"""Random commands: against a simple model, and on a copy that retains one record for a while."""

import dataclasses
import random

import pytest
from msgspec.structs import replace

from crewlet.features.work.tracker.domain import TRACKER
from crewlet.storage.statelog.domain import Rejected
from tests.features.work.tracker.board import Board

pytestmark = pytest.mark.slow

SEATS, PROJECTS = ("dev", "qa"), ("ENG", "OPS", "WEB")
OPEN = ("todo", "doing")
NEWER = dataclasses.replace(TRACKER, version=2)


def command(rng, keys):
    """Return the name and arguments of a random command."""
    pick, by = rng.choice, {"by": rng.choice(SEATS)}
    if len(keys) < 3 or rng.random() < 0.15:
        links = pick([{}, {"parent": pick(keys)}, {"blocked_by": [pick(keys)]}]) if keys else {}
        return "create", {"title": "t", "project": pick(PROJECTS), **links, **by}
    key, edit = {"key": pick(keys), **by}, pick(["add", "add", "remove", "set"])
    if (chance := rng.random()) < 0.12:
        return ("purge", key) if chance < 0.03 else ("comment", {"text": "c", **key})
    changes = [
        {"take": True},
        {"assignee": pick([*SEATS, None])},
        *[{"state": pick([*OPEN, "done", "done"])}] * 3,
        *[{"parent": pick([*keys, None])}] * 2,
        *[{"blocked_by": {edit: [pick(keys)]}}] * 3,
        {"labels": {edit: [pick("ab")]}},
        {"project": pick(PROJECTS)},
    ]
    return "update", {**key, **pick(changes)}


class Refused(Exception):
    pass


@dataclasses.dataclass(eq=False)
class Item:
    key: str = ""
    state: str = "todo"
    assignee: str | None = None
    parent: Item | None = None
    blocked_by: frozenset = frozenset()
    labels: frozenset = frozenset()
    comments: int = 0

    def chain(self):
        return [self, *(self.parent.chain() if self.parent else [])]

    def waits_on(self, other):
        return self is other or any(one.waits_on(other) for one in self.blocked_by)

    @property
    def waits_for(self):
        return {one.key for one in self.blocked_by if one.state in OPEN}


class Model:
    def __init__(self):
        self.items, self.by_key = [], {}

    def find(self, key):
        if self.by_key[key] not in self.items:
            raise Refused("not_found")
        return self.by_key[key]

    def move(self, item, project):
        there = [key for key in self.by_key if key.startswith(project)]
        own = [key for key in there if self.by_key[key] is item]
        item.key = own[0] if own else f"{project}-{len(there) + 1}"
        self.by_key[item.key] = item

    def set_parent(self, item, key):
        parent = key and self.find(key)
        if parent and item in parent.chain():
            raise Refused("circle")
        below = [one.chain().index(item) for one in [item, *self.items] if item in one.chain()]
        if parent and len(parent.chain()) + max(below) >= 5:
            raise Refused("too_deep")
        item.parent = parent

    def create(self, by, title, project, parent=None, blocked_by=()):
        item = Item(blocked_by=frozenset(map(self.find, blocked_by)))
        self.set_parent(item, parent)
        self.move(item, project)
        self.items.append(item)

    def comment(self, by, key, text):
        self.find(key).comments += 1

    def purge(self, by, key):
        self.items.remove(item := self.find(key))
        for other in self.items:
            other.blocked_by -= {item}
            other.parent = None if other.parent is item else other.parent

    def update(self, by, key, **change):
        item, [(name, value)] = self.find(key), change.items()
        if name == "take":
            if item.assignee not in (None, by) or item.state not in OPEN:
                raise Refused("closed" if item.assignee in (None, by) else "taken")
            item.assignee = by
        elif name == "parent":
            self.set_parent(item, value)
        elif name == "project":
            self.move(item, value)
        elif name in ("labels", "blocked_by"):
            [(edit, [one])] = value.items()
            one, old = self.find(one) if name == "blocked_by" else one, getattr(item, name)
            if name == "blocked_by" and edit != "remove" and one.waits_on(item):
                raise Refused("circle")
            new = {"add": old | {one}, "remove": old - {one}, "set": frozenset({one})}[edit]
            setattr(item, name, new)
        else:
            setattr(item, name, value)


def reason_of(function, *args, **kwargs):
    try:
        function(*args, **kwargs)
    except Rejected as no:
        return no.reason
    except Refused as no:
        return str(no)
    return None


def seeds(quick, long):
    return [range(quick), pytest.param(range(quick, long), marks=pytest.mark.long)]


@pytest.mark.parametrize("seeds", seeds(4, 100), ids=["quick", "long"])
def test_random_commands_agree_with_a_model(seeds):
    for seed in seeds:
        rng, board, model = random.Random(seed), Board(), Model()
        for _ in range(120):
            name, args = command(rng, list(model.by_key))
            waited, board.woken = [item for item in model.items if item.waits_for], []
            expected = reason_of(getattr(model, name), **args)
            assert reason_of(board.do, name, **args) == expected, (seed, name, args)
            freed = [one for one in waited if one in model.items and not one.waits_for]
            if "blocked_by" not in args:
                woken = {w.metadata["key"] for w in board.woken if w.event_type == "item.unblocked"}
                assert woken == {one.key for one in freed if one.state in OPEN}, seed
        assert set(board.keys(state="all")) == {item.key for item in model.items}
        for item in model.items:
            shown = board.show(item.key)
            assert (shown.state, shown.assignee) == (item.state, item.assignee)
            assert (shown.parent and shown.parent.key) == (item.parent and item.parent.key)
            assert (set(shown.labels), set(shown.waits_for)) == (item.labels, item.waits_for)
            assert shown.comment_count == item.comments
        assert board.replayed().digest() == board.digest()


def racing_records(rng, count):
    """Return records in log order, each decided up to three records before it landed."""
    board, flying, landed = Board(), [], []
    while len(landed) < count:
        keys = [key for (key,) in board.tables.all("SELECT key FROM item ORDER BY opened")]
        name, args = command(rng, keys[-7:])
        try:
            flying.append(board.draft(name, **args))
        except Rejected, AssertionError:  # refused, or nothing to change
            continue
        while len(flying) > rng.randrange(4):
            landed.append(flying.pop(rng.randrange(len(flying))))
            board.append(landed[-1])
    return landed


@pytest.mark.parametrize("seeds", seeds(6, 200), ids=["quick", "long"])
@pytest.mark.certifies(563)
def test_a_copy_that_retains_records_ends_with_the_same_rows_and_wakes(seeds):
    """The neighbours of a retained record are applied before it, so a scope too small shows."""
    for seed in seeds:
        rng = random.Random(seed)
        newer, older = Board(NEWER), Board()
        for number, record in enumerate(racing_records(rng, 100)):
            if number % 4 == 0:
                older.upgrade(NEWER)
                older.domain = TRACKER
                record = record if record.kind == "purge" else replace(record, v=2)
            newer.append(record)
            older.append(record)
        older.upgrade(NEWER)
        assert older.wakes() == newer.wakes(), seed
        assert older.digest() == newer.digest(), seed

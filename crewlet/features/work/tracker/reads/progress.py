"""Reads what holds up each open item, and which items were closed since a given time.

The report and the search for stalled items use it.
"""

# ruff: noqa: S608 - statements are built from constants; all values are bound

import json
from datetime import datetime
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from crewlet.features.work.tracker.arguments import Arguments
from crewlet.features.work.tracker.budgets import has_guessed_cost, parts_cost
from crewlet.features.work.tracker.eligibility import Act, last_acts, since_questions
from crewlet.features.work.tracker.items import PARTS, Item, find, former_keys_of
from crewlet.features.work.tracker.reads.listing import summary_of
from crewlet.features.work.tracker.reads.undoing import undone_of
from crewlet.features.work.tracker.results import Summary, Undone
from crewlet.features.work.tracker.schema import NAME
from crewlet.sources.native import NODE
from crewlet.storage.statelog.broker_time import moment
from crewlet.storage.statelog.domain import Question, Row, Tables

MAX_OPEN: Final = 2000
MAX_CLOSED: Final = 500
MAX_QUESTION_CHARS: Final = 500
MAX_ANSWER_CHARS: Final = 2000

REMINDER_TAG: Final = "chase"
"""The `turn` of a reminder on a stalled item. A tag on the item would change its version."""

_ASKED: Final = "id IN (SELECT item FROM comment WHERE ask != '' AND answered_in = 0)"
_LAST_ACTIVITY: Final = """SELECT max(at_us) FROM (
    SELECT at_us FROM cost WHERE item = ?1
    UNION ALL SELECT changed_us FROM item WHERE id = ?1
    UNION ALL SELECT changed_us FROM link JOIN item ON id = blocker WHERE link.item = ?1
)"""


class OpenItem(Struct, frozen=True, kw_only=True):
    """An item that is open, or has an open question."""

    id: str
    item: Summary
    changed: datetime
    active: datetime
    """The time of its last turn or change, or of the last change of a blocker."""
    assigned: datetime
    assigned_in: str = ""
    """The turn that assigned it, if any."""
    parts: tuple[str, ...] = ()
    """The keys of the first open parts."""
    questions: dict[int, tuple[str, tuple[str, ...]]] = {}
    """The beginning of each open question's text, and its options, by the number of its comment."""
    askers: dict[int, str] = {}
    """For each open question, the seat that its answer would wake."""
    last_acts: tuple[Act, ...] = ()
    """Each author's last comment and last change outside a turn, as entries of the history."""
    since_questions: tuple[Act, ...] = ()
    """The entries that asked the open questions, and later changes of state and assignee."""
    reminders: tuple[datetime, ...] = ()
    """The times of the node's last two reminders on the item, newest first."""
    stopped: datetime | None = None
    """When a person last stopped a turn of its assignee."""
    former_keys: tuple[str, ...] = ()
    """Its keys in other projects. Requests and landings from before a move still have one."""

    def asking(self, comment: int) -> Act | None:
        """Return the entry of the history that asked the open question in this comment."""
        asked = (act for act in self.since_questions if act.field == "comment")
        return next((act for act in asked if act.new == str(comment)), None)


class Part(Struct, frozen=True):
    id: str
    key: str
    state: str
    opened: datetime
    undone: Undone | None = None


class Closed(Struct, frozen=True):
    """An item that was closed at the time `at`, or whose work was `undone` then.

    `parts` has its parts at any depth that are not split further. Only an item with parts has an
    `answer`: the last comment from a turn of its assignee.
    """

    key: str
    title: str
    state: str
    assignee: str
    cost_usd: float
    opened: datetime
    at: datetime
    id: str = ""
    parts: tuple[Part, ...] = ()
    parts_cost_usd: float = 0.0
    opened_by: str = ""
    answer: str = ""
    undone: Undone | None = None
    cost_guessed: bool = False


class OpenItems(Struct, frozen=True):
    items: list[OpenItem]
    omitted: int = 0


class ClosedItems(Struct, frozen=True):
    items: list[Closed]
    omitted: int = 0


class Since(Arguments, kw_only=True):
    at_us: int


class Among(Arguments, kw_only=True):
    keys: tuple[str, ...]


def _open_among(tables: Tables, args: Among) -> OpenItems:
    """Return those of the items with these keys that are open."""
    items = (find(tables, key) for key in args.keys[:MAX_OPEN])
    return OpenItems([_open_item(tables, item) for item in items if item and item.open])


def _open_items(tables: Tables, args: Arguments) -> OpenItems:
    """Return up to MAX_OPEN items that are open, or have an open question.

    If there are more, those in review or with a question are kept first, and an old backlog goes.
    """
    rows = tables.all(
        f"SELECT count(*) OVER (), * FROM item WHERE open = 1 OR {_ASKED} ORDER BY"
        f" state = 'review' OR {_ASKED} DESC, assignee = '', changed DESC LIMIT {MAX_OPEN}"
    )
    items = sorted((Item(*row[1:]) for row in rows), key=lambda item: (item.rank, item.opened))
    omitted = rows[0][0] - len(rows) if rows else 0
    return OpenItems([_open_item(tables, item) for item in items], omitted)


def _open_item(tables: Tables, item: Item) -> OpenItem:
    """Read what bears on an open item: its parts, questions, last activity and reminders."""
    item_id = (item.id,)
    parts = "SELECT key FROM item WHERE parent = ? AND parent != '' AND open ORDER BY opened"
    questions = tables.all(
        f"SELECT number, substr(text, 1, {MAX_QUESTION_CHARS}), options, seat FROM comment"
        " WHERE item = ? AND ask != '' AND answered_in = 0 ORDER BY number LIMIT 20",
        item_id,
    )
    reminders = tables.all(
        "SELECT at_us FROM comment WHERE item = ? AND author = ? AND seat = ''"
        " AND turn = ? ORDER BY number DESC LIMIT 2",
        (item.id, NODE, REMINDER_TAG),
    )
    assignment = tables.one(
        "SELECT turn FROM history WHERE item = ? AND field = 'assignee' ORDER BY position DESC",
        item_id,
    )
    [(stopped_us,)] = tables.all(
        "SELECT max(at_us) FROM history WHERE item = ? AND field = 'stopped' AND new GLOB ?",
        (item.id, f"{item.assignee} *"),
    )
    acts = last_acts(tables, item)
    return OpenItem(
        id=item.id,
        item=Summary(**summary_of(tables, item)),
        changed=moment(item.changed_us),
        active=moment(tables.all(_LAST_ACTIVITY, item_id)[0][0]),
        assigned=moment(item.assigned_us),
        assigned_in=assignment[0] if assignment else "",
        parts=tuple(key for (key,) in tables.all(f"{parts} LIMIT 20", item_id)),
        questions={n: (text, tuple(json.loads(options))) for n, text, options, _ in questions},
        askers={n: seat for n, _, _, seat in questions},
        last_acts=acts,
        since_questions=since_questions(tables, item) if questions else (),
        reminders=tuple(moment(at_us) for (at_us,) in reminders),
        stopped=None if stopped_us is None else moment(stopped_us),
        former_keys=former_keys_of(tables, item),
    )


def _closed_items(tables: Tables, args: Since) -> ClosedItems:
    """Return the latest MAX_CLOSED items that were closed since the given time, oldest first."""
    rows = tables.all(
        f"""SELECT count(*) OVER (), id, key, title, state, assignee, opened_by,
            (SELECT round(total(cost_usd), 9) FROM cost WHERE cost.item = id), opened_us,
            (SELECT max(at_us) FROM history
                WHERE history.item = id AND field IN ('state', 'undone')) AS closed
        FROM item WHERE open = 0 AND changed_us >= ?1 AND closed >= ?1
        ORDER BY closed DESC LIMIT {MAX_CLOSED}""",
        (args.at_us,),
    )
    items = [_closed_item(tables, row) for row in reversed(rows)]
    return ClosedItems(items, rows[0][0] - len(rows) if rows else 0)


def _closed_item(tables: Tables, row: Row) -> Closed:
    _, id, key, title, state, assignee, opened_by, cost_usd, opened_us, at_us = row
    leaves = tables.all(
        f"{PARTS} SELECT id, key, state, opened_us FROM part JOIN item USING (id) WHERE NOT EXISTS"
        " (SELECT 1 FROM item AS below WHERE below.parent = part.id AND below.parent != '')"
        f" ORDER BY opened LIMIT {MAX_CLOSED}",
        (id,),
    )
    parts = tuple(
        Part(id, key, state, moment(us), undone_of(tables, id)) for id, key, state, us in leaves
    )
    times = (moment(opened_us), moment(at_us))
    item = Closed(key, title, state, assignee, cost_usd, *times, id, parts, parts_cost(tables, id))
    answer = _last_answer(tables, id, assignee) if parts else ""
    return replace(
        item,
        opened_by=opened_by,
        answer=answer,
        undone=undone_of(tables, id),
        cost_guessed=has_guessed_cost(tables, id),
    )


def _last_answer(tables: Tables, id: str, assignee: str) -> str:
    """Return the assignee's last comment from a turn.

    A long one is cut in the middle, because a warning often comes last.
    """
    found = tables.one(
        "SELECT text FROM comment WHERE item = ? AND author = ? AND turn != ''"
        " ORDER BY number DESC LIMIT 1",
        (id, assignee),
    )
    text: str = found[0] if found else ""
    half = MAX_ANSWER_CHARS // 2
    return text if len(text) <= MAX_ANSWER_CHARS else f"{text[:half]} […] {text[-half:]}"


OPEN: Final = Question(NAME, "open", Arguments, OpenItems, lambda tables, args: (), _open_items)
OPEN_AMONG: Final = Question(
    NAME, "open_among", Among, OpenItems, lambda tables, args: (), _open_among
)
CLOSED: Final = Question(NAME, "closed", Since, ClosedItems, lambda tables, args: (), _closed_items)

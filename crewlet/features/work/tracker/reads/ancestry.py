"""Reads what people did to an item and to the items above it, and what blocks each of them.

The node reads this before a merge, to find a person's objection, or a blocker that an agent has
closed or removed. The queries here only collect those facts; `landing.checks.lineage` judges them.

A parent item is called a goal, and its children are its parts, as in the user's guide. Each change
of an item is an `Act`, with its position in the tracker's log. An act with a `turn` was made in an
agent's turn. People's acts have none.
"""

# ruff: noqa: S608 - statements are built from constants; all values are bound

import re
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from datetime import datetime
from itertools import takewhile, zip_longest
from typing import Final

from msgspec import Struct

from crewlet.features.work.tracker import plans
from crewlet.features.work.tracker.arguments import Arguments
from crewlet.features.work.tracker.eligibility import FILED_FOR, Act
from crewlet.features.work.tracker.items import (
    Item,
    by_id,
    by_key,
    find,
    paths_of_key,
    placeholders,
    tags_of,
)
from crewlet.features.work.tracker.queries import OneItem
from crewlet.features.work.tracker.reads.surroundings import GOAL_YES
from crewlet.features.work.tracker.schema import NAME, STREAM
from crewlet.sources.native import NODE
from crewlet.storage.statelog.answers import Freshness
from crewlet.storage.statelog.broker_time import moment
from crewlet.storage.statelog.domain import Question, Tables
from crewlet.storage.statelog.service import StateLogService

MAX_CHANGES: Final = 2000
"""The most changes outside turns that are read of one item."""

MAX_WRITERS: Final = 200
"""The most turns that are read of those that have changed one item."""

_ACT: Final = "at_us, position, author, turn, field, old, new"

_IS_WRITE: Final = (
    f"turn != '' AND author != '{NODE}'"
    " AND field NOT IN ('created', 'comment', 'priority', 'due', 'followers', 'plan')"
)
"""The SQL condition for a turn's change that has a bearing on what is done, or by whom."""

KEY: Final = re.compile(r"[A-Za-z]\w{0,31}-\d{1,12}")


class Change(Struct, frozen=True):
    """An act outside any turn, or a `hold`. A comment `is_answer` if it answers a question."""

    act: Act
    text: str = ""
    is_answer: bool = False


class Mention(Struct, frozen=True):
    """A text that was written outside any turn on the item `id`, whose key was then `key`.

    `names` is the key in it that may mean the traced item. It is '' for a comment on that item
    itself which may be a refusal.
    """

    id: str
    key: str
    change: Change
    names: str


class Part(Struct, frozen=True):
    """An item at any depth below the traced one. `closing` is None while it is open.

    If a person has closed it, `comments` are theirs since the last change by a turn. `undo` is
    the last undo of its merged work.
    """

    id: str
    key: str
    assignee: str
    closing: Act | None
    comments: tuple[Change, ...]
    undo: Act | None = None


class Blocking(Struct, frozen=True, kw_only=True):
    """An item that blocks the traced item, or once did.

    - `is_persons`: a person, and not only an agent, has linked it as a blocker or reopened it.
    - `raised` is the last act that linked it, or by which a person reopened it.
    - `assignees` are its present assignee, and the last one that a person has set.
    - `closing` is the act that closed it, or None if it is open.
    - `unlinking` is the act that removed the link, or None if it is still linked.
    - `is_part`: it is a part of the item that it blocks, and was not made one by an agent's move
      after it was linked.
    - `undo` is the last undo of its merged work.
    """

    key: str
    is_persons: bool
    raised: Act
    assignees: tuple[str, ...]
    closing: Act | None
    unlinking: Act | None
    is_part: bool
    parts: tuple[Part, ...]
    undo: Act | None = None


class Membership(Struct, frozen=True):
    """The time during which an item was a part of the goal with the id `goal`.

    `since` is when an agent moved it there, or None if it was filed there or a person moved it.
    `until` is when an agent moved it away, or None if it is still a part.
    """

    goal: str
    since: datetime | None
    until: datetime | None


class TracedItem(Struct, frozen=True, kw_only=True):
    """What the ancestry has of one item.

    - `filing` is the act that created it.
    - `filed_on`: if a turn created it, the key of the item that this turn was working on, which is
      the one that the turn's cost was charged to. Otherwise ''.
    - `goals` are its goal and the former goals that still count.
    - `closing` is the last act that closed it, even if it is open again. None if it never closed.
    - `assignments` are all changes of its assignee.
    - `changes` are its latest MAX_CHANGES changes outside turns, the oldest first. With `is_cut`,
      there are earlier ones too, or more `writes` than MAX_WRITERS.
    - `writes` has the first change of each turn that has changed it since it last closed.
    - `yeses` are the positions of the comments that the node has taken as a yes to its parts.
    - `purged_goal` is the key of its goal if that goal was purged, and otherwise ''.
    - `plan_edits` are the positions at which people have changed or answered its plan.
    - `plan_steps` are those of all steps of its plan, also by agents.
    - `waits_for_plan`: it waits for a plan's yes.
    """

    id: str
    key: str
    is_open: bool
    assignee: str
    filing: Act
    filed_on: str
    goals: tuple[Membership, ...]
    closing: Act | None
    assignments: tuple[Act, ...]
    changes: tuple[Change, ...]
    is_cut: bool
    writes: tuple[Act, ...]
    parts: tuple[Part, ...]
    is_for_outsider: bool
    blockers: tuple[Blocking, ...]
    yeses: frozenset[int]
    purged_goal: str
    plan_edits: frozenset[int]
    plan_steps: frozenset[int]
    waits_for_plan: bool


class Ancestry(Struct, frozen=True):
    """The items that were asked for, followed by all goals above them.

    `mentions` has the texts that may name these items or their parts, by the id of the named one.
    """

    items: tuple[TracedItem, ...]
    mentions: dict[str, list[Mention]]


class Names(Arguments, kw_only=True):
    """Item keys for ANCESTRIES, item ids for LAST_ACT, or turn ids for OPEN_WRITES."""

    names: tuple[str, ...] = ()


def _ancestry(tables: Tables, args: OneItem) -> Ancestry:
    return _ancestry_of(tables, [by_key(tables, args.key)])


def _ancestries(tables: Tables, args: Names) -> Ancestry:
    items = filter(None, (find(tables, key) for key in args.names))
    return _ancestry_of(tables, sorted(items, key=lambda one: one.opened))


def _ancestry_of(tables: Tables, items: list[Item]) -> Ancestry:
    found: dict[str, TracedItem] = {}
    parts = _Parts(tables)
    for item in items:  # the loop appends each item's goals, and so visits them too
        if item.id not in found:
            found[item.id] = traced = _read_item(tables, item, parts)
            items += (by_id(tables, one.goal) for one in traced.goals if one.goal not in found)
    ids = {*found, *(part.id for one in found.values() for part in one.parts)}
    since = min((one.opened for one in items), default=0)
    return Ancestry(tuple(found.values()), _mentions(tables, ids, since) if items else {})


_TEXTS: Final = f"""SELECT * FROM (SELECT item, key, at_us, position, author, field, CASE field
        WHEN 'comment' THEN (SELECT text FROM comment
            WHERE comment.item = history.item AND number = CAST(new AS INT))
        WHEN 'created' THEN new || char(10, 10) || coalesce(
            (SELECT old FROM history AS edit WHERE edit.item = history.item AND edit.field = 'body'
                ORDER BY edit.position LIMIT 1),
            (SELECT text FROM body WHERE body.item = history.item), '')
        ELSE new END AS text
    FROM history WHERE position > ? AND turn = '' AND author != '{NODE}'
        AND field IN ('comment', 'created', 'title', 'body', 'undo') ORDER BY position)
    WHERE text GLOB '*-[0-9]*' OR text LIKE '%refuse%'"""
"""Selects the texts written outside turns that may have an item's key or the word "refuse".

The text of a filing is the title and the first body, so that a later edit hides no mention.
"""


def _mentions(tables: Tables, ids: set[str], since: int) -> dict[str, list[Mention]]:
    """Find the texts after the position `since` that have the key of one of these items."""
    keys = "SELECT key, item FROM item_key WHERE item = ?"  # an item keeps its earlier keys
    ids_by_key: dict[str, str] = dict(row for id in ids for row in tables.all(keys, (id,)))
    found = defaultdict(list)
    for id, key, at_us, position, by, field, text in tables.all(_TEXTS, (since,)):
        change = Change(Act(moment(at_us), position, by, "", field, "", ""), text)
        if id in ids and field == "comment" and "refuse" in text.casefold():
            found[id].append(Mention(id, key, change, ""))
        for name in {one.upper() for one in KEY.findall(text)}:
            if ids_by_key.get(name, id) != id:
                found[ids_by_key[name]].append(Mention(id, key, change, name))
    return dict(found)


class _Parts:
    """Finds the parts of goals, during one read.

    A part that an agent has moved away still counts. Otherwise the agent could hide that a person
    has dropped it, or that its work is not done.
    """

    def __init__(self, tables: Tables) -> None:
        self._tables = tables
        self._since: int | None = None  # the position from which `_moved` is complete
        self._moved: dict[str, list[str]] = {}  # the ids of former parts, by their goal's id

    def of(self, goal: Item) -> Iterator[Part]:
        if self._since is None or goal.opened < self._since:
            self._find_moved(goal.opened)
        ids = [goal.id]
        for parent in ids:  # the loop appends each item's parts, and so visits them too
            below = self._tables.all(
                "SELECT id FROM item WHERE parent = ? AND parent != ''", (parent,)
            )
            ids += {*(id for (id,) in below), *self._moved.get(parent, ())}.difference(ids)
        return (self._part(by_id(self._tables, id)) for id in sorted(ids[1:]))

    def _find_moved(self, since: int) -> None:
        """Find the parts that agents have moved away from their goals after the position `since`.

        No index has these changes, so one scan serves all goals that were filed since then.
        """
        self._since, self._moved = since, defaultdict(list)
        for goal, part in self._tables.all(
            "SELECT item_key.item, item.id FROM history CROSS JOIN item_key ON item_key.key = old"
            " CROSS JOIN item ON item.id = history.item"
            " WHERE position > ? AND field = 'parent' AND turn != ''",
            (since,),
        ):
            self._moved[goal].append(part)

    def _part(self, item: Item) -> Part:
        tables, id = self._tables, item.id
        closing = (
            None if item.open else _history_where(tables, id, "field IN ('created', 'state')")[-1]
        )
        comments = []
        if closing is not None and not closing.turn:
            # A person has closed it. Their comments since the last change by a turn may say why.
            turn_changes = _history_where(
                tables, id, f"turn != '' AND position < {closing.position}"
            )
            changes = _changes(
                tables, id, turn_changes[-1].position if turn_changes else closing.position - 1
            )
            comments = [one for one in changes if one.text and one.act.by == closing.by]
        return Part(id, item.key, item.assignee, closing, tuple(comments), _undo(tables, id))


def _undo(tables: Tables, id: str) -> Act | None:
    return next(reversed(_history_where(tables, id, "field = 'undo'")), None)


def _goals(tables: Tables, item: Item, acts: Sequence[Act]) -> tuple[tuple[Membership, ...], str]:
    """Return the item's goals that still count, latest first, and the key of a purged one or ''.

    If an agent moves the item away from a goal, that goal still counts: otherwise the agent could
    escape an objection there. A person's move ends all former goals.
    """
    moves: list[Act] = []  # the last move by a person, and the agents' moves since then
    for act in acts:
        moves = [*moves, act] if act.turn else [act]
    goals, purged = [], ""
    for move, next_move in zip_longest(moves, moves[1:]):
        if move.new and (goal := find(tables, move.new)):
            since = move.at if move.turn and move.position > item.opened else None
            goals.append(Membership(goal.id, since, next_move.at if next_move else None))
        elif move.new:
            purged = move.new
    return tuple(reversed(goals)), purged


def _read_item(tables: Tables, item: Item, parts: _Parts) -> TracedItem:
    # One query serves most fields, because a list of 500 items reads as many ancestries.
    acts = _history_where(
        tables, item.id, "field IN ('created', 'state', 'assignee', 'parent', 'blocked_by')"
    )
    goals, purged_goal = _goals(tables, item, [one for one in acts if one.field == "parent"])
    filing = acts[0]
    charged_item_sql = (
        "SELECT key FROM cost JOIN item ON id = item WHERE turn = ? AND id != ? AND opened < ?"
    )
    filed_on = filing.turn and tables.one(charged_item_sql, (filing.turn, item.id, item.opened))
    closings = [one for one in acts if one.field == "state" and one.new in ("done", "dropped")]
    changes = _changes(tables, item.id, item.opened)
    since = closings[-1].position if closings and item.open else item.opened
    writes = _history_where(tables, item.id, f"{_IS_WRITE} AND position > {since}")
    first_writes = [*{one.turn: one for one in reversed(writes)}.values()]
    # The node notes a yes on a goal in a comment, whose `turn` is GOAL_YES and the yes's position.
    notes = tables.all(
        "SELECT turn FROM comment WHERE item = ? AND author = ? AND turn GLOB ?",
        (item.id, NODE, f"{GOAL_YES}[0-9]*"),
    )
    plan = min(tags_of(tables, item, plans.PLAN), default="")
    steps = plans.steps_of(tables, plan) if plan else ()
    return TracedItem(
        id=item.id,
        key=item.key,
        is_open=bool(item.open),
        assignee=item.assignee,
        filing=filing,
        filed_on=filed_on[0] if filed_on else "",
        goals=goals,
        closing=closings[-1] if closings else None,
        assignments=tuple(one for one in acts if one.field == "assignee"),
        changes=tuple(changes[-MAX_CHANGES:]),
        is_cut=len(changes) > MAX_CHANGES or len(first_writes) > MAX_WRITERS,
        writes=tuple(first_writes[:MAX_WRITERS]),
        parts=tuple(parts.of(item)),
        is_for_outsider=bool(tags_of(tables, item, FILED_FOR)),
        blockers=tuple(
            _blockers(tables, item, [one for one in acts if one.field == "blocked_by"], parts)
        ),
        yeses=frozenset(int(turn.removeprefix(GOAL_YES)) for (turn,) in notes),
        purged_goal=purged_goal,
        plan_edits=frozenset(one.position for one in steps if not one.turn),
        plan_steps=frozenset(one.position for one in steps),
        waits_for_plan=bool(plan and item.open) and plans.waits(tables, item),
    )


def _history_where(tables: Tables, id: str, where: str) -> list[Act]:
    sql = f"SELECT {_ACT} FROM history WHERE item = ? AND {where} ORDER BY position, n"
    return [Act(moment(at_us), *rest) for at_us, *rest in tables.all(sql, (id,))]


_CHANGES: Final = f"""SELECT change.*, coalesce(said.text, ''), coalesce(said.answers OR EXISTS (
        SELECT 1 FROM comment AS asked WHERE asked.item = ?1 AND asked.ask = said.author
            AND asked.answered_in = 0 AND said.number = (SELECT min(number) FROM comment
                WHERE item = ?1 AND author = said.author AND number > asked.number)), 0)
    FROM (SELECT n, {_ACT} FROM history
        WHERE item = ?1 AND (turn = '' OR field = 'hold') AND position > ?2
        ORDER BY position DESC, n DESC LIMIT {MAX_CHANGES + 1}) AS change
    LEFT JOIN comment AS said ON field = 'comment' AND said.item = ?1
        AND said.number = CAST(new AS INT)
    ORDER BY position, change.n"""
"""Selects an item's latest changes outside turns, and its holds, each with two more columns.

The first is a comment's text. The second says whether the comment is an answer: it names a
question, or it is its author's next comment after a question to them that is still open.
"""


def _changes(tables: Tables, id: str, after: int) -> list[Change]:
    """Return the latest changes outside turns. A count above MAX_CHANGES means some are cut."""
    return [
        Change(Act(moment(at_us), *rest), text, bool(is_answer))
        for _n, at_us, *rest, text, is_answer in tables.all(_CHANGES, (id, after))
    ]


def _blockers(
    tables: Tables, item: Item, links: Sequence[Act], parts: _Parts
) -> Iterator[Blocking]:
    """Yield each item that has ever blocked this one, by replaying the changes of its links."""
    # All of these are by the blocker's id.
    blockers: dict[str, Item] = {}
    linked_by_people: set[str] = set()
    unlinkings: dict[str, Act | None] = {}  # None while it is linked
    linked_at: dict[str, int] = {}  # the position of a person's last link, or else of the first
    last_links: dict[str, Act] = {}
    for act in links:
        # `old` has the keys that the act has removed, and `new` those that it has added.
        for keys, is_link in ((act.old, False), (act.new, True)):
            for blocker in filter(None, (find(tables, key) for key in keys.split(", ") if key)):
                blockers[blocker.id] = blocker
                unlinkings[blocker.id] = None if is_link else act
                if is_link and (not act.turn or blocker.id not in linked_at):
                    linked_at[blocker.id] = act.position
                if is_link or blocker.id not in last_links:
                    last_links[blocker.id] = act
                if is_link and not act.turn:
                    linked_by_people.add(blocker.id)
    for id, blocker in blockers.items():
        states = _history_where(tables, blocker.id, "field IN ('created', 'state')")
        reopenings = [one for one in states if not one.turn and one.old in ("done", "dropped")]
        assigned_by_people = _history_where(tables, blocker.id, "field = 'assignee' AND turn = ''")
        yield Blocking(
            key=blocker.key,
            is_persons=id in linked_by_people or bool(reopenings),
            raised=max([last_links[id], *reopenings], key=lambda one: one.position),
            assignees=(blocker.assignee, *(one.new for one in assigned_by_people[-1:])),
            closing=None if blocker.open else states[-1],
            unlinking=unlinkings[id],
            is_part=_is_part(tables, blocker, item, linked_at.get(id, 0)),
            parts=() if blocker.open else tuple(parts.of(blocker)),
            undo=_undo(tables, blocker.id),
        )


def _is_part(tables: Tables, item: Item, goal: Item, position: int) -> bool:
    """Whether `item` is below `goal`, and would be so without agents' moves after `position`."""

    def parent_now(one: Item) -> Item | None:
        return by_id(tables, one.parent) if one.parent else None

    def parent_without_moves(one: Item) -> Item | None:
        moves = reversed(_history_where(tables, one.id, "field = 'parent'"))
        undone = list(takewhile(lambda act: act.turn and act.position > position, moves))
        if not undone:
            return parent_now(one)
        return find(tables, undone[-1].old) if undone[-1].old else None

    return _is_below(item, goal, parent_now) and _is_below(item, goal, parent_without_moves)


def _is_below(item: Item, goal: Item, parent_of: Callable[[Item], Item | None]) -> bool:
    seen = set()  # parents from different times can form a circle
    while (parent := parent_of(item)) is not None and parent.id not in seen:
        seen.add(parent.id)
        item = parent
    return goal.id in seen


def _last_act(tables: Tables, args: Names) -> int:
    """Return the position of the last change of the items with these ids, or else of any item."""
    among = f" WHERE id IN ({placeholders(len(args.names))})" if args.names else ""
    [(position,)] = tables.all(f"SELECT max(changed) FROM item{among}", args.names)
    return int(position or 0)


def _open_items(tables: Tables, args: Names) -> list[str]:
    return [key for (key,) in tables.all("SELECT key FROM item WHERE open", ())]


def _open_writes(tables: Tables, args: Names) -> list[str]:
    """Return those of the turns that have filed or changed an item that is open."""
    sql = f"""SELECT DISTINCT turn FROM item CROSS JOIN history ON history.item = item.id
        WHERE open AND turn IN ({placeholders(len(args.names))})
        AND (field = 'created' OR {_IS_WRITE})"""
    return [turn for (turn,) in tables.all(sql, args.names)]


def _scope(tables: Tables, args: OneItem) -> tuple[str, ...]:
    return paths_of_key(tables, args.key)


def _whole_tracker(tables: Tables, args: Names) -> tuple[str, ...]:
    """Return the empty scope, which means the whole tracker."""
    return ()


ANCESTRY: Final = Question(NAME, "trail", OneItem, Ancestry, _scope, _ancestry, point=True)
LAST_ACT: Final = Question(NAME, "last_act", Names, int, _whole_tracker, _last_act)
ANCESTRIES: Final = Question(NAME, "trails", Names, Ancestry, _whole_tracker, _ancestries)
OPEN_ITEMS: Final = Question(NAME, "open_items", Names, list[str], _whole_tracker, _open_items)
OPEN_WRITES: Final = Question(NAME, "open_writes", Names, list[str], _whole_tracker, _open_writes)
ANCESTRY_QUESTIONS: Final = (ANCESTRY, ANCESTRIES, LAST_ACT, OPEN_ITEMS, OPEN_WRITES)


async def listed_by(
    logs: StateLogService, question: Question[Names, list[str]], names: Sequence[str] = ()
) -> list[str]:
    """Ask OPEN_ITEMS or OPEN_WRITES of this node's copy, which may be behind. Raises LogRefusal.

    The result is empty if the company has no tracker.
    """
    if all(domain.name != NAME for domain in logs.domains()):
        return []
    known = Freshness(level="stale", min_position=logs.floors.of(STREAM))
    return (
        await logs.read(question, Names(names=(*names,)), surface="rest", freshness=known)
    ).value

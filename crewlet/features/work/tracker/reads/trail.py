"""Reads an item's *trail*: what people did to it and to the goals above it, and its blockers.

The node reads this before a merge, to find a person's objection, or a blocker that an agent has
closed or removed. The queries here only collect those facts; `landing.checks.lineage` judges them.

Each change of an item is an `Act`, with its *position* in the tracker's log. An act with a `turn`
was made in an agent's turn. People's acts have none.
"""

# ruff: noqa: S608 - statements are built from constants; all values are bound

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from datetime import datetime
from itertools import takewhile, zip_longest
from typing import Final

from msgspec import Struct

from crewlet.features.work.tracker.arguments import Arguments
from crewlet.features.work.tracker.items import Item, by_id, by_key, find, marks, paths_of_key
from crewlet.features.work.tracker.queries import OneItem
from crewlet.features.work.tracker.reads.surroundings import GOAL_YES
from crewlet.features.work.tracker.schema import NAME, STREAM
from crewlet.features.work.tracker.standing import Act
from crewlet.sources.native import NODE
from crewlet.storage.statelog.answers import Freshness
from crewlet.storage.statelog.broker_time import moment
from crewlet.storage.statelog.domain import Question, Tables
from crewlet.storage.statelog.service import StateLogService

MAX_CHANGES: Final = 2000
"""The most changes outside turns that are read of one item."""

TEXT_CHARS: Final = 4000

_ACT: Final = (
    f"at_us, position, author, turn, field, substr(old, 1, {TEXT_CHARS}),"
    f" substr(new, 1, {TEXT_CHARS}) AS new"
)


class Change(Struct, frozen=True):
    """An act outside any turn. For a comment, `is_answer` says that `text` answers a question."""

    act: Act
    text: str = ""
    is_answer: bool = False


class Blocking(Struct, frozen=True, kw_only=True):
    """An item that blocks the traced item, or once did.

    - `is_persons`: a person, and not only an agent, has linked it as a blocker or reopened it.
    - `assignees` are its present assignee, and the last one that a person has set.
    - `closing` is the act that closed it, or None if it is open.
    - `unlinking` is the act that removed the link, or None if it is still linked.
    - `is_part`: it is a part of the item that it blocks, and was not made one by an agent's move
      after it was linked.
    """

    key: str
    is_persons: bool
    assignees: tuple[str, ...]
    closing: Act | None
    unlinking: Act | None
    is_part: bool


class Membership(Struct, frozen=True):
    """The time during which an item was a part of the goal with the id `goal`.

    `since` is when an agent moved it there, or None if it was filed there or a person moved it.
    `until` is when an agent moved it away, or None if it is still a part.
    """

    goal: str
    since: datetime | None
    until: datetime | None


class Traced(Struct, frozen=True, kw_only=True):
    """What the trail has of one item.

    - `filing` is the act that created it.
    - `filed_on`: if a turn created it, the key of the item that this turn was working on, which is
      the one that the turn's cost was charged to. Otherwise ''.
    - `goals` are its goal and the former goals that still count.
    - `closing` is the last act that closed it, even if it is open again. None if it never closed.
    - `assignments` are all changes of its assignee.
    - `changes` are its latest MAX_CHANGES changes outside turns, the oldest first. With `is_cut`,
      there are earlier ones too.
    - `yeses` are the positions of the comments that the node has taken as a yes to its parts.
    - `purged_goal` is the key of its goal if that goal was purged, and otherwise ''.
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
    blockers: tuple[Blocking, ...]
    yeses: frozenset[int]
    purged_goal: str


class Trail(Struct, frozen=True):
    """The item, followed by all goals above it."""

    items: tuple[Traced, ...]


def _trail(tables: Tables, args: OneItem) -> Trail:
    unread = [by_key(tables, args.key)]
    found: dict[str, Traced] = {}
    while unread:
        item = unread.pop(0)
        if item.id not in found:
            found[item.id] = traced = _traced(tables, item)
            unread += (by_id(tables, one.goal) for one in traced.goals)
    return Trail(tuple(found.values()))


def _goals(tables: Tables, item: Item) -> tuple[tuple[Membership, ...], str]:
    """Return the item's goals that still count, latest first, and the key of a purged one or ''.

    If an agent moves the item away from a goal, that goal still counts: otherwise the agent could
    escape an objection there. A person's move ends all former goals.
    """
    moves: list[Act] = []
    for act in _acts(tables, item, "field = 'parent'"):
        moves = [*moves, act] if act.turn else [act]
    goals, purged = [], ""
    for move, next_move in zip_longest(moves, moves[1:]):
        if move.new and (goal := find(tables, move.new)):
            since = move.at if move.turn and move.position > item.opened else None
            goals.append(Membership(goal.id, since, next_move.at if next_move else None))
        elif move.new:
            purged = move.new
    return tuple(reversed(goals)), purged


def _traced(tables: Tables, item: Item) -> Traced:
    goals, purged_goal = _goals(tables, item)
    [filing] = _acts(tables, item, "field = 'created'")
    paid_by = (
        "SELECT key FROM cost JOIN item ON id = item WHERE turn = ? AND id != ? AND opened < ?"
    )
    filed_on = filing.turn and tables.one(paid_by, (filing.turn, item.id, item.opened))
    closings = _acts(tables, item, "field = 'state' AND new IN ('done', 'dropped')")
    changes = _changes(tables, item)
    # The node notes a yes on a goal in a comment, whose `turn` is GOAL_YES and the yes's position.
    notes = tables.all(
        "SELECT turn FROM comment WHERE item = ? AND author = ? AND turn GLOB ?",
        (item.id, NODE, f"{GOAL_YES}[0-9]*"),
    )
    return Traced(
        id=item.id,
        key=item.key,
        is_open=bool(item.open),
        assignee=item.assignee,
        filing=filing,
        filed_on=filed_on[0] if filed_on else "",
        goals=goals,
        closing=closings[-1] if closings else None,
        assignments=tuple(_acts(tables, item, "field = 'assignee'")),
        changes=tuple(changes[-MAX_CHANGES:]),
        is_cut=len(changes) > MAX_CHANGES,
        blockers=tuple(_blockers(tables, item)),
        yeses=frozenset(int(turn.removeprefix(GOAL_YES)) for (turn,) in notes),
        purged_goal=purged_goal,
    )


def _acts(tables: Tables, item: Item, where: str) -> list[Act]:
    sql = f"SELECT {_ACT} FROM history WHERE item = ? AND {where} ORDER BY position, n"
    return [Act(moment(at_us), *rest) for at_us, *rest in tables.all(sql, (item.id,))]


def _changes(tables: Tables, item: Item) -> list[Change]:
    """Return the latest changes outside turns. A count above MAX_CHANGES means some are cut."""
    rows = tables.all(
        f"""SELECT change.*, coalesce(substr(text, 1, {TEXT_CHARS}), ''), coalesce(answers, 0)
        FROM (SELECT n, {_ACT} FROM history WHERE item = ?1 AND turn = '' AND position > ?2
            ORDER BY position DESC, n DESC LIMIT {MAX_CHANGES + 1}) AS change
        LEFT JOIN comment ON field = 'comment' AND item = ?1
            AND number = CAST(new AS INT)
        ORDER BY position, change.n""",
        (item.id, item.opened),
    )
    return [
        Change(Act(moment(at_us), *rest), text, bool(answers))
        for _n, at_us, *rest, text, answers in rows
    ]


def _blockers(tables: Tables, item: Item) -> Iterator[Blocking]:
    """Yield each item that has ever blocked this one, by replaying the changes of its links."""
    blockers: dict[str, Item] = {}
    by_people: set[str] = set()
    unlinkings: dict[str, Act | None] = {}
    linked_at: dict[str, int] = {}
    for act in _acts(tables, item, "field = 'blocked_by'"):
        for keys, is_link in ((act.old, False), (act.new, True)):
            for blocker in filter(None, (find(tables, key) for key in keys.split(", ") if key)):
                blockers[blocker.id] = blocker
                unlinkings[blocker.id] = None if is_link else act
                if is_link and (not act.turn or blocker.id not in linked_at):
                    linked_at[blocker.id] = act.position
                if is_link and not act.turn:
                    by_people.add(blocker.id)
    for id, blocker in blockers.items():
        states = _acts(tables, blocker, "field IN ('created', 'state')")
        was_reopened = any(not one.turn and one.old in ("done", "dropped") for one in states)
        assigned_by_people = _acts(tables, blocker, "field = 'assignee' AND turn = ''")
        yield Blocking(
            key=blocker.key,
            is_persons=id in by_people or was_reopened,
            assignees=(blocker.assignee, *(one.new for one in assigned_by_people[-1:])),
            closing=None if blocker.open else states[-1],
            unlinking=unlinkings[id],
            is_part=_is_part(tables, blocker, item, linked_at.get(id, 0)),
        )


def _is_part(tables: Tables, item: Item, goal: Item, position: int) -> bool:
    """Whether `item` is below `goal`, and would be so without agents' moves after `position`."""

    def parent_now(one: Item) -> Item | None:
        return by_id(tables, one.parent) if one.parent else None

    def parent_without_moves(one: Item) -> Item | None:
        moves = reversed(_acts(tables, one, "field = 'parent'"))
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


class Names(Arguments, kw_only=True):
    """The ids of items for LAST_ACT, or of turns for OPEN_FILINGS."""

    names: tuple[str, ...] = ()


def _last_act(tables: Tables, args: Names) -> int:
    """Return the position of the last change of the items with these ids, or else of any item."""
    among = f" WHERE id IN ({marks(len(args.names))})" if args.names else ""
    [(position,)] = tables.all(f"SELECT max(changed) FROM item{among}", args.names)
    return int(position or 0)


def _open_filings(tables: Tables, args: Names) -> dict[str, str]:
    """Map each open item's key to the turn that created it. Any `names` select only those turns."""
    among = f" AND turn IN ({marks(len(args.names))})" if args.names else ""
    sql = "SELECT item.key, turn FROM item JOIN history ON position = opened AND n = 0 WHERE open"
    return dict(tables.all(sql + among, args.names))


def _scope(tables: Tables, args: OneItem) -> tuple[str, ...]:
    return paths_of_key(tables, args.key)


def _all(tables: Tables, args: Names) -> tuple[str, ...]:
    """Return the empty scope, which means the whole tracker."""
    return ()


TRAIL: Final = Question(NAME, "trail", OneItem, Trail, _scope, _trail, point=True)
LAST_ACT: Final = Question(NAME, "last_act", Names, int, _all, _last_act)
OPEN_FILINGS: Final = Question(NAME, "open_filings", Names, dict[str, str], _all, _open_filings)
TRAIL_QUESTIONS: Final = (TRAIL, LAST_ACT, OPEN_FILINGS)


async def open_filings(logs: StateLogService, turns: Sequence[str] = ()) -> dict[str, str]:
    """Map each open item's key to the id of the turn that created it, or ''. Raises LogRefusal.

    With `turns`, only the items of those turns are returned. The read uses this node's copy, which
    may be behind. The result is empty if the company has no tracker.
    """
    if all(domain.name != NAME for domain in logs.domains()):
        return {}
    known = Freshness(level="stale", min_position=logs.floors.of(STREAM))
    asked = Names(names=tuple(turns))
    return (await logs.read(OPEN_FILINGS, asked, surface="rest", freshness=known)).value

"""Reads how other items bear on one item: its blockers, and what people have added to its goals.

A comment on a parent item, or on one above that, does not wake the seat that works on a part. So
each turn on the part is told of it (agents/briefing.py), and `merge: auto` asks a person before it
merges (landing/checks/lineage/).
"""

# ruff: noqa: S608 - statements are built from constants; all values are bound

from collections.abc import Iterator
from datetime import datetime
from typing import Final

from msgspec import Struct

from crewlet.features.work.tracker.eligibility import Act
from crewlet.features.work.tracker.items import Item, by_id, by_key, find, paths_of_key
from crewlet.features.work.tracker.links import blockers_of
from crewlet.features.work.tracker.queries import OneItem
from crewlet.features.work.tracker.schema import NAME
from crewlet.sources.native import NODE
from crewlet.storage.statelog.broker_time import moment
from crewlet.storage.statelog.domain import Question, Tables

MAX_COMMENTS: Final = 100
"""How many of each goal's latest comments are read."""

MAX_DROPPED_PARTS: Final = 20

MAX_CHARS: Final = 4000
QUESTION_CHARS: Final = 500

GOAL_STEP: Final = "goal-step"
GOAL_YES: Final = "goal-yes-"
"""Marks in the `turn` field of the node's comments on a goal.

GOAL_YES is followed by the position of the yes that the comment is about.
"""


class Addition(Struct, frozen=True, kw_only=True):
    """A comment on a goal, or an edit of its title or description, that was made outside any turn.

    If the comment answers a question (`is_answer`), `before` is that question. Otherwise it is the
    previous comment. `is_yes` says that the node has taken it as an approver's yes to the goal's
    parts.
    """

    goal: str
    assignee: str
    act: Act
    text: str
    before: str = ""
    is_answer: bool = False
    is_yes: bool = False


class Blocker(Struct, frozen=True):
    key: str
    title: str


class Drop(Struct, frozen=True, kw_only=True):
    """A dropped blocker or part. `turn` is empty if a person did it, and `reason` may be empty."""

    key: str
    title: str
    by: str
    turn: str
    at: datetime
    reason: str


class Surroundings(Struct, frozen=True, kw_only=True):
    """The blockers, goals and parts of one item.

    - `drops`: the dropped blockers of the item and of its goals.
    - `dropped_parts`: its latest parts that a person has dropped.
    - `additions`: what people have added to its goals since it was filed, oldest first.
    - `part_seats`: the assignees of its open parts, at any depth.
    """

    is_part: bool = False
    has_open_parts: bool = False
    waits_for: tuple[Blocker, ...] = ()
    drops: tuple[Drop, ...] = ()
    dropped_parts: tuple[Drop, ...] = ()
    additions: tuple[Addition, ...] = ()
    part_seats: tuple[str, ...] = ()


_PART_SEATS: Final = """WITH RECURSIVE part(id, assignee, open) AS (
        SELECT id, assignee, open FROM item WHERE parent = ? AND parent != ''
        UNION SELECT item.id, item.assignee, item.open FROM part
            JOIN item ON item.parent = part.id AND item.parent != ''
    ) SELECT DISTINCT assignee FROM part WHERE open AND assignee != '' ORDER BY assignee"""


def _surroundings(tables: Tables, args: OneItem) -> Surroundings:
    """Read the item's own blockers and parts, and walk up through its goals for the rest."""
    item = by_key(tables, args.key)
    blockers = blockers_of(tables, item)
    dropped = [one for one in blockers if one.state == "dropped"]
    dropped += [one for one in _unlinked_after_drop(tables, item) if one not in blockers]
    additions: list[Addition] = []
    goal = item
    while goal.parent:
        goal = by_id(tables, goal.parent)
        dropped += [one for one in blockers_of(tables, goal) if one.state == "dropped"]
        dropped += _unlinked_after_drop(tables, goal)
        additions += [*_edits(tables, goal, item.opened), *_comments(tables, goal, item.opened)]
    parts = tables.one("SELECT 1 FROM item WHERE parent = ? AND parent != '' AND open", (item.id,))
    return Surroundings(
        is_part=bool(item.parent),
        has_open_parts=parts is not None,
        waits_for=tuple(Blocker(one.key, one.title) for one in blockers if one.open and item.open),
        drops=tuple(_drop_of(tables, one) for one in {one.id: one for one in dropped}.values()),
        dropped_parts=_dropped_parts(tables, item),
        additions=tuple(sorted(additions, key=lambda one: one.act.position)),
        part_seats=tuple(seat for (seat,) in tables.all(_PART_SEATS, (item.id,))),
    )


# -- blockers --------------------------------------------------------------------------

_LAST_STATE: Final = """SELECT position, author, turn, at_us FROM history
    WHERE item = ? AND field IN ('state', 'created') ORDER BY position DESC LIMIT 1"""


def _unlinked_after_drop(tables: Tables, item: Item) -> Iterator[Item]:
    """Yield the blockers that were dropped, and that a turn then removed from the item.

    They still count as dropped blockers. Removing the link does not make up for work that was not
    done.
    """
    rows = tables.all(
        "SELECT position, turn, old FROM history WHERE item = ? AND field = 'blocked_by'"
        " AND old != '' ORDER BY position",
        (item.id,),
    )
    latest = {key: (position, turn) for position, turn, keys in rows for key in keys.split(", ")}
    for key, (position, turn) in latest.items():
        if turn and (blocker := find(tables, key)) and blocker.state == "dropped":
            [(dropped_at, *_)] = tables.all(_LAST_STATE, (blocker.id,))
            if dropped_at < position:
                yield blocker


def _dropped_parts(tables: Tables, item: Item) -> tuple[Drop, ...]:
    sql = "SELECT id FROM item WHERE parent = ? AND parent != '' AND state = 'dropped'"
    ids = tables.all(f"{sql} ORDER BY changed", (item.id,))
    drops = (_drop_of(tables, by_id(tables, id)) for (id,) in ids)
    return tuple(one for one in drops if not one.turn)[-MAX_DROPPED_PARTS:]


def _drop_of(tables: Tables, blocker: Item) -> Drop:
    """Describe the drop of a blocker or a part.

    Its reason is the comment that came with the drop, or else the last one of the same author and
    turn.
    """
    [(position, by, turn, at_us)] = tables.all(_LAST_STATE, (blocker.id,))
    reason = tables.one(
        "SELECT text FROM history JOIN comment ON comment.item = ?1 AND number = CAST(new AS INT)"
        " WHERE history.item = ?1 AND field = 'comment' AND history.author = ?2"
        " AND history.turn = ?3 ORDER BY position = ?4 DESC, position DESC LIMIT 1",
        (blocker.id, by, turn, position),
    )
    return Drop(
        key=blocker.key,
        title=blocker.title,
        by=by,
        turn=turn,
        at=moment(at_us),
        reason=reason[0][:MAX_CHARS] if reason else "",
    )


# -- goals -----------------------------------------------------------------------------


def _comments(tables: Tables, goal: Item, after: int) -> Iterator[Addition]:
    """Yield the goal's comments that were written outside a turn, after the position `after`."""
    rows = tables.all(
        f"""SELECT said.at_us, position, said.author, substr(said.text, 1, {MAX_CHARS}),
            said.choice, said.answers, coalesce(substr(earlier.text, -{QUESTION_CHARS}), '')
        FROM history JOIN comment AS said ON said.item = ?1 AND said.number = CAST(new AS INT)
        LEFT JOIN comment AS earlier ON earlier.item = ?1
            AND earlier.number = coalesce(nullif(said.answers, 0), said.number - 1)
        WHERE history.item = ?1 AND field = 'comment' AND history.turn = '' AND position > ?2
        ORDER BY position DESC LIMIT {MAX_COMMENTS}""",
        (goal.id, after),
    )
    tags = tables.all("SELECT turn FROM comment WHERE item = ? AND author = ?", (goal.id, NODE))
    for at_us, position, by, text, choice, answers, before in rows:
        yield Addition(
            goal=goal.key,
            assignee=goal.assignee,
            act=Act(moment(at_us), position, by, "", "comment", "", ""),
            text=f"Choice: {choice}\n{text}" if choice else text,
            before=before,
            is_answer=bool(answers),
            is_yes=(f"{GOAL_YES}{position}",) in tags,
        )


def _edits(tables: Tables, goal: Item, after: int) -> Iterator[Addition]:
    """Yield the edits of the goal's title and body outside turns, after the position `after`.

    Several edits of one field are shown as one, from the first old text to the last new one.
    """
    where = "FROM history WHERE item = ? AND field = ? AND turn = '' AND position > ?"
    for field in ("title", "body"):
        values = (goal.id, field, after)
        sql = f"SELECT at_us, position, author, new {where} ORDER BY position DESC LIMIT 1"
        if (last := tables.one(sql, values)) is None:
            continue
        at_us, position, by, new = last
        [(old,)] = tables.all(f"SELECT old {where} ORDER BY position LIMIT 1", values)
        act = Act(moment(at_us), position, by, "", field, "", "")
        yield Addition(goal=goal.key, assignee=goal.assignee, act=act, text=_as_edited(old, new))


def _as_edited(old: str, new: str) -> str:
    """Describe an edit by the new text or, if that is long, by the changed lines.

    A long text would be cut, and the change might be in the part that is lost.
    """
    if len(new) <= MAX_CHARS // 2:
        return f"It now reads:\n{new}"
    before, after = dict.fromkeys(old.splitlines()), dict.fromkeys(new.splitlines())
    added = [f"+ {line}" for line in after if line not in before]
    removed = [f"- {line}" for line in before if line not in after]
    return "\n".join(["Lines that were added (+) or removed (-):", *added, *removed])[:MAX_CHARS]


def _scope(tables: Tables, args: OneItem) -> tuple[str, ...]:
    return paths_of_key(tables, args.key)


SURROUNDINGS: Final = Question(
    NAME, "surroundings", OneItem, Surroundings, _scope, _surroundings, point=True
)

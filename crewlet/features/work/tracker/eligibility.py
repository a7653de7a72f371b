"""Reads the facts that decide whether a seat may work on an item now.

Those are the item's state, its assignee, and who last changed them. This module also refuses a
model's write that would undo a person's decision.
"""

# ruff: noqa: S608 - statements are built from constants; all values are bound

from collections.abc import Callable
from datetime import datetime
from typing import Final

from msgspec import Struct

from crewlet.features.work.tracker import plans
from crewlet.features.work.tracker.items import Item, by_id, by_key, paths_of_key, tags_of
from crewlet.features.work.tracker.links import is_blocked
from crewlet.features.work.tracker.queries import OneItem
from crewlet.features.work.tracker.schema import NAME
from crewlet.sources.native import NODE
from crewlet.storage.statelog.broker_time import moment
from crewlet.storage.statelog.domain import Question, Rejected, Tables

STOPPED: Final = "stopped"
"""The name under which the item's history records a stopped turn, as `HANDLE TURN_ID`.

A stop is stored as a kind of tag, because nodes of every release apply tags in the same way.
"""

FILED_FOR: Final = "filed for"
"""The kind of tag that marks an item whose text goes back to an outsider."""

MAX_ACTS: Final = 200

_SQL_DECISIONS: Final = f"field IN ('state', 'assignee', '{STOPPED}')"
"""The SQL condition for history rows that decide who works on an item, and whether at all."""
_SQL_OUTSIDE_TURNS: Final = "turn = '' AND field NOT IN ('followers', 'budget')"
"""The SQL condition for changes that no turn made, except of followers and budgets."""


class OfSeat(OneItem, kw_only=True):
    seat: str


class Act(Struct, frozen=True):
    """One changed field in the item's history. `turn` is empty if it was changed outside a turn.

    `position` is that of its record in the tracker's log, as one integer. `old` and `new` are cut
    to 500 characters.
    """

    at: datetime
    position: int
    by: str
    turn: str
    field: str
    old: str
    new: str

    def is_by_person(self, is_agent: Callable[[str], bool]) -> bool:
        """Whether a person did this. `is_agent(name)` says whether a name is an agent's handle."""
        # Outside a turn, the node writes only comments: its own, and an agent's notices under that
        # agent's name. Any other such act under an agent's name is from an operator with that
        # login.
        is_notice = self.field == "comment" and (self.by == NODE or is_agent(self.by))
        return not self.turn and not is_notice


class DroppedGoal(Struct, frozen=True):
    """The nearest item above this one that was dropped, which happened at `position`.

    If the node has since asked a question on the part, `answer` is a person's latest answer to it.
    """

    key: str
    position: int
    answer: str


class Eligibility(Struct, frozen=True, kw_only=True):
    """The facts about the item `key` that decide whether `seat` may work on it.

    - `changed` is the log position of the item's latest change.
    - `is_asked` is true if a question to the seat is open on the item.
    - `has_parent` is true if the item's parent is open and is assigned to the seat.
    - `worked_at` is when the seat's last turn on the item ended with an answer or a question.
    - `acts` has the latest changes of state and assignee, and the latest changes outside turns. The
      oldest is first.
    - `is_for_outsider` is true if the item's text goes back to an outsider.
    - `plan_wait` is the act since which the item waits for a plan's yes, if it does.
    """

    key: str
    seat: str
    state: str
    assignee: str = ""
    changed: int = 0
    is_blocked: bool = False
    is_asked: bool = False
    has_parent: bool = False
    worked_at: datetime = moment(0)
    acts: tuple[Act, ...] = ()
    dropped_goal: DroppedGoal | None = None
    is_for_outsider: bool = False
    plan_wait: Act | None = None


def _eligibility(tables: Tables, args: OfSeat) -> Eligibility:
    item = by_key(tables, args.key)
    parent = by_id(tables, item.parent) if item.parent else None
    item_and_seat = (item.id, args.seat)
    open_question = tables.one(
        "SELECT 1 FROM comment WHERE item = ? AND ask = ? AND answered_in = 0", item_and_seat
    )
    [(worked_us,)] = tables.all(
        "SELECT max(at_us) FROM cost WHERE item = ? AND seat = ? AND outcome IN ('ack', 'suspend')",
        item_and_seat,
    )
    # Read two lists, each with its own limit, so that many comments cannot push a decision out.
    acts = dict.fromkeys(
        [*_acts(tables, item, _SQL_DECISIONS), *_acts(tables, item, _SQL_OUTSIDE_TURNS)]
    )
    return Eligibility(
        key=item.key,
        seat=args.seat,
        state=item.state,
        assignee=item.assignee,
        changed=item.changed,
        is_blocked=is_blocked(tables, item),
        is_asked=open_question is not None,
        has_parent=parent is not None and bool(parent.open) and parent.assignee == args.seat,
        worked_at=moment(worked_us or 0),
        acts=tuple(sorted(acts, key=lambda act: act.position)),
        dropped_goal=_dropped_goal(tables, item, parent),
        is_for_outsider=bool(tags_of(tables, item, FILED_FOR)),
        plan_wait=_plan_wait(tables, item) if plans.waits(tables, item) else None,
    )


def _plan_wait(tables: Tables, item: Item) -> Act:
    """Return the step of the item's plan since which the item waits for its approval."""
    steps = _acts(tables, item, f"field = '{plans.PLAN}'")
    released = max((one.position for one in steps if one.new in plans.RELEASES), default=0)
    waits = (one for one in steps if one.new in (plans.ASKED, plans.CHANGED))
    return next((one for one in waits if one.position > released), steps[0])


def _dropped_goal(tables: Tables, part: Item, goal: Item | None) -> DroppedGoal | None:
    """Return the nearest dropped item above `part`, whose parent is `goal`, or None."""
    while goal is not None and goal.state != "dropped":
        goal = by_id(tables, goal.parent) if goal.parent else None
    if goal is None:
        return None
    [(position, at_us)] = tables.all(
        "SELECT max(position), at_us FROM history WHERE item = ? AND field = 'state'", (goal.id,)
    )
    answer = tables.one(
        "SELECT substr(answer.text, 1, 500) FROM comment AS question JOIN comment AS answer"
        " ON answer.item = question.item AND answer.number = question.answered_in"
        " WHERE question.item = ?1 AND question.author = ?2 AND question.at_us >= ?3"
        " AND answer.turn = '' AND answer.author != ?2 ORDER BY answer.number DESC LIMIT 1",
        (part.id, NODE, at_us),
    )
    return DroppedGoal(goal.key, position, answer[0] if answer else "")


def _acts(tables: Tables, item: Item, where: str) -> list[Act]:
    """Return the latest MAX_ACTS history rows that match the SQL `where`, oldest first."""
    rows = tables.all(
        "SELECT at_us, position, author, turn, field, substr(old, 1, 500), substr(new, 1, 500)"
        f" FROM history WHERE item = ? AND {where} ORDER BY position DESC, n DESC LIMIT {MAX_ACTS}",
        (item.id,),
    )
    return [Act(moment(at_us), *rest) for at_us, *rest in reversed(rows)]


def last_acts(tables: Tables, item: Item) -> tuple[Act, ...]:
    """Return each author's last comment and last change outside a turn, without their texts."""
    rows = tables.all(
        "SELECT max(at_us), position, author, turn, field, '', '' FROM history"
        f" WHERE item = ? AND {_SQL_OUTSIDE_TURNS} GROUP BY author, field = 'comment'",
        (item.id,),
    )
    return tuple(Act(moment(at_us), *rest) for at_us, *rest in rows)


def since_questions(tables: Tables, item: Item) -> tuple[Act, ...]:
    """Return the acts that asked the open questions, and later changes of state and assignee."""
    numbers = "SELECT '' || number FROM comment WHERE item = ?1 AND ask != '' AND answered_in = 0"
    if not (asked := _acts(tables, item, f"field = 'comment' AND new IN ({numbers})")):
        return ()
    return (*asked, *_acts(tables, item, f"{_SQL_DECISIONS} AND position > {asked[0].position}"))


def check_not_overruled(tables: Tables, item: Item, seat: str) -> None:
    """Raise Rejected if a new state or assignee from `seat` would undo a person's decision."""
    latest = {act.field: act for act in _acts(tables, item, _SQL_DECISIONS)}
    closing = latest.get("state")
    if closing and not closing.turn and not item.open:
        why = f"{closing.by} has closed {item.key} as {item.state}; only a person can change that"
        raise Rejected("people_only", why)
    reassignment = latest.get("assignee")
    # Any colleague may judge work that is in review.
    if (
        reassignment
        and not reassignment.turn
        and reassignment.old == seat
        and item.state != "review"
    ):
        why = f"{reassignment.by} has taken {item.key} from you; leave its state and its assignee"
        raise Rejected("people_only", why)


def _strangers_copy(tables: Tables, args: OneItem) -> str:
    """Return the key of the nearest item into which a person copied an outsider's text, or ''.

    That may be this item or one above it, because a turn on a part reads its goals too. An item
    counts as filed by a person if it was created outside any turn.
    """
    by_person = "SELECT 1 FROM history WHERE item = ? AND field = 'created' AND turn = ''"
    item: Item | None = by_key(tables, args.key)
    while item is not None:
        if tags_of(tables, item, FILED_FOR) and tables.one(by_person, (item.id,)):
            return item.key
        item = by_id(tables, item.parent) if item.parent else None
    return ""


def _scope(tables: Tables, args: OneItem) -> tuple[str, ...]:
    return paths_of_key(tables, args.key)


ELIGIBILITY: Final = Question(
    NAME, "standing", OfSeat, Eligibility, _scope, _eligibility, point=True
)
STRANGERS_COPY: Final = Question(
    NAME, "strangers_copy", OneItem, str, _scope, _strangers_copy, point=True
)

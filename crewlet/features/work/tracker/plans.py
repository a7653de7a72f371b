"""How the tracker stores a plan: which items belong to it, and which of them wait for approval.

A person asks for a plan on an item, the goal, with `--plan`. The agent then files the parts of the
work as further items, and proposes them. Work on the goal and its parts waits until a person
accepts. A part that an agent adds or rewrites after that waits for a new approval.

The plan's id is the id of its goal. Each item of the plan has that id in a tag of the kind PLAN,
and also in one of the kind WAITS while it waits. Each step, such as PROPOSED, is a row in the
history of the items that it concerns. The plan's state is not stored, but derived from those rows.
"""

# ruff: noqa: S608 - statements are built from constants; all values are bound

from typing import Final, Literal

from msgspec import Struct

from crewlet.features.work.tracker.items import Item, by_id, item_with, placeholders, tags_of
from crewlet.storage.statelog.domain import Tables

PLAN: Final = "plan"
"""The field of a step's row in the history, and the kind of tag for an item of a plan."""
WAITS: Final = "plan waits"
TEXT: Final = "plan text"
"""The kind of the goal's tag that has the agent's proposal."""

# The names of the steps.
ASKED: Final = "asked for"
CHANGED: Final = "changed"
"""The item was added to the plan, or an agent has changed it. It waits."""
EDITED: Final = "edited"
"""A person has changed an item that waits."""
PROPOSED: Final = "proposed"
ACCEPTED: Final = "accepted"
SENT_BACK: Final = "sent back"
"""A person has said no with a reason, so the agent writes the plan again."""
REFUSED: Final = "refused"
"""A person has said no without a reason."""
CLEARED: Final = "cleared"
"""A person no longer requires a plan."""

NOES: Final = (SENT_BACK, REFUSED)
ANSWERS: Final = (ACCEPTED, *NOES)
RELEASES: Final = (ACCEPTED, CLEARED)
"""The steps that let the waiting items begin."""

MAX_WAITING: Final = 50
"""The most parts that wait for one approval, so that one request can show them all."""

type PlanState = Literal["drafting", "proposed", "refused", "dropped", "accepted"]


class PlanStatus(Struct, frozen=True):
    """The plan of the item `of`. With `waits`, this item does not begin before its yes.

    `state` is `drafting` while an agent is to write it, `proposed` while a person is to answer, and
    `dropped` if `of` was dropped or purged.
    """

    of: str
    state: PlanState
    waits: bool


class Step(Struct, frozen=True):
    position: int
    by: str
    turn: str
    name: str


def plan_of(tables: Tables, item: Item) -> str:
    """Return the id of the plan that has the item or the nearest item above it, or ''."""
    while not (own := tags_of(tables, item, PLAN)) and item.parent:
        item = by_id(tables, item.parent)
    return min(own, default="")


def waits(tables: Tables, item: Item) -> bool:
    return bool(tags_of(tables, item, WAITS))


def items_of(tables: Tables, plan: str, kind: str = PLAN) -> list[Item]:
    """Return the plan's items, or with WAITS those that are not approved. The oldest is first."""
    sql = "SELECT item.* FROM tag JOIN item ON id = tag.item WHERE kind = ? AND value = ?"
    return [Item(*row) for row in tables.all(f"{sql} ORDER BY opened", (kind, plan))]


def waiting_in(tables: Tables, plan: str) -> list[Item]:
    return [one for one in items_of(tables, plan, WAITS) if one.open]


def steps_of(tables: Tables, plan: str, after: int = 0) -> list[Step]:
    """Return the steps on all items of the plan after a position, the oldest first."""
    rows = tables.all(
        "SELECT DISTINCT position, author, turn, new FROM tag CROSS JOIN history USING (item)"
        " WHERE kind = ?1 AND value = ?2 AND field = ?1 AND position > ?3 ORDER BY position",
        (PLAN, plan, after),
    )
    return [Step(*row) for row in rows]


def last_stage(tables: Tables, goal: Item) -> Step:
    """Return the last step that says who acts next: the agent, or a person.

    If the goal still waits and was reassigned after that step, the new assignee must write its own
    plan. The reassignment is then returned as a step ASKED.
    """
    names = (ASKED, PROPOSED, *ANSWERS)
    is_stage = f"field = '{PLAN}' AND new IN ({placeholders(len(names))})"
    [(position, by, turn, field, name)] = tables.all(
        "SELECT position, author, turn, field, new FROM history WHERE item = ?"
        f" AND ({is_stage} OR field = 'assignee' AND ?) ORDER BY position DESC, n DESC LIMIT 1",
        (goal.id, *names, int(waits(tables, goal))),
    )
    return Step(position, by, turn, name if field == PLAN else ASKED)


def state_of(tables: Tables, goal: Item | None) -> PlanState:
    """Derive the state of the goal's plan. `goal` is None if it was purged."""
    if goal is None or goal.state == "dropped":
        return "dropped"
    if not waiting_in(tables, goal.id):
        return "accepted"
    stage = last_stage(tables, goal)
    # Some items wait. If the last step is ACCEPTED, they were added or rewritten after it. The goal
    # itself no longer waits then, and may never get another turn in which the agent could propose
    # them. So once the goal has begun, each change counts as proposed at once.
    has_begun = not (goal.open and waits(tables, goal))
    if stage.name in (PROPOSED, ACCEPTED) or (
        has_begun and steps_of(tables, goal.id, stage.position)
    ):
        return "proposed"
    return "refused" if stage.name == REFUSED else "drafting"


def status_of(tables: Tables, item: Item) -> PlanStatus | None:
    """Return the status of the item's plan, or None if it belongs to none.

    A part that does not wait shows `accepted`, even while other parts wait.
    """
    for plan in tags_of(tables, item, PLAN):  # there is at most one
        goal = item_with(tables, plan)
        is_waiting = bool(item.open) and waits(tables, item)
        state = state_of(tables, goal) if is_waiting or plan == item.id else "accepted"
        return PlanStatus(goal.key if goal else "", state, is_waiting)
    return None

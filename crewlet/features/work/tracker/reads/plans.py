"""Reads the plans that wait for a yes, and the plan that a turn on an item works for."""

from typing import Final

from msgspec import Struct

from crewlet.features.work.tracker import plans
from crewlet.features.work.tracker.arguments import Arguments
from crewlet.features.work.tracker.budgets import covering
from crewlet.features.work.tracker.items import (
    Item,
    body_of,
    by_id,
    by_key,
    item_with,
    paths_of_key,
    tags_of,
)
from crewlet.features.work.tracker.links import blockers_of
from crewlet.features.work.tracker.queries import OneItem
from crewlet.features.work.tracker.schema import NAME
from crewlet.storage.statelog.domain import Question, Tables
from crewlet.turns.runs.proposal import MAX_BODY_CHARS, Planned


class Membership(Struct, frozen=True):
    """The `plan` of an item, with the key of its `goal`. Both are empty if it has none."""

    plan: str = ""
    goal: str = ""
    waits: bool = False


class WaitingPlan(Struct, frozen=True, kw_only=True):
    """A plan with items that wait for a yes.

    - `items` are those items. They include the goal until it has begun.
    - `stage` is the latest step that says whether an agent or a person must act next, and `steps`
      has that and all later ones.
    - `text` is what an agent has proposed, in a turn of the seat `stage.by`.
    """

    id: str
    key: str
    title: str
    assignee: str
    state: plans.PlanState
    items: tuple[Planned, ...]
    stage: plans.Step
    steps: list[plans.Step]
    text: str

    @property
    def position(self) -> int:
        """The position of its last change."""
        return max(one.position for one in (self.stage, *self.steps))

    @property
    def has_begun(self) -> bool:
        return all(one.key != self.key for one in self.items)

    @property
    def changing_turns(self) -> set[str]:
        """The turns that have changed it since `stage`."""
        return {one.turn for one in self.steps if one.turn and one.name == plans.CHANGED}


class WaitingPlans(Struct, frozen=True):
    plans: list[WaitingPlan]


def _membership(tables: Tables, args: OneItem) -> Membership:
    item = by_key(tables, args.key)
    if not (plan := plans.plan_of(tables, item)):
        return Membership()
    goal = item_with(tables, plan)
    return Membership(plan, goal.key if goal else item.key, plans.waits(tables, item))


def _waiting(tables: Tables, args: Arguments) -> WaitingPlans:
    rows = tables.all(
        "SELECT DISTINCT value FROM tag CROSS JOIN item ON id = tag.item WHERE kind = ? AND open",
        (plans.WAITS,),
    )
    plan_goals = filter(None, (item_with(tables, id) for (id,) in rows))
    return WaitingPlans([_plan(tables, goal) for goal in plan_goals if goal.state != "dropped"])


def _plan(tables: Tables, goal: Item) -> WaitingPlan:
    stage = plans.last_stage(tables, goal)
    waiting = sorted(plans.waiting_in(tables, goal.id), key=lambda one: one.id != goal.id)
    is_proposed = stage.name == plans.PROPOSED
    return WaitingPlan(
        id=goal.id,
        key=goal.key,
        title=goal.title,
        assignee=goal.assignee,
        state=plans.state_of(tables, goal),
        items=tuple(_planned(tables, one) for one in waiting),
        stage=stage,
        steps=plans.steps_of(tables, goal.id, stage.position - 1),
        text=min(tags_of(tables, goal, plans.TEXT), default="") if is_proposed else "",
    )


def _planned(tables: Tables, item: Item) -> Planned:
    body = body_of(tables, item)
    budget = next(iter(covering(tables, item)), None)
    return Planned(
        key=item.key,
        title=item.title,
        body=body[:MAX_BODY_CHARS],
        is_cut=len(body) > MAX_BODY_CHARS,
        assignee=item.assignee,
        parent=by_id(tables, item.parent).key if item.parent else "",
        blocked_by=tuple(one.key for one in blockers_of(tables, item) if one.open),
        budget_usd=budget.usd if budget else None,
        budget_of=budget.key if budget else "",
    )


def _scope(tables: Tables, args: OneItem) -> tuple[str, ...]:
    return paths_of_key(tables, args.key)


MEMBERSHIP: Final = Question(NAME, "plan", OneItem, Membership, _scope, _membership, point=True)
WAITING_PLANS: Final = Question(
    NAME, "waiting_plans", Arguments, WaitingPlans, lambda tables, args: (), _waiting
)

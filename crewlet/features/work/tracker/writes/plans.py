"""Decides what a write does to a plan, and applies that.

A person can ask for a plan on an item (`--plan`). The assignee then only proposes the work, and it
begins once a person has accepted the proposal. Each item that the planning turns file or assign
becomes a part of the plan, and waits for that approval. A part that an agent files or rewrites
later needs a new approval.

The `for_*` functions return the plan's next step, such as ASKED or CHANGED, as a `PlanEdit`. It is
stored in the same record as the write, so no seat can be woken in between. `apply` carries it out.

A plan has the id of its goal, the item on which it was asked for. `turns_plan` is the plan that the
writing turn works for, or ''. The author of a turn that may only plan has `limited` set.
"""

from collections.abc import Iterator, Mapping, Set
from typing import Any, Final

from crewlet.features.work.tracker import plans
from crewlet.features.work.tracker.change import Change, name_of
from crewlet.features.work.tracker.items import OPEN_STATES, Item, by_id, item_with, tags_of
from crewlet.features.work.tracker.plans import PLAN, TEXT, WAITS
from crewlet.features.work.tracker.records import PlanEdit
from crewlet.storage.statelog.domain import Rejected, Tables
from crewlet.storage.statelog.envelope import SEAT, Author

_FIELDS_OUTSIDE_PLAN: Final = frozenset({"priority", "due", "hold", "followers", "stopped"})
"""The fields that a plan does not show. Any other change of a part is a change of the plan."""

_PROGRESS_FIELDS: Final = frozenset({"state", "project", "labels", "references"})
"""Fields that an agent may change on an accepted part without a new approval."""

_FINISHED: Final = ("review", "done")

_FIRST_ROW_OF_PARTS: Final = 100
"""A record's rows in the history are numbered. The item's own are fewer than this."""


def for_new_item(
    tables: Tables, parent: Item | None, state: str, by: Author, turns_plan: str
) -> PlanEdit | None:
    """Return the step that makes a new item wait as a part, if any. Raises Rejected.

    An agent's item waits if its turn works for a plan, or its parent belongs to one. A person's
    item waits only if its parent still does.
    """
    plan = _unless_cleared(tables, turns_plan) or (plans.plan_of(tables, parent) if parent else "")
    if not plan or not (by.role == SEAT or (parent and plans.waits(tables, parent))):
        return None
    check_not_finished("a part of a plan", state, by)
    return _add_part_step(tables, plan)


def for_change(
    tables: Tables, item: Item, changed: Mapping[str, Any], by: Author, turns_plan: str
) -> PlanEdit | None:
    """Return the step that this change is, if any. `changed` has the fields of its record.

    Raises Rejected if a turn that only plans would change an item outside of what waits.
    """
    state, fields = changed.get("state", item.state), changed.keys() - _FIELDS_OUTSIDE_PLAN
    if not fields:
        return None
    if plans.waits(tables, item):
        # A move between `todo` and `doing` changes nothing that a person has to accept.
        if fields == {"state"} and item.open and state in ("todo", "doing"):
            return None
        check_not_finished(item.key, changed.get("state", ""), by)
        plan = plans.plan_of(tables, item)
        if state in OPEN_STATES and not item.open:
            _add_part_step(tables, plan)  # only to refuse a reopened part that is one too many
        return PlanEdit(of=plan, step=plans.CHANGED if by.role == SEAT else plans.EDITED)
    # The item does not wait now, but this change may make it wait.
    turns_plan = _unless_cleared(tables, turns_plan)
    if state in OPEN_STATES and (plan := _plan_to_join(tables, item, changed, by, turns_plan)):
        check_not_finished(item.key, changed.get("state", ""), by)
        return _add_part_step(tables, plan)
    if by.limited:
        why = f"{item.key} is no part of the plan, and this turn only plans"
        raise Rejected("plan_waits", f"{why}; assign it to add it, or name the change in your plan")
    return None


def _unless_cleared(tables: Tables, plan: str) -> str:
    """Return '' for a plan that a person has cleared since the turn began."""
    goal = item_with(tables, plan) if plan else None
    return "" if goal is not None and plan not in tags_of(tables, goal, PLAN) else plan


def _plan_to_join(
    tables: Tables, item: Item, changed: Mapping[str, Any], by: Author, turns_plan: str
) -> str:
    """Return the plan for whose yes the item must wait after this change, or ''."""
    parent = by_id(tables, changed["parent"]) if changed.get("parent") else None
    is_goal = item.id in tags_of(tables, item, PLAN)
    # A person's change makes an item wait only by moving it below one that waits.
    if by.role != SEAT:
        is_added = parent and plans.waits(tables, parent) and not is_goal
        return plans.plan_of(tables, parent) if parent and is_added else ""
    is_assigned = bool(changed.get("assignee"))
    # The item belongs to an accepted plan. It needs a new yes if the agent rewrites it, or assigns
    # it in a turn that only plans or that works for another plan.
    if own_plan := plans.plan_of(tables, item):
        is_taken_over = is_assigned and turns_plan and (by.limited or turns_plan != own_plan)
        return own_plan if is_taken_over or _rewrites(item, changed) else ""
    # The item belongs to no plan. It joins one if the agent moves it below an item of a plan, or
    # assigns it in a turn that works for a plan.
    if parent and (parent_plan := plans.plan_of(tables, parent)):
        return turns_plan or parent_plan
    return turns_plan if is_assigned else ""


def _rewrites(item: Item, changed: Mapping[str, Any]) -> bool:
    """Whether an agent's change alters a part so much that a person must accept it again.

    Filling in a missing assignee does not, nor does adding a blocker, which only delays the part.
    """
    allowed_fields = _FIELDS_OUTSIDE_PLAN | _PROGRESS_FIELDS
    allowed_fields |= set() if item.assignee else {"assignee"}
    allowed_fields |= (
        set() if (edit := changed.get("blocked_by")) and edit.remove else {"blocked_by"}
    )
    return not item.open or bool(changed.keys() - allowed_fields)


def _add_part_step(tables: Tables, plan: str) -> PlanEdit:
    _check_count(sum(one.id != plan for one in plans.waiting_in(tables, plan)) + 1)
    return PlanEdit(of=plan, step=plans.CHANGED)


def _check_count(parts: int) -> None:
    if parts > plans.MAX_WAITING:
        why = f"at most {plans.MAX_WAITING} parts can wait for one yes"
        raise Rejected("too_many", f"{why}; make fewer and larger ones, and split them later")


def check_not_finished(name: str, state: str, by: Author) -> None:
    if by.role == SEAT and state in _FINISHED:
        why = f"{name} cannot be {state} before a person has accepted its plan"
        raise Rejected("plan_waits", f"{why}; leave its state, and answer with the plan")


def for_flag(tables: Tables, item: Item, wanted: bool, state: str) -> PlanEdit | None:
    """Return the step for a person who sets or clears the item's `plan` flag. Raises Rejected.

    Return None if the flag already has the `wanted` value.
    """
    own = tags_of(tables, item, PLAN)
    if not wanted:
        others = plans.items_of(tables, item.id)
        parts = tuple(one.id for one in others if one.id != item.id)
        return PlanEdit(of=min(own), step=plans.CLEARED, parts=parts) if own else None
    if state not in OPEN_STATES:
        raise Rejected("closed", f"{item.key} is {state}: to ask for a plan, also set its state")
    if item.id in own and plans.waits(tables, item):
        return None
    found = (*_descendants(tables, item), *plans.items_of(tables, item.id))
    parts = tuple(dict.fromkeys(one.id for one in found if one.open and one.id != item.id))
    _check_count(len(parts))
    return PlanEdit(of=item.id, step=plans.ASKED, parts=parts)


def _descendants(tables: Tables, item: Item) -> Iterator[Item]:
    """Yield the items below this one, except those that have a plan of their own."""
    sql = "SELECT * FROM item WHERE parent = ? AND parent != '' ORDER BY opened"
    for part in (Item(*row) for row in tables.all(sql, (item.id,))):
        if part.id not in tags_of(tables, part, PLAN):
            yield from (part, *_descendants(tables, part))


def for_answer(tables: Tables, goal: Item, step: str, shown: int, by: Author) -> PlanEdit:
    """Return the step for a person's answer to the plan as it was at the position `shown`.

    Raises Rejected if the plan is answered already. An acceptance is also rejected if anyone but
    the accepting person has changed the plan since.
    """
    later = plans.steps_of(tables, goal.id, shown)
    waiting = plans.waiting_in(tables, goal.id)
    if not waiting or any(one.name in plans.ANSWERS for one in later):
        raise Rejected("answered", f"the plan of {goal.key} waits for no answer")
    if step != plans.ACCEPTED:
        return PlanEdit(of=goal.id, step=step)
    if others := changers_among(later, name_of(by)):
        raise Rejected("outdated", f"{min(others)} has changed the plan of {goal.key} since")
    return PlanEdit(of=goal.id, step=step, parts=tuple(x.id for x in waiting if x.id != goal.id))


def changers_among(steps: list[plans.Step], approver: str) -> Set[str]:
    """Return who has made these steps, leaving out the edits of the person `approver`."""
    edits = (plans.EDITED, plans.CHANGED)
    return {one.by for one in steps if one.turn or one.by != approver or one.name not in edits}


def apply(tables: Tables, change: Change, edit: PlanEdit) -> None:
    """Store the step on the changed item and on the parts. `change.released` gets those that begin.

    A part that a purge has removed meanwhile is left out.
    """
    _store_step(tables, change, edit)
    if edit.step in (plans.ASKED, plans.PROPOSED, *plans.ANSWERS, plans.CLEARED):
        _set_tag(tables, change.item, TEXT, edit.text if edit.step == plans.PROPOSED else "")
    change.reason = edit.text if edit.step == plans.SENT_BACK else ""
    for number, id in enumerate(edit.parts, _FIRST_ROW_OF_PARTS):
        if (part := item_with(tables, id)) is not None:
            of_part = Change(part, change.stored)
            _store_step(tables, of_part, edit)
            part.version += 1
            of_part.touch(tables)
            of_part.write_history(tables, number)
            change.released += of_part.released


def _store_step(tables: Tables, change: Change, edit: PlanEdit) -> None:
    item = change.item
    change.note(PLAN, "", edit.step)
    if edit.step in plans.RELEASES and item.open and plans.waits(tables, item):
        change.released.append(item)
    if edit.step in (plans.ASKED, plans.CHANGED, plans.CLEARED):
        _set_tag(tables, item, PLAN, "" if edit.step == plans.CLEARED else edit.of)
    if edit.step in (plans.ASKED, plans.CHANGED, *plans.RELEASES):
        _set_tag(tables, item, WAITS, "" if edit.step in plans.RELEASES else edit.of)


def _set_tag(tables: Tables, item: Item, kind: str, value: str) -> None:
    tables.execute("DELETE FROM tag WHERE item = ? AND kind = ?", (item.id, kind))
    if value:
        tables.execute("INSERT INTO tag VALUES (?, ?, ?)", (item.id, kind, value))

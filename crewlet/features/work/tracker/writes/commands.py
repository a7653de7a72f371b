"""The tracker's writes: each turns checked arguments into one record for its state log.

Each `Command` at the end of this file has two functions. The first returns the paths of the rows
that the write reads. The second returns the record's `Draft` or `Unchanged`, or raises Rejected.

A draft declares what its record may change (`scope`), and the items whose present version its
writer relied on (`rests_on`). If one of those has changed before the record is applied, the write
is decided again.

For example, a change of A's state must declare the items that A blocks. So a record that makes A a
blocker of B relies on both. If it lands first, the change of state is decided again, now with B.
"""

import hashlib
from collections.abc import Iterable
from typing import Any, Final

from msgspec import UNSET, Struct, UnsetType, structs

from crewlet.features.work.tracker import budgets, plans
from crewlet.features.work.tracker.arguments import (
    Arguments,
    CommentByPerson,
    CreateByPerson,
    ListEdit,
    Purge,
    TurnCost,
    UpdateByPerson,
)
from crewlet.features.work.tracker.eligibility import FILED_FOR, STOPPED, check_not_overruled
from crewlet.features.work.tracker.items import (
    BLOCKERS,
    OPEN_STATES,
    PARENTS,
    Item,
    body_of,
    by_id,
    by_key,
    check_version,
    find,
    keys_path,
    paths_of,
    paths_of_key,
    tags_of,
    taken,
)
from crewlet.features.work.tracker.links import blockers_of, dependents_of
from crewlet.features.work.tracker.records import (
    COMMENT,
    ITEM,
    PURGE,
    TURN,
    CommentRecord,
    ItemRecord,
    PlanEdit,
    PurgeRecord,
    SetEdit,
    TurnRecord,
)
from crewlet.features.work.tracker.schema import NAME
from crewlet.features.work.tracker.writes import plans as planning
from crewlet.features.work.tracker.writes.apply import result_of
from crewlet.features.work.tracker.writes.comments import only_question, with_choice
from crewlet.features.work.tracker.writes.edits import MAX_ENTRIES
from crewlet.sources.mentions import mentions
from crewlet.storage.statelog.domain import (
    Command,
    Draft,
    Rejected,
    Tables,
    Unchanged,
    WriteContext,
)
from crewlet.storage.statelog.envelope import SEAT


class CreateItem(CreateByPerson, kw_only=True):
    """`mentions` has the seats that the texts mention. Without `project`, it is the parent's.

    `turns_plan` is the plan that the filing turn works for, if any.
    """

    mentions: tuple[str, ...] = ()
    turns_plan: str = ""


class UpdateItem(UpdateByPerson, kw_only=True):
    """An update, with what the node adds to the caller's arguments.

    - `by_model` says that a model makes it. It may then not undo a person's decision.
    - `stopped` is `HANDLE TURN_ID` of a turn that a person has stopped, or empty. It becomes a tag.
    - `turns_plan` is the plan that the changing turn works for, if any.
    """

    mentions: tuple[str, ...] = ()
    by_model: bool = False
    stopped: str = ""
    turns_plan: str = ""


class AddComment(CommentByPerson, kw_only=True):
    """With `replies`, it answers the item's open question to its author, if there is only one."""

    mentions: tuple[str, ...] = ()
    replies: bool = False


class ProposePlan(Arguments, kw_only=True):
    key: str
    text: str


class AnswerPlan(Arguments, kw_only=True):
    """A person's answer to the plan as it was at the position `shown`.

    With `is_comment`, they gave it in a comment, so the item has its `reason` already.
    """

    key: str
    shown: int
    is_yes: bool
    reason: str = ""
    is_comment: bool = False


def _project_of(tables: Tables, args: CreateItem) -> str:
    parent = find(tables, args.parent) if args.parent else None
    return args.project or (parent.project if parent else "")


def _create_scope(tables: Tables, args: CreateItem) -> tuple[str, ...]:
    """Return the paths that a creation reads: the project's keys, parent and blockers."""
    named = _paths_of_keys(tables, [args.parent, *args.blocked_by])
    return (keys_path(_project_of(tables, args) or "_"), *named)


def _create(tables: Tables, args: CreateItem, context: WriteContext) -> Draft:
    """Draft the record of a new item. Its id derives from the operation id."""
    parents = [by_key(tables, args.parent)] if args.parent else []
    blockers = [by_key(tables, key) for key in args.blocked_by]
    if not (project := _project_of(tables, args)):
        raise Rejected("unknown_project", "say in which `project` the item belongs")
    item_id = hashlib.sha256(context.op_id.encode()).hexdigest()[:20]
    tags = {"labels": args.labels, "followers": args.followers, "references": args.references}
    if context.by.outsider:
        tags[FILED_FOR] = ("an outsider",)
    question = CommentRecord(
        item=item_id, text=args.question or args.title, ask=args.ask or "", options=args.options
    )
    plan: PlanEdit | None = PlanEdit(of=item_id, step=plans.ASKED)
    if not args.plan:
        parent = parents[0] if parents else None
        plan = planning.for_new_item(tables, parent, args.state, context.by, args.turns_plan)
    record = ItemRecord(
        item=item_id,
        create=True,
        plan=plan,
        project=project,
        title=args.title,
        body=args.body or None,
        state=args.state,
        assignee=args.assignee,
        priority=args.priority,
        due=args.due,
        parent=parents[0].id if parents else None,
        blocked_by=SetEdit(add=_ids(blockers)) if blockers else None,
        tags={kind: SetEdit(add=values) for kind, values in tags.items() if values}
        | (budgets.edit_for(args.budget_usd) if args.budget_usd else {}),
        mentions=args.mentions,
        comment=question if args.ask else None,
    )
    scope = [f"{project}/{item_id}", keys_path(project), *paths_of(parents + blockers)]
    scope += [path for path, used in ((PARENTS, parents), (BLOCKERS, blockers)) if used]
    return _draft(ITEM, item_id, record, scope, blockers)


def _update_scope(tables: Tables, args: UpdateItem) -> tuple[str, ...]:
    edit = args.blocked_by or ListEdit()
    keys = [args.key, args.parent or None, *edit.add, *edit.remove, *(edit.set or ())]
    return _paths_of_keys(tables, keys)


def _update(tables: Tables, args: UpdateItem, context: WriteContext) -> Draft | Unchanged:
    """Draft a record with the fields that differ, or return `Unchanged` if none does.

    Its scope has the item and each item that the change touches: blockers, parents, and for a new
    state the items that it blocks. Raises Rejected.
    """
    item = by_key(tables, args.key)
    check_version(item, args.if_match)
    changed = _changed_fields(tables, item, args, context)
    if args.by_model and not changed.keys().isdisjoint(("state", "assignee")):
        check_not_overruled(tables, item, context.by.seat)
    if args.hold:
        changed["hold"] = args.hold
    added, removed = _changed_blockers(tables, item, args)
    tags = _tag_edits(args)
    related = added + removed
    scope = list(item.paths)
    if related:
        changed["blocked_by"] = SetEdit(add=_ids(added), remove=_ids(removed))
        scope.append(BLOCKERS)
    new_tags = tags if _tags_differ(tables, item, tags) else {}
    if plan := _step_of_plan(tables, item, args, changed | new_tags, context):
        changed["plan"] = plan
        related += [by_id(tables, one) for one in plan.parts]
    if not (changed or args.comment or new_tags):
        return Unchanged(result_of(item))
    if "parent" in changed:
        if context.by.role == SEAT:
            budgets.check_stays_covered(tables, item, changed["parent"])
        related += [by_id(tables, one) for one in (item.parent, changed["parent"]) if one]
        scope.append(PARENTS)
    if "state" in changed:
        related += dependents_of(tables, item)
        if item.open and changed["state"] not in OPEN_STATES:
            parent_id = changed.get("parent", item.parent)
            tags |= _add_parent_assignee_as_follower(tables, item, parent_id, tags, context)
    if "project" in changed:
        scope += (f"{args.project}/{item.id}", keys_path(changed["project"]))
    record = ItemRecord(
        item=item.id,
        if_match=args.if_match,
        tags=tags,
        mentions=_new_mentions(tables, item, args),
        comment=CommentRecord(item=item.id, text=args.comment) if args.comment else None,
        **changed,
    )
    relied_on = [item, *added] if _depends_on_version(args) else []
    return _draft(ITEM, item.id, record, [*scope, *paths_of(related)], relied_on)


def _step_of_plan(
    tables: Tables, item: Item, args: UpdateItem, changed: dict[str, Any], context: WriteContext
) -> PlanEdit | None:
    """Return what the update does to a plan: by a person's `plan`, or by the `changed` fields."""
    if args.plan is not UNSET:
        state = changed.get("state", item.state)
        if step := planning.for_flag(tables, item, bool(args.plan), state):
            return step
    return planning.for_change(tables, item, changed, context.by, args.turns_plan)


def _add_parent_assignee_as_follower(
    tables: Tables, part: Item, parent_id: str, tags: dict[str, SetEdit], context: WriteContext
) -> dict[str, SetEdit]:
    """Return an edit that makes the parent's assignee a follower of a part that is being closed.

    As a follower, the parent's seat is woken by the closing. The edit is
    put into the record, and not derived when the record is applied, because nodes of every release
    must get the same wakes from one record.
    """
    parent = by_id(tables, parent_id) if parent_id else None
    edit = tags.get("followers", SetEdit())
    if parent is None or not parent.open or parent.assignee in ("", context.by.seat):
        return {}
    if len(edit.applied_to(tags_of(tables, part, "followers"))) >= MAX_ENTRIES:
        return {}
    return {"followers": structs.replace(edit, add=(*edit.add, parent.assignee))}


def _depends_on_version(args: UpdateItem) -> bool:
    """Whether the update depends on the item's present version.

    It does if it names any single field, even one that seemed to have the wanted value already,
    because that reading may have been stale.
    """
    values = (args.state, args.assignee, args.title, args.body, args.priority, args.due)
    linked = (args.parent, args.project, args.blocked_by, args.plan)
    return args.take or any(value is not UNSET for value in (*values, *linked))


def _changed_fields(
    tables: Tables, item: Item, args: UpdateItem, context: WriteContext
) -> dict[str, Any]:
    """Return the single fields that differ from the item's, in the form of the record."""
    assignee = _taker(item, args, context) if args.take else args.assignee
    parent = by_key(tables, args.parent).id if args.parent else args.parent
    pairs: dict[str, tuple[str | UnsetType | None, str]] = {
        "title": (args.title, item.title),
        "body": (args.body, "" if args.body is UNSET else body_of(tables, item)),
        "state": (args.state, item.state),
        "assignee": (assignee, item.assignee),
        "priority": ("normal" if args.priority is None else args.priority, item.priority),
        "due": (args.due, item.due),
        "parent": (parent, item.parent),
        "project": (args.project, item.project),
    }
    return {
        name: new or ""
        for name, (new, old) in pairs.items()
        if new is not UNSET and (new or "") != old
    }


def _taker(item: Item, args: UpdateItem, context: WriteContext) -> str:
    """Return the author's seat, which takes the item. Raises Rejected if it may not."""
    if not (seat := context.by.seat):
        message = f"{context.by.name} has no seat and cannot take an item: name an assignee"
        raise Rejected("no_seat", message)
    if item.assignee not in ("", seat):
        raise taken(item)
    if not item.open and args.state not in OPEN_STATES:
        message = f"{item.key} is {item.state}: to work on it again, also set its state"
        raise Rejected("closed", message, state=item.state)
    return seat


def _changed_blockers(
    tables: Tables, item: Item, args: UpdateItem
) -> tuple[list[Item], list[Item]]:
    """Return the blockers to add and those to remove."""
    if not (edit := args.blocked_by):
        return [], []
    before = {one.id: one for one in blockers_of(tables, item)}
    wanted = {one.id: one for one in (by_key(tables, key) for key in edit.set or edit.add)}
    removed_ids = set(_ids(by_key(tables, key) for key in edit.remove))
    if edit.set is not None:
        removed_ids = before.keys() - wanted.keys()
    added = [one for one in wanted.values() if one.id not in before]
    return added, [one for one in before.values() if one.id in removed_ids]


def _tag_edits(args: UpdateItem) -> dict[str, SetEdit]:
    """Return the edits of labels, followers and other tags, as the caller gave them.

    They do not depend on the item's version, so their effect is known only when they are applied.
    """
    values = {"labels": args.labels, "followers": args.followers, "references": args.references}
    edits = {kind: SetEdit(**structs.asdict(edit)) for kind, edit in values.items() if edit}
    if args.stopped:
        edits[STOPPED] = SetEdit(set=(args.stopped,))
    return edits if args.budget_usd is UNSET else edits | budgets.edit_for(args.budget_usd)


def _tags_differ(tables: Tables, item: Item, edits: dict[str, SetEdit]) -> bool:
    current = {kind: tags_of(tables, item, kind) for kind in edits}
    return any(edit.applied_to(current[kind]) != current[kind] for kind, edit in edits.items())


def _new_mentions(tables: Tables, item: Item, args: UpdateItem) -> tuple[str, ...]:
    """Return the seats that the update mentions anew.

    A seat that the old body already mentioned is left out, unless the update's comment mentions it.
    """
    if not args.mentions:
        return ()
    before = {name.lower() for name in mentions(body_of(tables, item))}
    before -= {name.lower() for name in mentions(args.comment)}
    return tuple(handle for handle in args.mentions if handle not in before)


def _comment(tables: Tables, args: AddComment, context: WriteContext) -> Draft:
    """Draft a comment, which may ask a question or answer an earlier one."""
    item = by_key(tables, args.key)
    if args.ask and context.by.limited and not plans.waits(tables, item):
        why = f"{item.key} is no part of the plan, and this turn only plans"
        raise Rejected("plan_waits", f"{why}; ask on your own item, or with `a2a_ask`")
    record = CommentRecord(
        item=item.id,
        text=args.text,
        ask=args.ask or "",
        options=args.options,
        answers=args.answers or 0,
        choice=args.choice,
        mentions=args.mentions,
    )
    if args.replies:
        record = structs.replace(record, answers=only_question(tables, item, context.by.seat))
    if record.answers:
        by = context.by
        must_choose = args.replies or by.role == SEAT or by.assistant or by.machine
        record = with_choice(tables, item, record, must_choose=must_choose)
    return _draft(COMMENT, item.id, record, item.paths, [])


def _propose_plan(tables: Tables, args: ProposePlan, context: WriteContext) -> Draft:
    goal = by_key(tables, args.key)
    if not plans.waiting_in(tables, goal.id):
        raise Rejected("answered", f"no plan of {goal.key} waits")
    step = PlanEdit(of=goal.id, step=plans.PROPOSED, text=args.text)
    return _draft(ITEM, goal.id, ItemRecord(item=goal.id, plan=step), goal.paths, [goal])


def _answer_plan(tables: Tables, args: AnswerPlan, context: WriteContext) -> Draft:
    """Draft the one record with which all items of a plan begin, or with which it goes back."""
    goal = by_key(tables, args.key)
    reason = "" if args.is_yes else args.reason
    answer = plans.ACCEPTED if args.is_yes else plans.SENT_BACK if reason else plans.REFUSED
    step = planning.for_answer(tables, goal, answer, args.shown, context.by)
    record = ItemRecord(item=goal.id, plan=step)
    # The reason becomes a comment, unless the person has written it as one.
    if args.is_comment:
        record = structs.replace(record, plan=structs.replace(step, text=reason))
    elif reason:
        record = structs.replace(record, comment=CommentRecord(item=goal.id, text=reason))
    items = [goal, *(by_id(tables, one) for one in step.parts)]
    return _draft(ITEM, goal.id, record, paths_of(items), items)


def _turn(tables: Tables, args: TurnCost, context: WriteContext) -> Draft:
    """Draft the record that adds a turn's cost to the item."""
    item = by_key(tables, args.key)
    spent = structs.asdict(args)
    del spent["key"]
    # The cost of an interrupted attempt may arrive after a later attempt of the same turn has
    # ended. That attempt's outcome must stay.
    if args.outcome == "interrupted":
        sql = "SELECT outcome FROM cost WHERE item = ? AND turn = ?"
        (spent["outcome"],) = tables.one(sql, (item.id, args.turn)) or (args.outcome,)
    return _draft(TURN, item.id, TurnRecord(item=item.id, **spent), item.paths, [])


def _purge(tables: Tables, args: Purge, context: WriteContext) -> Draft:
    item = by_key(tables, args.key)
    check_version(item, args.if_match)
    related = [item, *blockers_of(tables, item), *dependents_of(tables, item)]
    scope = (*paths_of(related), PARENTS, BLOCKERS)
    return _draft(PURGE, item.id, PurgeRecord(item.id, args.if_match), scope, [item])


def _item_scope(
    tables: Tables, args: AddComment | TurnCost | Purge | ProposePlan | AnswerPlan
) -> tuple[str, ...]:
    return paths_of_key(tables, args.key)


def _paths_of_keys(tables: Tables, keys: Iterable[str | None]) -> tuple[str, ...]:
    return tuple(path for key in keys if key for path in paths_of_key(tables, key))


def _ids(items: Iterable[Item]) -> tuple[str, ...]:
    return tuple(item.id for item in items)


def _draft(
    kind: str, item_id: str, body: Struct, scope: Iterable[str], rests_on: list[Item]
) -> Draft:
    return Draft(
        kind=kind,
        id=item_id,
        scope=tuple(dict.fromkeys(scope)),
        body=body,
        rests_on=tuple(dict.fromkeys(item.path for item in rests_on)),
    )


CREATE: Final = Command(NAME, "create", CreateItem, _create_scope, _create)
UPDATE: Final = Command(NAME, "update", UpdateItem, _update_scope, _update)
ADD_COMMENT: Final = Command(NAME, "comment", AddComment, _item_scope, _comment)
RECORD_TURN: Final = Command(NAME, "turn", TurnCost, _item_scope, _turn)
PURGE_ITEM: Final = Command(NAME, "purge", Purge, _item_scope, _purge)
PROPOSE_PLAN: Final = Command(NAME, "propose_plan", ProposePlan, _item_scope, _propose_plan)
ANSWER_PLAN: Final = Command(NAME, "answer_plan", AnswerPlan, _item_scope, _answer_plan)

COMMANDS: Final[tuple[Command[Any], ...]] = (
    *(CREATE, UPDATE, ADD_COMMENT, RECORD_TURN, PURGE_ITEM),
    *(PROPOSE_PLAN, ANSWER_PLAN),
)

"""Finds the changes and blockers of a tracker item that bear on the merge of a branch. No I/O.

The item is one that the branch's work descends from. Its `relation` to the work is `own`, `goal`
(above the own item) or `origin` (a turn on it has filed, changed or asked for the work).

Each change that matters becomes an `Act` with an `effect`. The default, `words`, is a possible
objection. `no` refuses the work, `brake` is an agent's hold, and `stop` voids only an earlier
approval. `courtesy`, `goal_yes` and `plan_yes` void none. A change with a `turn` is an agent's.
"""

from collections.abc import Collection, Iterator, Sequence
from datetime import datetime
from typing import Final

from msgspec.structs import replace

from crewlet.company import Company
from crewlet.features.approvals.grammar import named_keys, read_comment, refused_keys
from crewlet.features.landing.checks.lineage import blocker_parts
from crewlet.features.landing.checks.lineage.ancestors import AncestorItem
from crewlet.features.landing.checks.machine.acts import Act, Effect
from crewlet.features.landing.checks.machine.consent import Blocker
from crewlet.features.landing.checks.machine.landing import NEVER
from crewlet.features.landing.checks.recording.messages import person_named
from crewlet.features.work.tracker import eligibility, fields, plans
from crewlet.features.work.tracker.eligibility import STOPPED
from crewlet.features.work.tracker.reads.ancestry import Blocking, Change, Mention, Part, TracedItem
from crewlet.features.work.tracker.records import UNDO
from crewlet.framework.domains.seats import is_agent, is_person
from crewlet.sources.native import NODE

_TEXTS: Final = {
    "title": "(changed the title to) {new}",
    "body": "(changed the description to) {new}",
    "state": "(moved it from {old} to {new})",
    "hold": "{new}",
    UNDO: "(undid its merged work) {new}",
    STOPPED: "(stopped a turn)",
    plans.PLAN: "({new} its plan)",
}

_IGNORED_PLAN_STEPS: Final = (plans.CHANGED, plans.EDITED, plans.CLEARED)
"""The steps of a plan that say nothing beside the fields that have changed with them."""


def act_of(change: eligibility.Act, text: str, company: Company, effect: Effect = "words") -> Act:
    by = person_named(company, change.by)
    return Act(
        effect=effect, by=by, at=change.at, position=change.position, field=change.field, text=text
    )


def is_by_person(change: eligibility.Act, company: Company) -> bool:
    return change.by != NODE and change.is_by_person(lambda name: is_agent(company, name))


def changes_on(ancestor: AncestorItem, company: Company) -> Iterator[Act]:
    """Yield people's changes of the item that are not harmless, and each agent's `hold`.

    Each comment is yielded as a possible objection. threads.py then works out its real effect.
    """
    for change in ancestor.item.changes:
        act = change.act
        # To accept another item's finished work is no objection to this work.
        is_accepted = (act.field, act.old, act.new) == ("state", "review", "done")
        if act.field == UNDO:
            yield act_of(act, _described(act), company, "no")
        elif act.turn and ancestor.relation != "origin":
            yield act_of(act, act.new, company, "brake")
        elif act.field in fields.HARMLESS or (is_accepted and ancestor.relation != "own"):
            continue
        elif act.field == plans.PLAN and act.new in (plans.ACCEPTED, *_IGNORED_PLAN_STEPS):
            if act.new == plans.ACCEPTED:
                yield act_of(act, "", company, "plan_yes")
        elif is_by_person(act, company):
            yield act_of(act, change.text if act.field == "comment" else _described(act), company)


def is_plan_feedback(act: Act, ancestor: AncestorItem) -> bool:
    """Whether the act has changed or answered the item's plan while that waited.

    The comment `crewlet refuse` has done so if its writer's next step was that answer, and the plan
    has not changed in between. Otherwise the comment has refused a merge.
    """
    if (act.effect, act.field) != ("no", "comment"):
        return bool(act.field) and act.position in ancestor.item.plan_edits
    changes = (one.act for one in ancestor.item.changes if one.act.by == act.by)
    step = next((one for one in changes if one.position > act.position), None)
    if step is None or step.field != plans.PLAN or step.new not in plans.NOES:
        return False
    return not any(act.position < one < step.position for one in ancestor.item.plan_steps)


def comment_on_other_item(
    comment: Act, ancestor: AncestorItem, approvers: Collection[str], *, is_asked: bool
) -> Act:
    """Return a comment on another item than the work's own, with its effect on the work."""
    assert comment.parsed is not None
    meaning, is_approver = comment.parsed.meaning, comment.by in approvers
    if comment.position in ancestor.item.yeses and is_approver:
        return replace(comment, effect="goal_yes")
    is_thanks = meaning == "courtesy" and (is_approver or not comment.parsed.automerge)
    if (is_thanks or (meaning == "go-ahead" and is_approver)) and not is_asked:
        return replace(comment, effect="courtesy")
    return replace(comment, effect="no" if meaning == "no" else "words")


def drops_on(ancestor: AncestorItem, company: Company) -> Iterator[Act]:
    """Yield a person's drop of each of the item's blockers, and an agent's drop of a goal."""
    for blocker in ancestor.item.blockers:
        closing, unlinking = blocker.closing, blocker.unlinking
        if closing is None or closing.new != "dropped" or blocker.is_part:
            continue
        if is_by_person(closing, company) and not (
            unlinking and unlinking.position < closing.position
        ):
            yield act_of(closing, f"(dropped its blocker {blocker.key})", company)
    closing = None if ancestor.item.is_open else ancestor.item.closing
    if closing and closing.turn and closing.new == "dropped" and ancestor.relation == "goal":
        yield act_of(closing, _described(closing), company, "stop")


def undos_around(ancestor: AncestorItem, known: Collection[str], company: Company) -> Iterator[Act]:
    """Yield an objection for each undo of one of the item's parts or blockers.

    The items with the ids `known` are in the lineage themselves, where an undo is a refusal.
    """
    item = ancestor.item
    undos = [(x.undo, f"on {x.key}, a part of {item.key}") for x in item.parts if x.id not in known]
    for one in (blocker for blocker in item.blockers if not blocker.is_part):
        unlinking, closing = one.unlinking, one.closing
        if (
            unlinking
            and not unlinking.turn
            and not (closing and closing.position < unlinking.position)
        ):
            continue  # a person has removed the link before the blocker was done
        undos.append((one.undo, f"on {one.key}, a blocker of {item.key}"))
        undos += ((x.undo, f"on {x.key}, a part of the blocker {one.key}") for x in one.parts)
    for undo, where in undos:
        if undo is not None:
            yield replace(act_of(undo, _described(undo), company), where=where)


def lost_with(id: str, key: str, ancestor: AncestorItem, company: Company) -> list[Act]:
    """Return the drops, undos and lifted blockers that the ancestor has only through one item."""

    def others(parts: Sequence[Part]) -> tuple[Part, ...]:
        return tuple(one for one in parts if one.id != id)

    def acts_on(one: AncestorItem) -> list[Act]:
        return [*drops_on(one, company), *undos_around(one, (), company)]

    item = ancestor.item
    blockers = tuple(replace(x, parts=others(x.parts)) for x in item.blockers if x.key != key)
    left = acts_on(
        replace(ancestor, item=replace(item, blockers=blockers, parts=others(item.parts)))
    )
    lost = [one for one in acts_on(ancestor) if one not in left]
    for blocker in (one for one in item.blockers if one.key == key):
        alone = replace(ancestor, item=replace(item, blockers=(blocker,)))
        if (lifting := _act_that_lifted(blocker)) and any(lifted_blockers([alone], company, NEVER)):
            lost.append(act_of(lifting, "", company))
    return lost


def of_mention(mention: Mention, company: Company, approvers: Collection[str]) -> Act | None:
    """Return what a text that has an item's key does to that item, or None if it does nothing."""
    change, text = mention.change.act, mention.change.text
    # A guest's name has the prefix of their forge. They have no role.
    if is_agent(company, change.by) or ":" in person_named(company, change.by):
        return None
    act = act_of(change, text, company)
    if not mention.names:
        is_refusal = read_comment(text, (), mention.key, company.projects).meaning == "no"
        return replace(act, effect="no") if is_refusal else None
    if mention.names in refused_keys(text, company.projects):
        return replace(act, effect="no" if act.by in approvers else "words")
    return act if mention.names in named_keys(text, company.projects, key=mention.key) else None


def closing_of(part: Part, company: Company) -> Iterator[Act]:
    """Yield a person's drop of the part, and what they wrote when they closed it."""
    if part.closing is None or not is_by_person(part.closing, company):
        return
    if part.closing.new == "dropped":
        yield act_of(part.closing, "(dropped it)", company)
    for comment in filter(_may_object, part.comments):
        yield act_of(comment.act, comment.text, company)


def _may_object(comment: Change) -> bool:
    return read_comment(comment.text).meaning not in ("courtesy", "go-ahead")


def _described(act: eligibility.Act) -> str:
    """Return a text to quote for a change that has none, such as "(moved it from todo to done)"."""
    if text := _TEXTS.get(act.field):
        return text.format(old=act.old, new=act.new).strip()
    parts = (f"{word} {value}" for word, value in (("+", act.new), ("-", act.old)) if value)
    return f"(changed its {act.field}: {', '.join(parts)})"


def _blockers_in_lineage(
    ancestors: Sequence[AncestorItem],
) -> Iterator[tuple[AncestorItem, Blocking]]:
    """Yield each blocker in the lineage, except one whose own work this is.

    A goal that blocks the work's very item counts, because that link can only mean "wait".
    """
    own = {one.item.key for one in ancestors if one.relation == "own"}
    return (
        (ancestor, one)
        for ancestor in ancestors
        for one in ancestor.item.blockers
        if one.key not in own
        if ancestor.relation == "own" or not blocker_parts.has_own_work(one, ancestors)
    )


def _is_set_by_person(blocker: Blocking, company: Company) -> bool:
    """Whether a person has linked or reopened the blocker, or is assigned to it.

    A goal's own part does not count. Otherwise a goal that waits for its parts would hold them all.
    """
    is_assigned = any(is_person(company, one) for one in blocker.assignees)
    return (blocker.is_persons or is_assigned) and not blocker.is_part


def _assigned_agent(blocker: Blocking, company: Company) -> str:
    """Return the agent to which a person gave the blocker, or '' if they gave it to none."""
    current, *set_by_person = blocker.assignees
    is_agents = (
        set_by_person and is_agent(company, set_by_person[0]) and not is_person(company, current)
    )
    return set_by_person[0] if is_agents else ""


def open_blockers(
    ancestors: Sequence[AncestorItem], company: Company, claimed: Collection[str]
) -> Iterator[tuple[Blocker, Act]]:
    """Yield each open blocker that a person has set, with the act that set it.

    That act voids an earlier approval, whose giver could not know of the blocker. `claimed` has the
    ids of the items that the agent has called finished. Only those items' blockers make the work
    wait, so a blocker of the branch's other items must make the node ask.
    """
    for ancestor, one in _blockers_in_lineage(ancestors):
        if one.closing is None and one.unlinking is None and _is_set_by_person(one, company):
            is_own = ancestor.relation == "own" and (not claimed or ancestor.item.id in claimed)
            of = (
                f"Its goal {ancestor.item.key}"
                if ancestor.relation == "goal"
                else ancestor.item.key
            )
            blocker = Blocker(one.key, of, is_own, needs_person=not _assigned_agent(one, company))
            yield blocker, act_of(one.raised, f"(added the blocker {one.key})", company, "stop")


def parts_to_trace(ancestors: Sequence[AncestorItem], company: Company) -> Iterator[str]:
    """Yield the keys of the unfinished parts that may have joined a blocker with the work."""
    for ancestor, blocker in _blockers_in_lineage(ancestors):
        if not _waiting(ancestor, ancestors).isdisjoint(one.id for one in blocker.parts):
            yield from (one.key for one in blocker.parts if not _is_finished(one, company))


def _waiting(blocked: AncestorItem, ancestors: Sequence[AncestorItem]) -> set[str]:
    """Return the ids of the blocked item and of the work's own items."""
    return {blocked.item.id, *(one.item.id for one in ancestors if one.relation == "own")}


def lifted_blockers(
    ancestors: Sequence[AncestorItem],
    company: Company,
    approved_at: datetime,
    traced: Collection[TracedItem] = (),
) -> Iterator[str]:
    """Yield a sentence for each blocker that an agent got rid of without the right.

    `approved_at` is the time of the work's last approval. That approval accepts what agents did
    before it. `traced` has the items of `parts_to_trace`, and all goals above them.
    """
    for ancestor, blocker in _blockers_in_lineage(ancestors):
        is_set_by_person = _is_set_by_person(blocker, company)
        if (act := _act_that_lifted(blocker)) is None or act.at <= approved_at:
            continue
        what = f"{ancestor.item.key} waited for {blocker.key}"
        if act.field == "state" and act.new == "dropped":
            # "Delete the file" is unsafe if "Copy the file" was dropped, so any link counts.
            if is_set_by_person or ancestor.relation != "origin":
                yield f"{what}, which {act.by} has dropped"
        elif not is_set_by_person:
            continue
        elif act.field == "blocked_by":
            yield f"{what}, which {act.by} has removed"
        elif act.by not in (NODE, _assigned_agent(blocker, company)):
            yield f"{what}, which {act.by} has closed"
        elif owners := [one for one in blocker.assignees[1:] if is_person(company, one)]:
            yield f"{what}, which an agent has taken from {owners[0]}"
        else:
            parts = blocker_parts.awaited(blocker, _waiting(ancestor, ancestors), traced)
            if left := [one.key for one in parts if not _is_finished(one, company)]:
                yield f"{what}, which was closed without the work of its part {left[0]}"


def _act_that_lifted(blocker: Blocking) -> eligibility.Act | None:
    """Return the act with which a turn has closed or unlinked the blocker, if one has."""
    closing, unlinking = blocker.closing, blocker.unlinking
    if unlinking is not None and not unlinking.turn:
        return None  # a person has removed the link
    if unlinking is not None and (closing is None or closing.position > unlinking.position):
        return unlinking
    return closing if closing is not None and closing.turn else None


def _is_finished(part: Part, company: Company) -> bool:
    """Whether a person has closed the part, or it is done with its work merged.

    The item of a seat that merges becomes done only through its merge.
    """
    if part.closing is None or not part.closing.turn:
        return part.closing is not None
    spec = company.workspaces.get(part.assignee)
    is_merged = spec is None or not spec.repo or (spec.merges and part.closing.by == NODE)
    return part.closing.new == "done" and is_merged

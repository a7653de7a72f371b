"""Tells a person that their comment on a goal keeps its parts from merging by themselves.

A goal is an item that is split into parts. Under `merge: auto`, a comment on it may change what the
parts should do, so each then needs an approval. An approver's `crewlet approve` on the goal frees
them again.

Only the notification of a comment says whether a person or their assistant wrote it; the item's
history does not. So the node records each such approval in a comment of its own, where later reads
of the tracker find it.
"""

from datetime import datetime
from typing import Final

import structlog

from crewlet.features.approvals.grammar import ParsedComment, read_comment
from crewlet.features.approvals.names import own_names
from crewlet.features.landing.checks.consent import automerge_comment
from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.acts import Act, whole_seconds
from crewlet.features.landing.checks.machine.comment_rules import is_waiting
from crewlet.features.landing.checks.people.holds import TASK_FIELDS
from crewlet.features.landing.checks.people.items import ItemWriter
from crewlet.features.landing.checks.people.tracker_reader import TrackerReader
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.features.work.tracker.plans import PLAN
from crewlet.features.work.tracker.queries import start_of
from crewlet.features.work.tracker.reads.surroundings import GOAL_STEP, GOAL_YES
from crewlet.features.work.tracker.results import Detail
from crewlet.framework.feature import Host
from crewlet.sources.native import NAMESAKE_OF, NODE, TRACKER, Change, Delivery
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.operation_id import derived_op_id
from crewlet.storage.statelog.position import Position
from crewlet.storage.statelog.refusals import LogRefusal

_PLAIN_COMMENT: Final = ParsedComment("words")

log = structlog.get_logger(__name__)


async def handle_change(host: Host, delivery: Delivery) -> None:
    """Handle the notification of a change to an item: set `automerge`, or reply on a goal.

    An error of the tracker is only logged, so that it does not hold up the waking of seats. The
    parts then ask a person, and their requests say what to do.
    """
    host.state_logs.raise_floor(Position.parse(delivery.position))
    try:
        await automerge_comment.set_if_requested(host, delivery, delivery.changes[0])
        await _reply_on_goal(host, delivery, delivery.changes[0])
    except (Rejected, LogRefusal) as error:
        log.warning("goal_not_answered", position=delivery.position, error=str(error))


async def _reply_on_goal(host: Host, delivery: Delivery, change: Change) -> None:
    """On a goal with parts under `auto`, confirm an approval or explain how to give one."""
    company = host.company()
    if all(spec.merge != "auto" for spec in company.workspaces.values()):
        return
    tracker = TrackerReader(host, exact=False)
    key = change.conversation.removeprefix(f"{TRACKER}:")
    specs = {one: company.workspaces.get(one) for one in (await tracker.around(key)).part_seats}
    if not (seats := [one for one, spec in specs.items() if spec and spec.merge == "auto"]):
        return
    position = start_of(delivery.position)
    fields = await tracker.changes_at(key, position)
    if fields.keys().isdisjoint((*TASK_FIELDS, "comment")):
        return
    at = datetime.fromisoformat(next(iter(fields.values())).at)
    goal = await tracker.item(key)
    if PLAN in fields or (goal.plan and goal.plan.waits):
        return  # `crewlet approve` would answer the plan
    is_edit = not fields.keys().isdisjoint(TASK_FIELDS)
    parsed = _PLAIN_COMMENT if is_edit else _parse_comment(host, goal, fields["comment"].new)
    approvers = list(dict.fromkeys(one for seat in seats for one in company.approvers_of(seat)))
    approvers = list(host.disabled.without(approvers))
    # The person wrote it themselves, and their login is not also an agent's handle.
    is_own = "said" in change.metadata and NAMESAKE_OF not in change.metadata
    # A "go-ahead" is the comment `crewlet approve`. The node's reply stores a `tag` in place of a
    # turn's id, by which later reads recognise that reply.
    if parsed.meaning == "go-ahead" and (parsed.run_id or await _has_request(host, goal, at)):
        return  # it is meant for a request, and not for the parts
    if parsed.meaning == "go-ahead" and is_own and delivery.sender in approvers:
        tag = f"{GOAL_YES}{position}"
        text = sentences.goal_approved(key, delivery.sender)
        yes = Act(effect="goal_yes", by=delivery.sender, at=at, position=position, field="comment")
        if await _is_from_forge(tracker, goal, yes):
            text = sentences.goal_approved_on_forge(key, delivery.sender)
    elif (
        (parsed.automerge and is_own and delivery.sender in approvers)
        or parsed.meaning == "courtesy"
        or (parsed.meaning != "go-ahead" and _has_explained(goal))
    ):
        return  # the comment holds no part, or the node has already explained how to free them
    else:
        tag = GOAL_STEP
        text = sentences.how_to_release_parts(key, approvers)
    writer = ItemWriter(host.state_logs, goal.assignee or "", tag, outsider=False)
    await writer.comment(derived_op_id(at, delivery.position, step="goal"), key=key, text=text)


async def _is_from_forge(tracker: TrackerReader, goal: Detail, comment: Act) -> bool:
    if tracker.reads.forge is None:
        return False
    (as_written, *_), _ = await tracker.reads.forge.complete(goal.id, [comment])
    return bool(as_written.thread)


def _parse_comment(host: Host, goal: Detail, number: str | None) -> ParsedComment:
    """Return what the goal's comment `number` means. "Thanks" as an answer may object."""
    comment = next((one for one in goal.comments if str(one.number) == number), None)
    if comment is None:
        return _PLAIN_COMMENT
    read = read_comment(comment.text, own_names(host.company(), goal.assignee or ""), goal.key)
    return _PLAIN_COMMENT if read.meaning == "courtesy" and comment.answers else read


async def _has_request(host: Host, goal: Detail, at: datetime) -> bool:
    """Whether an approval at that time may be for a tool call, or for the goal's own branch."""
    return any(map(is_waiting, await LandingStore(host.store).of_item(goal.id))) or any(
        run.origin.conversation_identity == f"{TRACKER}:{goal.key}"
        for run in await host.runs.all()
        if run.request
        and whole_seconds(run.opened_at) <= at
        and (run.end is None or run.end.at >= at)
    )


def _has_explained(goal: Detail) -> bool:
    """Whether the node has explained how to free the parts, since the last approval on the goal."""
    tags = (one.turn for one in reversed(goal.comments) if one.by == NODE)
    return next((one for one in tags if one.startswith((GOAL_STEP, GOAL_YES))), "") == GOAL_STEP

"""Does what the merge rules have decided: comments on items, asks people, wakes the agent.

The rules (machine/) only store such *effects* in the branch's row. After a crash, an effect may be
carried out again. So each write gets an id that is derived from the row, and a repeat changes
nothing.
"""

from typing import Final, assert_never

import structlog

from actors.fleet.lease import Fence
from crewlet.agents.conversation.turn_entries import CHECK
from crewlet.errors import StoreUnavailable
from crewlet.events import Event, Trace
from crewlet.events.bodies import WorkChecked
from crewlet.events.ids import derived_id
from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.row import (
    Ask,
    AskForHelp,
    AskReviewer,
    CloseQuestion,
    Comment,
    Effect,
    EndRequest,
    EndReview,
    Landing,
    Post,
    Record,
    RecordUndo,
    Reopen,
    SetState,
    Wake,
)
from crewlet.features.landing.checks.machine.verdict import Finding
from crewlet.features.landing.checks.marks.messages import person_named
from crewlet.features.landing.checks.people import requests, undone
from crewlet.features.landing.checks.people.items import ItemWriter
from crewlet.features.landing.checks.store import LandingStore
from crewlet.features.outbound.poster import Poster
from crewlet.features.work.tracker.reviews import options_for
from crewlet.framework.feature import Host
from crewlet.framework.unfinished import UnfinishedStore, UnfinishedTask
from crewlet.sources.native import TRACKER
from crewlet.storage.statelog.operation_id import derived_op_id
from crewlet.turns.contract.outcomes import reason_of

POST_WITHIN_S: Final = 600.0
"""How long a failed post to a chat is retried, before the branch goes on without it."""

log = structlog.get_logger(__name__)


def items_of(host: Host, row: Landing) -> ItemWriter:
    """Return a writer that changes items as the row's seat, in the name of its last turn."""
    turn_id = row.source.origin.turn_id or row.id  # a write without a turn counts as a person's
    return ItemWriter(host.state_logs, row.seat, turn_id, outsider=not row.source.is_trusted)


async def carry_out(host: Host, row: Landing, effect: Effect, fence: Fence | None) -> None:
    """Carry out one of the row's effects. If this raises, the effect is tried again later."""
    items = items_of(host, row)
    match effect:
        case Ask():
            await requests.ask(host, row, fence)
        case EndRequest(run_id=run_id):
            await requests.end(host, row.seat, run_id, is_taken=run_id == row.answered)
        case Wake(verdict=verdict, text=text, advice=advice):
            await requests.wake(host, row, verdict, text, advice)
        case AskForHelp(is_repeated=is_repeated):
            assert row.check is not None
            person = next(iter(host.approvers_to_ask(row.seat)), None)
            heading = sentences.not_undone(row, has_agent=host.is_agent_or_program(row.seat))
            text = sentences.for_person(row.check, row.seat, heading)
            for key in row.keys:
                if not (is_repeated and await items.has_asked(key)):
                    await items.ask(key, person, text, _op_id(row, key, text))
        case AskReviewer(opinion=asked):
            text = sentences.please_review(row)
            question = {"ask": asked.reviewer, "options": options_for(asked.commit)}
            await items.comment(_op_id(row, text), key=asked.key, text=text, **question)
        case EndReview(opinion=asked):
            await items.close_question(asked.key, sentences.REVIEW_ENDED, only=asked.reviewer)
        case CloseQuestion(text=text):
            reviewer = row.open_review.reviewer if row.open_review else ""
            for key in row.keys:
                await items.close_question(key, text, but=reviewer)
        case SetState(key=key, state=state):
            await items.set_state(key, state)
        case Reopen(key=key):
            await items.reopen(key)
        case Comment(key=key, text=text):
            await items.comment(_op_id(row, key, text), key=key, text=text)
        case Post(text=text):
            await _post(host, row, text)
        case Record(found=found):
            await _record(host, row, found)
        case RecordUndo():
            assert row.undo is not None
            by = person_named(host.company(), row.undo.by)
            await undone.note_undo(host, row.undo.targets, by, row.undo.reason, row.head)
        case _:
            assert_never(effect)


def _op_id(row: Landing, *parts: str) -> str:
    """Return an id that is the same each time this write of this state of the row is repeated."""
    return derived_op_id(row.changed_at, row.id, *parts, step=CHECK)


async def _post(host: Host, row: Landing, text: str) -> None:
    """Post in the conversation that the work came from. Raises StoreUnavailable to be retried."""
    origin = row.source.origin
    poster = host.use(Poster)
    conversation = origin.conversation_identity
    if not poster.can_post(row.seat, conversation):
        return
    key = _op_id(row, text)
    sent = await poster.post(row.seat, conversation, text, key=key, partition=origin.partition_key)
    if sent.retry and (host.clock.now() - row.changed_at).total_seconds() < POST_WITHIN_S:
        raise StoreUnavailable(f"the verdict waits to be posted: {sent.reason}")
    if not sent.posted:
        log.warning("verdict_not_posted", seat=row.seat, reason=sent.reason)


async def _record(host: Host, row: Landing, found: Finding) -> None:
    """Record a verdict as the event `work_checked`, and update the inbox for work without items."""
    if found.verdict == "merged":
        await LandingStore(host.store).add_merge(row)
        await undone.after_merge(host, row)
    origin = row.source.origin
    body = WorkChecked(
        agent_role=row.seat,
        turn_id=origin.turn_id,
        conversation_key=origin.conversation_identity,
        verdict=found.reported,
        commit=found.merge or found.head,
        items=row.keys,
        sent_back=row.source.sent_back,
        head=found.head,
        reason=found.reason,
        text=found.text,
    )
    id = derived_id(row.id, row.source.step, found.verdict, found.text)
    trace = Trace.joined(origin.traceparent)
    await host.queue.record(Event.new(body.TYPE, id=id, at=row.changed_at, trace=trace, body=body))
    if not origin.conversation_identity.startswith(f"{TRACKER}:") or not row.items:
        await _update_inbox(UnfinishedStore(host.store), row, found, trace)


async def _update_inbox(store: UnfinishedStore, row: Landing, found: Finding, trace: Trace) -> None:
    """List a failed check in people's inbox, or take it off once the branch is mended.

    This is only for work without an item. Work on an item asks a person there instead.
    """
    origin = row.source.origin
    is_reverted = found.verdict == "unchanged" and not row.work.files
    if found.verdict in ("passed", "merged") or is_reverted:
        await store.mend(row.seat, row.branch, "check_failed")
    elif found.verdict == "failed" and row.mender == "person" and not row.items:
        task = UnfinishedTask(
            turn_id=origin.turn_id,
            at=row.changed_at,
            how="check_failed",
            start=await store.start_of(row.seat, trace, origin.conversation_identity),
            reason=reason_of(found.text),
            branch=row.branch,
        )
        await store.add(row.seat, task)

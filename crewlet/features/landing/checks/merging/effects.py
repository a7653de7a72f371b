"""Does what the merge rules have decided: comments on items, asks people, wakes the agent.

The rules (machine/) only store such side effects in the branch's landing. After a crash, an effect
may be carried out again. So each write gets an id that is derived from the landing, and a repeat
changes nothing.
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
from crewlet.features.landing.checks.machine.landing import (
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
from crewlet.features.landing.checks.machine.verdict import CheckResult
from crewlet.features.landing.checks.people import requests, undone
from crewlet.features.landing.checks.people.items import ItemWriter
from crewlet.features.landing.checks.recording.messages import person_named
from crewlet.features.landing.checks.storage.landings import LandingStore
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


def items_of(host: Host, landing: Landing) -> ItemWriter:
    """Return a writer that changes items as the landing's seat, in the name of its last turn."""
    # A write without a turn counts as a person's.
    turn_id = landing.last_turn.origin.turn_id or landing.id
    return ItemWriter(
        host.state_logs, landing.seat, turn_id, outsider=not landing.last_turn.is_trusted
    )


async def carry_out(host: Host, landing: Landing, effect: Effect, fence: Fence | None) -> None:
    """Carry out one of the landing's effects. If this raises, the effect is tried again later."""
    items = items_of(host, landing)
    match effect:
        case Ask():
            await requests.ask(host, landing, fence)
        case EndRequest(run_id=run_id):
            await requests.end(
                host, landing.seat, run_id, is_applied=run_id == landing.answered_request
            )
        case Wake(verdict=verdict, text=text, advice=advice):
            await requests.wake(host, landing, verdict, text, advice)
        case AskForHelp(is_repeated=is_repeated):
            assert landing.check is not None
            person = next(iter(host.approvers_to_ask(landing.seat)), None)
            heading = sentences.not_undone(
                landing, has_agent=host.is_agent_or_program(landing.seat)
            )
            text = sentences.failure_for_person(landing.check, landing.seat, heading)
            for key in landing.keys:
                if not (is_repeated and await items.has_asked(key)):
                    await items.ask(key, person, text, _op_id(landing, key, text))
        case AskReviewer(review=asked):
            text = sentences.please_review(landing)
            question = {"ask": asked.reviewer, "options": options_for(asked.commit)}
            await items.comment(_op_id(landing, text), key=asked.key, text=text, **question)
        case EndReview(review=asked):
            await items.close_question(asked.key, sentences.REVIEW_ENDED, only=asked.reviewer)
        case CloseQuestion(text=text):
            reviewer = landing.open_review.reviewer if landing.open_review else ""
            for key in landing.keys:
                await items.close_question(key, text, but=reviewer)
        case SetState(key=key, state=state):
            await items.set_state(key, state)
        case Reopen(key=key):
            await items.reopen(key)
        case Comment(key=key, text=text):
            await items.comment(_op_id(landing, key, text), key=key, text=text)
        case Post(text=text):
            await _post(host, landing, text)
        case Record(check_result=result):
            await _record(host, landing, result)
        case RecordUndo():
            assert landing.undo is not None
            by = person_named(host.company(), landing.undo.by)
            await undone.record_undo_request(
                host, landing.undo.targets, by, landing.undo.reason, landing.head
            )
        case _:
            assert_never(effect)


def _op_id(landing: Landing, *parts: str) -> str:
    """Return an id that is the same for each repeat of this write, from the same state."""
    return derived_op_id(landing.changed_at, landing.id, *parts, step=CHECK)


async def _post(host: Host, landing: Landing, text: str) -> None:
    """Post in the conversation that the work came from. Raises StoreUnavailable to be retried."""
    origin = landing.last_turn.origin
    poster = host.use(Poster)
    conversation = origin.conversation_identity
    if not poster.can_post(landing.seat, conversation):
        return
    key = _op_id(landing, text)
    sent = await poster.post(
        landing.seat, conversation, text, key=key, partition=origin.partition_key
    )
    if sent.retry and (host.clock.now() - landing.changed_at).total_seconds() < POST_WITHIN_S:
        raise StoreUnavailable(f"the verdict waits to be posted: {sent.reason}")
    if not sent.posted:
        log.warning("verdict_not_posted", seat=landing.seat, reason=sent.reason)


async def _record(host: Host, landing: Landing, result: CheckResult) -> None:
    """Record a verdict as the event `work_checked`, and update the inbox for work without items."""
    if result.verdict == "merged":
        await LandingStore(host.store).add_merge(landing)
        await undone.after_merge(host, landing)
    origin = landing.last_turn.origin
    body = WorkChecked(
        agent_role=landing.seat,
        turn_id=origin.turn_id,
        conversation_key=origin.conversation_identity,
        verdict=result.reported,
        commit=result.merge or result.head,
        items=landing.keys,
        sent_back=landing.last_turn.sent_back,
        head=result.head,
        reason=result.reason,
        text=result.text,
    )
    id = derived_id(landing.id, landing.last_turn.turn_key, result.verdict, result.text)
    trace = Trace.joined(origin.traceparent)
    await host.queue.record(
        Event.new(body.TYPE, id=id, at=landing.changed_at, trace=trace, body=body)
    )
    if not origin.conversation_identity.startswith(f"{TRACKER}:") or not landing.items:
        await _update_inbox(UnfinishedStore(host.store), landing, result, trace)


async def _update_inbox(
    store: UnfinishedStore, landing: Landing, result: CheckResult, trace: Trace
) -> None:
    """List a failed check in people's inbox, or take it off once the branch is fixed.

    This is only for work without an item. Work on an item asks a person there instead.
    """
    origin = landing.last_turn.origin
    is_reverted = result.verdict == "unchanged" and not landing.work.files
    if result.verdict in ("passed", "merged") or is_reverted:
        await store.mend(landing.seat, landing.branch, "check_failed")
    elif result.verdict == "failed" and landing.fixer == "person" and not landing.items:
        task = UnfinishedTask(
            turn_id=origin.turn_id,
            at=landing.changed_at,
            how="check_failed",
            start=await store.start_of(landing.seat, trace, origin.conversation_identity),
            reason=reason_of(result.text),
            branch=landing.branch,
        )
        await store.add(landing.seat, task)

"""The pipeline step that takes a person's answer out of a conversation."""

from __future__ import annotations

from collections.abc import Sequence, Set
from contextlib import suppress
from datetime import timedelta
from typing import Final

import structlog

from actors.delivery import MAX_BATCH, Defer
from actors.fleet.lease import Fence
from crewlet import topics
from crewlet.broker.queue.decode import conversation_identity, event_of
from crewlet.errors import CorruptEvent, StoreUnavailable
from crewlet.events import Event, decode, types
from crewlet.events.bodies import NotificationSkipped
from crewlet.events.ids import derived_id
from crewlet.features.approvals import wording
from crewlet.features.approvals.notify import Notifier
from crewlet.features.feature import Host
from crewlet.inbound.acts import Act, act_of
from crewlet.sources.skip_reasons import QUESTION_OF_ANOTHER
from crewlet.turns.pending import PendingTurn
from crewlet.turns.runs.active import NoRun
from crewlet.turns.runs.request import Verdict
from crewlet.turns.runs.runs import Runs
from crewlet.turns.runs.state_machine import IllegalInput, Run

UNRECORDED: Final = "a person's answer could not be recorded"
AGAIN_S: Final = 1.0

LEFT_TO_SEAT: Final = timedelta(seconds=5)
"""A free seat takes a newer answer itself."""

log = structlog.get_logger(__name__)


async def decide(runs: Runs, run: Run, verdict: Verdict) -> None:
    """Store a verdict. Raises IllegalInput if the request has ended or its time is over."""
    request = run.request
    assert request is not None
    late = request.expires_at is not None and verdict.at >= request.expires_at
    if late and verdict.answer != "expired":
        raise IllegalInput(f"the question of run {run.run_id} has expired")
    await runs.decide(run, verdict, wording.outcome(request, verdict))


class TakeVerdicts:
    """Stores the answers of approvers, which start no turn.

    Nor do another seat's question and its yes or no wake a seat that they do not address. Does no
    I/O for a message that is neither, unless the seat has an open request.
    """

    def __init__(self, host: Host, notifier: Notifier) -> None:
        self._runs = host.runs
        self._company = host.company
        self._clock = host.clock
        self._queue = host.queue
        self._notifier = notifier
        self._host = host

    async def __call__(self, work: PendingTurn) -> Defer | None:
        handle = work.seat.handle
        for message in work.messages:
            event = event_of(message)
            if (act := act_of(event, self._company(), if_said=True)) is None:
                continue
            try:
                if await self._take(handle, event, act) or await self._skip(handle, event, act):
                    work.finish([message.id])
            except StoreUnavailable as error:
                log.warning("answer_not_recorded", seat=handle, error=str(error))
                return Defer(UNRECORDED, retry_after_s=AGAIN_S)
        return None

    async def take_ahead(self, handle: str, conversations: Set[str], fence: Fence | None) -> None:
        """Take a yes or no that waits in the mailbox of a paused, held or busy seat.

        Only a conversation's oldest message counts, so that no answer overtakes other words."""
        host = self._host
        oldest: dict[str, Event] = {}
        for message in await host.broker.peek(topics.inbox_of(handle), MAX_BATCH):
            with suppress(CorruptEvent):
                event = decode(message.body)
                if self._clock.now() - message.at >= LEFT_TO_SEAT:
                    oldest.setdefault(conversation_identity(event), event)
        for event in (oldest[name] for name in conversations if name in oldest):
            act = act_of(event, self._company(), if_said=True)
            if act is None or wording.read_answer(act.said).answer == "text":
                continue
            if await self._take(handle, event, act, is_quiet=True):
                now = self._clock.now()
                await host.ledger.record(
                    handle, [event.id], turn_id="", node=host.node_id, at=now, fence=fence
                )

    async def _take(self, handle: str, event: Event, act: Act, *, is_quiet: bool = False) -> bool:
        waiting = [run for run in self._runs.of(handle) if run.request and not run.over]
        if not waiting or (said := self._said_to(handle, act)) is None:
            return False
        run = next((run for run in waiting if _may_answer(run, event, act, said)), None)
        if run is None or not (said.run_id or _is_only(run, await self._runs.all(), event, said)):
            if not is_quiet:
                await self._say_still_open(waiting, event, act, said)
            return False
        verdict = Verdict(
            answer=said.answer,
            at=self._clock.now(),
            by=act.person or act.operator,
            text=said.text,
            event_id=event.id,
        )
        try:
            await decide(self._runs, run, verdict)
        except (NoRun, IllegalInput):
            return False
        return True

    def _said_to(self, handle: str, act: Act) -> wording.Answer | None:
        may_answer = act.operator or act.person in self._company().approvers_of(handle)
        return wording.read_answer(act.said) if may_answer else None

    async def _say_still_open(
        self, waiting: Sequence[Run], event: Event, act: Act, said: wording.Answer
    ) -> None:
        """A loop's question needs no such word, because any act of a person ends it."""
        asked = [run for run in waiting if act.person in run.of and _was_open(run, event)]
        if not asked or not wording.is_like_an_answer(act.said):
            return
        named = [run for run in await self._runs.all() if run.run_id == said.run_id]
        meant = {run.run_id for run in named if _was_open(run, event)}
        for run in asked:
            if run.request and run.request.kind != "loop" and meant <= {run.run_id}:
                await self._notifier.still_open(run, run.request, act.person, event.id)

    async def _skip(self, handle: str, event: Event, act: Act) -> bool:
        """Whether the message belongs to another seat's question. If so, record the skip."""
        if act.agent:
            asker = act.agent if wording.is_notice(act.agent, act.said) else ""
        else:
            asker = await self._answered_seat(handle, event, act)
        if not asker or event.value("why", str, "") == "addressed":
            return False
        body = NotificationSkipped(
            reason=QUESTION_OF_ANOTHER,
            detail=f"a question of {asker} to a person, or its answer, wakes no other seat",
            source_type=event.source,
            delivery=event.value("delivery", str, ""),
            recipients=(handle,),
        )
        id = derived_id(event.id, "skip")
        now = self._clock.now()
        trace = event.trace.child()
        self._queue.record_soon(
            Event.new(
                types.NOTIFICATION_SKIPPED,
                id=id,
                at=now,
                trace=trace,
                source=event.source,
                body=body,
            )
        )
        return True

    async def _answered_seat(self, handle: str, event: Event, act: Act) -> str:
        """Return the other seat that takes this message for a yes or no, or ''."""
        if not (act.person or act.operator):
            return ""
        if (said := wording.read_answer(act.said)).answer == "text":
            return ""
        runs = await self._runs.all()
        answered = (
            run.handle
            for run in runs
            if run.handle != handle
            and run.request is not None
            and _may_answer(run, event, act, said)
            and (said.run_id or _is_only(run, runs, event, said))
        )
        return next(answered, "")


def _is_only(run: Run, runs: Sequence[Run], event: Event, said: wording.Answer) -> bool:
    """Whether the answer can mean no other request, of any seat, that was open at the time.

    All seats of a conversation receive the message, and one "yes" must not release two calls.
    """
    return not any(
        (other.handle, other.run_id) != (run.handle, run.run_id)
        and _was_open(other, event)
        and other.request is not None
        and (said.answer != "text" or other.request.kind == "question")
        for other in runs
    )


def _may_answer(run: Run, event: Event, act: Act, said: wording.Answer) -> bool:
    """An operator's comment approves no tool call, because its assistant may have written it."""
    assert run.request is not None
    return (
        (act.person in run.of or (bool(act.operator) and run.request.kind != "approval"))
        and _was_open(run, event)
        and said.run_id in ("", run.run_id)
        and (said.answer != "text" or run.request.kind == "question")
    )


def _was_open(run: Run, event: Event) -> bool:
    """Whether the run was open in the event's conversation when the event arrived."""
    identity = conversation_identity(event)
    return (
        bool(identity)
        and run.origin.conversation_identity == identity
        and run.opened_at < event.timestamp
        and (run.end is None or run.end.at >= event.timestamp)
    )

"""The pipeline step that takes a person's answer out of a conversation."""

from __future__ import annotations

from collections.abc import Sequence, Set
from contextlib import suppress
from datetime import timedelta
from typing import Final

import structlog

from actors.delivery import MAX_BATCH, Defer, ReceivedMessage
from actors.fleet.lease import Fence
from crewlet import topics
from crewlet.agents.memory.log_state import LogState
from crewlet.broker.queue.decode import conversation_identity, event_of
from crewlet.errors import CorruptEvent, StoreUnavailable
from crewlet.events import Event, decode, types
from crewlet.events.bodies import NotificationSkipped
from crewlet.events.ids import derived_id
from crewlet.features.approvals import chat, grammar, wording
from crewlet.features.approvals.names import hides_other_mention, own_names_in
from crewlet.features.approvals.notify import Notifier
from crewlet.features.feature import Host
from crewlet.inbound.acts import Act, act_of
from crewlet.sources import Notification
from crewlet.sources.mentions import has_question
from crewlet.sources.native import TRACKER
from crewlet.sources.skip_reasons import QUESTION_OF_ANOTHER
from crewlet.turns.ledger import TAKEN
from crewlet.turns.pending import PendingTurn
from crewlet.turns.runs.active import NoRun
from crewlet.turns.runs.publication import MERGE, publication_of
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


def verdict_from(event: Event, run: Run | None) -> Verdict | None:
    """Return the verdict that this message has given. A crash before its ack delivers it again."""
    verdict = run.request.verdict if run and run.request else None
    return verdict if verdict and verdict.event_id == event.id else None


class TakeVerdicts:
    """Stores the answers of approvers, which start no turn.

    Nor do another seat's question and its yes or no wake a seat that they do not address. Does no
    I/O at the first delivery of a message that is neither, unless the seat has an open request.

    On an item, checks/comments.py takes the answer to a request to merge.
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
            act = act_of(event, self._company(), if_said=True)
            is_next = message.id == work.messages[0].id
            try:
                await self._note_question(handle, event, work.partition.fence)
                if act is None:
                    continue
                if (
                    await self._was_taken(handle, message, act)
                    or await self._take(handle, event, act, is_next=is_next)
                    or await self._skip(handle, event, act)
                ):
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
            if act is None or not _may_be_verdict(act):
                continue
            if await self._take(handle, event, act, explains=False):
                await self._record(handle, [event.id], fence)

    async def _was_taken(self, handle: str, message: ReceivedMessage, act: Act) -> bool:
        """Any words can answer a question, so each later delivery is looked up.

        A yes or no always is, because a free requeue does not count as a delivery."""
        if message.delivery.count == 1 and not _may_be_verdict(act):
            return False
        runs = filter(_is_taken_here, await self._runs.all(handle))
        return any(verdict_from(event_of(message), run) for run in runs)

    async def _take(
        self, handle: str, event: Event, act: Act, *, explains: bool = True, is_next: bool = True
    ) -> bool:
        waiting = [run for run in self._runs.of(handle) if _is_taken_here(run) and not run.over]
        if not waiting or not (act.operator or act.person in self._company().approvers_of(handle)):
            return False
        if (answered := await self._answered(waiting, event, act, is_next=is_next)) is None:
            if explains:
                await self._say_still_open(waiting, event, act)
            return False
        run, said = answered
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

    async def _answered(
        self, runs: Sequence[Run], event: Event, act: Act, *, is_next: bool = True
    ) -> tuple[Run, grammar.Answer] | None:
        """Return the one of `runs` that the message answers, and how."""
        for run in (one for one in runs if _was_open(one, event)):
            said = await self._said_to(run, event, act, is_next=is_next)
            if _may_answer(run, act, said):
                is_clear = said.run_id or _is_only(run, await self._runs.all(), event, said)
                return (run, said) if is_clear else None
        return None

    async def _said_to(self, run: Run, event: Event, act: Act, *, is_next: bool) -> grammar.Answer:
        assert run.request is not None
        if run.request.kind != "approval":
            return grammar.read_answer(act.said)
        names = own_names_in(event, act.said, self._company(), run.handle)
        read = grammar.read_comment(act.said, names, for_tool=run.request.tool != MERGE)
        if read.meaning in ("yes", "go-ahead") and hides_other_mention(event, names):
            return grammar.Answer("text", act.said)
        is_models = run.request.tool == MERGE and self._host.is_agent_or_program(run.handle)
        names_it = grammar.has_typed_id(act.said) if is_models else bool(read.run_id)
        is_bare = read.meaning == "yes" and not names_it
        if is_bare and await self._may_be_for_another(run, act, is_next=is_next):
            return grammar.Answer("text", act.said)
        return grammar.answer_of(read)

    async def _may_be_for_another(self, run: Run, act: Act, *, is_next: bool) -> bool:
        """Whether a yes without an id may answer a colleague or the agent."""
        assert run.request is not None
        if await self._host.ledger.worked(run.handle, [_question_id(run, act.person)]):
            return True
        if run.request.tool != MERGE or not self._host.is_agent_or_program(run.handle):
            return False
        last = await self._last_turn(run)
        return not chat.merges(act.said, last, run.origin.triggers, is_next=is_next)

    async def _last_turn(self, run: Run) -> chat.LastTurn:
        """The log has the whole answer, and also a turn that came before the request opened."""
        if (agents := self._host.agents()) is None:
            return chat.LastTurn()
        state = LogState()
        rows = await agents.logs.reader(run.handle, run.origin.conversation_identity)
        for position, row in await rows.read():
            state.apply(position, row)
        if not state.event_ids:
            return chat.LastTurn()
        return chat.LastTurn(state.event_ids[-1], state.answer or state.draft or "")

    async def _note_question(self, handle: str, event: Event, fence: Fence | None) -> None:
        """After a person's question, the bare `yes` of any other person may answer that."""
        approvals = [
            run
            for run in self._runs.of(handle)
            if run.request and run.request.kind == "approval"
            if _is_taken_here(run) and _was_open(run, event)
        ]
        act = act_of(event, self._company()) if approvals else None
        if act is None or act.agent or act.is_bot or not has_question(_talk(event, act)):
            return
        ids = [_question_id(run, one) for run in approvals for one in run.of if one != act.person]
        if ids:
            await self._record(handle, ids, fence)

    async def _record(self, handle: str, ids: Sequence[str], fence: Fence | None) -> None:
        await self._host.ledger.record(
            handle,
            ids,
            turn_id="",
            node=self._host.node_id,
            at=self._clock.now(),
            fence=fence,
            result=TAKEN,
        )

    async def _say_still_open(self, waiting: Sequence[Run], event: Event, act: Act) -> None:
        """A loop's question needs no such word, because any act of a person ends it."""
        asked = [run for run in waiting if act.person in run.of and _was_open(run, event)]
        if not asked or not (grammar.is_like_an_answer(act.said) or _is_yes(act)):
            return
        run_id = grammar.read_answer(act.said).run_id
        named = [run for run in await self._runs.all() if run.run_id == run_id]
        meant = {run.run_id for run in named if _was_open(run, event)}
        for run in asked:
            if run.request and run.request.kind != "loop" and meant <= {run.run_id}:
                await self._notifier.still_open(
                    run, run.request, act.person, event.id, is_namesake=_is_namesake(run, act)
                )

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
        if not _may_be_verdict(act):
            return ""
        others = [run for run in await self._runs.all() if run.handle != handle]
        answered = await self._answered([*filter(_is_taken_here, others)], event, act)
        return answered[0].handle if answered and answered[1].answer != "text" else ""


def _is_taken_here(run: Run) -> bool:
    if run.request is None:
        return False
    if run.request.tool != MERGE or not run.origin.conversation_identity.startswith(f"{TRACKER}:"):
        return True
    asked = publication_of(MERGE, run.request.arguments)
    return asked is None or not asked.landing  # 0.3.1 has asked, which had no landings


def _may_be_verdict(act: Act) -> bool:
    if not (act.person or act.operator):
        return False
    read = grammar.read_comment(act.said, grammar.names_in(act.said))
    answers = (grammar.answer_of(read), grammar.read_answer(act.said))
    return any(one.answer != "text" for one in answers)


def _is_yes(act: Act) -> bool:
    return grammar.read_comment(act.said, grammar.names_in(act.said)).meaning == "yes"


def _talk(event: Event, act: Act) -> str:
    """A review and a guest's comment answer nothing, but they can ask."""
    found = event.value("notification", Notification, None)
    if act.said or found is None or not act.is_talk:
        return act.said
    return found.body.replace(found.subject, "", 1)


def _question_id(run: Run, person: str) -> str:
    """It is in the ledger once another person than this one has asked something."""
    return derived_id(run.run_id, run.opened_at.isoformat(), "question", person)


def _is_only(run: Run, runs: Sequence[Run], event: Event, said: grammar.Answer) -> bool:
    """Whether the answer can mean no other request, of any seat, that was open at the time.

    All seats of a conversation receive the message, and one "yes" must not release two calls.
    A question comes before a request to merge on its item.
    """
    is_approval = run.request is not None and run.request.kind == "approval"
    return not any(
        (other.handle, other.run_id) != (run.handle, run.run_id)
        and _was_open(other, event)
        and other.request is not None
        and (is_approval or _is_taken_here(other))
        and (said.answer != "text" or other.request.kind == "question")
        for other in runs
    )


def _is_namesake(run: Run, act: Act) -> bool:
    """Whether the person's name bars their yes. That includes calls, as a tool may merge."""
    assert run.request is not None
    return run.request.kind == "approval" and act.namesake_of == run.handle


def _may_answer(run: Run, act: Act, said: grammar.Answer) -> bool:
    """An operator's comment approves no tool call, because its assistant may have written it."""
    assert run.request is not None
    if said.answer == "yes" and _is_namesake(run, act):
        return False
    return (
        (act.person in run.of or (bool(act.operator) and run.request.kind != "approval"))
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

"""Learns from finished turns.

Each turn is summarised in an `Episode`, which the seat can recall later. If something went wrong in
the turn, as when a person has corrected it, a model is also asked whether it holds a lesson.

That request is made only by the node that has created the episode. So a crash can lose a lesson,
but no request is paid for twice.
"""

from typing import Final, Literal

import structlog
from msgspec import structs

from actors.admin import Refused
from actors.failpoints import reached
from crewlet.agents.trust.insiders import RUN_EVENTS
from crewlet.errors import CorruptEvent, StoreUnavailable
from crewlet.events import Event
from crewlet.events.bodies import (
    EpisodeWritten,
    PersistDeciderCompleted,
    ReflectionCompleted,
    Skipped,
    TurnCompleted,
)
from crewlet.features.knowledge.learning import judgement
from crewlet.features.knowledge.learning.auxiliary import Auxiliary
from crewlet.features.knowledge.learning.episodes import (
    MAX_CALLS,
    MAX_CHARS,
    Episode,
    Episodes,
    learns,
)
from crewlet.features.knowledge.learning.events import publish
from crewlet.features.knowledge.learning.lesson import Lesson, Version, one_line
from crewlet.features.knowledge.learning.lessons import Lessons
from crewlet.features.knowledge.learning.signals import Evidence, Record, evidence_in
from crewlet.features.knowledge.learning.tally import Tally, Week, count
from crewlet.features.knowledge.learning.turn_record import record_of
from crewlet.framework.feature import Host
from crewlet.turns.context import root_of
from crewlet.turns.contract.turn import Turn

PRUNE_EVERY: Final = 20
"""A seat's old episodes are pruned once in this many turns."""

log = structlog.get_logger(__name__)


class Reflection:
    """Implements `Reflector`. It only logs errors, so that learning never makes a dead letter."""

    def __init__(
        self, host: Host, lessons: Lessons, episodes: Episodes, auxiliary: Auxiliary
    ) -> None:
        self._host = host
        self._lessons = lessons
        self._episodes = episodes
        self._auxiliary = auxiliary

    def reads(self, handle: str) -> bool:
        return learns(self._host, handle)

    async def reflect(self, handle: str, event: Event) -> None:
        turn = event.value("turn", Turn, None)
        if event.type != TurnCompleted.TYPE or turn is None or turn.seat.handle != handle:
            return
        try:
            await self._learn(turn, event.read(TurnCompleted))
        except (CorruptEvent, StoreUnavailable) as error:
            log.warning("reflection_lost", seat=handle, turn=turn.turn_id, error=str(error))
        except Exception:
            log.exception("reflection_failed", seat=handle, turn=turn.turn_id)

    async def _learn(self, turn: Turn, completed: TurnCompleted) -> None:
        """Store the turn's episode. If it is new and has a signal, ask a model for a lesson."""
        host = self._host
        handle = turn.seat.handle
        record = await record_of(host, turn, completed)
        evidence = list(evidence_in(record))
        episode = _episode(host, turn, completed, record, evidence)
        skipped: Skipped = "duplicate"
        if await self._episodes.add(handle, episode):
            reached("memory_after_episode")
            body = EpisodeWritten(agent_role=handle, turn_id=turn.turn_id, signals=episode.signals)
            publish(host, body, turn)
            if not (skipped := await self._count_turn(handle, episode, record)):
                skipped = await self._extract_lesson(turn, completed.tools, record, evidence[0])
        if evidence:
            signal = evidence[0].signal
            what = f"skipped ({skipped})" if skipped else "completed"
            done = ReflectionCompleted(
                agent_role=handle,
                turn_id=turn.turn_id,
                signal=signal,
                skipped=skipped,
                summary=f"{handle}: reflection on a {signal} {what}",
            )
            publish(host, done, turn)

    async def _count_turn(self, handle: str, episode: Episode, record: Record) -> Skipped:
        """Add the turn to the seat's counts. Return why no model is asked about it, or ''."""
        settings = self._host.company().learning.get(handle)
        skipped: Skipped = ""
        if not (episode.signals and settings and settings.reflect):
            skipped = "off"
        elif not await self._auxiliary.has_room(handle):
            skipped = "budget"

        def add(tally: Tally, week: Week) -> None:
            tally.turns += 1
            tally.requests += not skipped
            week.turns += 1
            week.corrections += "correction" in episode.signals
            week.failed_calls += sum(call.failed for call in record.calls)
            week.cost_usd += episode.cost_usd
            week.cost_guessed |= episode.cost_guessed

        tally = await count(self._host, handle, add)
        if tally.turns % PRUNE_EVERY == 0:
            await self._episodes.prune(handle)
        return skipped or ("cap" if settings and tally.requests > settings.max_per_day else "")

    async def _extract_lesson(
        self, turn: Turn, tools: tuple[str, ...], record: Record, evidence: Evidence
    ) -> Skipped:
        """Ask the model for a lesson, and store it. Return why the request was not made, or ''."""
        handle = turn.seat.handle
        lessons = await self._lessons.for_model(handle)
        answer = await self._auxiliary.ask(
            handle,
            "reflection",
            judgement.INSTRUCTIONS,
            judgement.request_for(evidence, tools, lessons),
            max_tokens=judgement.MAX_OUTPUT_TOKENS,
            about=turn,
        )
        reached("memory_after_request")
        if not answer.skipped:
            body = PersistDeciderCompleted(
                agent_role=handle, turn_id=turn.turn_id, signal=evidence.signal, decision="none"
            )
            try:
                if found := judgement.lesson_in(answer.text, evidence, tools, lessons):
                    state = await self._store_lesson(turn, record, evidence, found)
                    body = structs.replace(body, decision=state, lesson=f"{handle}/{found.key}")
            except Refused as error:
                body = structs.replace(body, decision="dropped", reason=str(error))
            publish(self._host, body, turn)

        def add(tally: Tally, week: Week) -> None:
            week.reflections += not answer.skipped
            week.reflection_usd += answer.cost_usd
            week.cost_guessed |= answer.cost_guessed

        await count(self._host, handle, add)
        return answer.skipped

    async def _store_lesson(
        self, turn: Turn, record: Record, evidence: Evidence, found: judgement.ExtractedLesson
    ) -> Literal["active", "proposed"]:
        """Store the lesson, and return whether it is active or only proposed.

        A new lesson is active at once if it comes from a correction, or if only insiders took part
        and the seat's lessons need no review. A change to an active lesson is always only proposed.
        """
        handle = turn.seat.handle
        needs_no_review = record.insiders and not self._host.company().reviews_lessons(handle)
        new = Version(
            state="active",
            text=found.text,
            source="agent",
            at=self._host.clock.now(),
            by=handle,
            turn_id=turn.turn_id,
            conversation=turn.conversation.conversation_identity,
            root=root_of(turn),
            quote=found.quote,
            tool=found.tool or "",
        )

        def apply_change(row: Lesson) -> Lesson:
            proposed = row.proposed(new)  # raises for a key that a person has refused
            at_once = row.active is None and (evidence.signal == "correction" or needs_no_review)
            return row.written(new) if at_once else proposed

        row, _ = await self._lessons.change(handle, found.key, apply_change, handle, turn)
        return "active" if new.says_the_same(row.active) else "proposed"


def _episode(
    host: Host, turn: Turn, completed: TurnCompleted, record: Record, evidence: list[Evidence]
) -> Episode:
    """Return the short record of a finished turn, with its texts cut and on one line."""

    def cut(text: str) -> str:
        return one_line(text[: 8 * MAX_CHARS])[:MAX_CHARS]

    calls = (f"{one.tool} {'failed' if one.failed else 'ok'}" for one in record.calls[-MAX_CALLS:])
    messages = " ".join(f"{event.subject} {event.body}" for event in turn.events)
    is_resumed = bool(turn.events) and turn.events[0].type in RUN_EVENTS
    return Episode(
        turn_id=turn.turn_id,
        at=host.clock.now(),
        conversation=turn.conversation.conversation_identity,
        root=root_of(turn),
        outcome=completed.outcome,
        input=cut(record.input if is_resumed else messages),
        answer=cut(completed.answer or ""),
        calls=tuple(calls),
        signals=tuple(one.signal for one in evidence),
        rounds=completed.spend.rounds,
        cost_usd=completed.spend.cost_usd,
        cost_guessed=completed.spend.guessed_rounds > 0,
    )

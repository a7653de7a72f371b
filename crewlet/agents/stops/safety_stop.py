"""Keeps a conversation stopped after its provider has stopped it as unsafe.

The code that sees the provider's answer sets `AttemptState.safety_stop`. From then on the attempt
makes no request and no tool call. The stop is stored as a note in the log, and later turns are
abandoned until a person writes in the conversation. The report tells a person, and the branch is
not merged without a person's approval.
"""

from collections.abc import Awaitable, Callable
from datetime import datetime
from typing import Final

import msgspec
import structlog
from msgspec import Struct

from crewlet.agents.conversation.memory.conversation_log import ConversationLog
from crewlet.agents.conversation.memory.handover import PROGRAM_SESSION, maker_of_branch, read_state
from crewlet.agents.conversation.transcripts.service import logs_of
from crewlet.agents.services import agents_of
from crewlet.agents.trust.exposure import message_in, words_of_verdict
from crewlet.agents.trust.insiders import from_insiders
from crewlet.agents.workspaces.service import conversation_of
from crewlet.company import Company
from crewlet.events import types
from crewlet.sources import native
from crewlet.sources.generic.rule import PREFIX
from crewlet.sources.github.ci import is_failed_run
from crewlet.sources.registry import contact_kind
from crewlet.storage.statelog.envelope import OPERATOR
from crewlet.turns.context import now_of
from crewlet.turns.contract.outcomes import reason_of
from crewlet.turns.contract.turn import Abandon, Outcome, Turn, TurnEvent, state_of

NOTE: Final = "safety_stop"

ENDED_HERE: Final = "safety_stop_ended"
"""The key of a note in a pull request's log, with the time of the stop of its branch's work.

It is set once a person has written in the pull request after that stop.
"""

STOPPED: Final = "the provider has stopped this conversation as unsafe, until a person writes in it"

log = structlog.get_logger(__name__)


class Stop(Struct, frozen=True):
    """The log's note. `words` are the provider's, and `events` those of the stopped turn."""

    words: str
    at: datetime
    events: tuple[str, ...]


def stop_in(note: str) -> Stop | None:
    return msgspec.json.decode(note, type=Stop) if note else None


def ends(stop: Stop, event: TurnEvent, company: Company) -> bool:
    """Whether the event lifts the stop: a person has written or acted here since the stop."""
    if (event.sent_at or event.timestamp) < stop.at or event.id in stop.events:
        return False
    if message_in(event, company) or words_of_verdict(event):
        return True
    if event.type != types.EXTERNAL_NOTIFICATION or event.metadata.get(native.BY_MACHINE):
        return False
    if native.is_native(event.source):
        is_about_another = event.metadata.get("reason") == native.UNBLOCKED
        return event.metadata.get("author_role") == OPERATOR and not is_about_another
    return _is_from_a_human_seat(event, company)


def _is_from_a_human_seat(event: TurnEvent, company: Company) -> bool:
    """Whether a human seat sent the event.

    Any other sender may be a machine that retries, or the outsider who has caused the stop.
    """
    kind = contact_kind(event.source)
    sender = company.by_contact(kind, event.sender) if kind and event.sender else None
    if sender is None or sender.is_agent:
        return False
    if event.source.startswith(PREFIX):  # a custom webhook has no better proof of its sender
        return True
    is_by_ci = is_failed_run(event.source, event.event_type, event.metadata)
    return not is_by_ci and from_insiders([event], company)


async def unless_stopped(
    turn: Turn, conversation: ConversationLog, work: Callable[[], Awaitable[Outcome]]
) -> Outcome:
    """Do a model's `work` on the turn. A safety stop before or during it abandons the turn.

    Of an abandoned turn, later turns get only the dialogue, such as its messages and posts. So the
    next request has none of that turn's reasoning.
    """
    state = state_of(turn)
    if stop := stop_in(conversation.note(NOTE)):
        if not _is_ended_by(turn, stop):
            return _abandoned(turn, stop)
        await conversation.set_note(NOTE, "")
    if stop := await _stop_of_branch(turn, conversation):
        if not _is_ended_by(turn, stop):
            return _abandoned(turn, stop)
        await conversation.set_note(PROGRAM_SESSION, "")  # it may be the stopped one
        await conversation.set_note(ENDED_HERE, stop.at.isoformat())
    try:
        outcome = await work()
        if not state.safety_stop:
            return outcome
    except Exception:
        if not state.safety_stop:
            raise
    stop = Stop(reason_of(state.safety_stop), now_of(turn), tuple(conversation.event_ids))
    log.warning("provider_stopped_conversation", seat=turn.seat.handle, words=stop.words)
    await conversation.set_note(NOTE, msgspec.json.encode(stop).decode())
    await conversation.set_note(PROGRAM_SESSION, "")
    return _abandoned(turn, stop)


def _is_ended_by(turn: Turn, stop: Stop) -> bool:
    agents = agents_of(turn)
    return agents is not None and any(ends(stop, one, agents.company()) for one in turn.events)


async def _stop_of_branch(turn: Turn, conversation: ConversationLog) -> Stop | None:
    """Return the stop of the conversation that has made the turn's branch, if it still holds.

    A pull request goes on with that conversation's work, so the stop applies to it too.
    """
    if (agents := agents_of(turn)) is None or state_of(turn).workspace is None:
        return None
    logs = logs_of(agents)
    with conversation.guarded():
        if not (maker := await maker_of_branch(logs, turn, conversation_of(turn))):
            return None
        state = await read_state(logs, turn.seat.handle, maker)
    stop = stop_in(state.notes.get(NOTE, ""))
    if stop is None or stop.at.isoformat() == conversation.note(ENDED_HERE):
        return None
    # The provider's words may quote that conversation, which can have fewer readers.
    return Stop("it has stopped the work that made this branch", stop.at, stop.events)


def _abandoned(turn: Turn, stop: Stop) -> Abandon:
    state = state_of(turn)
    state.safety_stop = stop.words
    state.guard = "abandoned"
    return Abandon(reason_of(f"{STOPPED}: {stop.words}"))

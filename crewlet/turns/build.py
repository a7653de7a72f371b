"""Builds the `Turn` that a handler receives, including its work item and its timeout."""

import re
from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any, Final

import msgspec
from msgspec import Struct

from actors.delivery import ReceivedMessage
from crewlet.broker.queue.decode import conversation_identity, event_of, partition_key
from crewlet.company import Seat
from crewlet.events import Trace, types
from crewlet.events.bodies import Basis, WorkItem
from crewlet.events.bodies.tasks import sent_at_of, task_id_of
from crewlet.events.ids import new_id
from crewlet.sources.native import POSITION, TRACKER, is_native
from crewlet.turns.contract.turn import Conversation, SeatView, Turn, TurnEvent
from crewlet.turns.messages.coalesce import Trigger
from crewlet.turns.messages.constituent import Constituent

_NUMBERED: Final[Mapping[str, re.Pattern[str]]] = {
    "jira": re.compile(r"(?P<project>[^\s-]+)-\d+"),
    "github": re.compile(r"(?P<project>[^\s#@]+)#\d+"),
    "gitea": re.compile(r"(?P<project>[^\s#@]+)#\d+"),
    TRACKER: re.compile(r"(?P<project>[^\s-]+)-\d+"),
    "gitlab": re.compile(r"(?P<project>[^\s#!&$@]+)[#!&]\d+"),
}
"""How each backend names a work item in a conversation identity. Commits, snippets, pages and chats
are conversations but not work items."""

_DISCUSSIONS: Final = frozenset({"discussion", "discussion_comment"})

_CARRIED: Final[Mapping[str, Basis]] = {
    types.RUN_COMPLETED: "resume",
    types.RUN_FAILED: "resume",
    types.A2A_REQUEST: "asked_by",
    types.A2A_MESSAGE: "asked_by",
}
"""The node's own events that carry the work item of the turn that caused them, with its basis."""


class Charge(Struct, frozen=True):
    """The work item that pays for a turn, and the rule that chose it. Both may be None."""

    work_item: WorkItem | None = None
    basis: Basis | None = None


NOTHING: Final = Charge()


def charge_of(constituents: Sequence[Constituent]) -> Charge:
    """Choose the work item: that of a resumed run, else that of the latest event that names one.

    `constituents` are the events of one turn, oldest first. They share one conversation. A resumed
    run comes first, so that its turn keeps the work item that it began with.
    """
    latest_first = reversed(constituents)
    for one in sorted(latest_first, key=lambda one: _CARRIED.get(one.type) != "resume"):
        basis = _CARRIED.get(one.type, "trigger")
        item = _read(one.metadata) if one.type in _CARRIED else _of_notification(one)
        if item is not None:
            return Charge(item, basis)
    return NOTHING


def _read(metadata: Mapping[str, Any]) -> WorkItem | None:
    """Return the work item that an event carries, or None if it is missing or malformed."""
    try:
        return msgspec.convert(metadata.get("work_item"), WorkItem | None)
    except msgspec.ValidationError:
        return None


def _of_notification(one: Constituent) -> WorkItem | None:
    """Derive the work item from a notification's conversation identity.

    The metadata tells Plane items from Plane pages, and GitHub discussions from issues.
    """
    if one.type != types.EXTERNAL_NOTIFICATION or _text(one.metadata, "event") in _DISCUSSIONS:
        return None
    source, _, local = _text(one.metadata, "conversation_identity").partition(":")
    if source == TRACKER and one.source != TRACKER:  # a custom webhook chooses its own metadata
        return None
    if source == "plane" and local and local == _text(one.metadata, "work_item"):
        return WorkItem(backend=source, id=local, project=_text(one.metadata, "project"))
    pattern = _NUMBERED.get(source)
    match = pattern.fullmatch(local) if pattern else None
    return (
        WorkItem(backend=source, id=local, key=local, project=match["project"]) if match else None
    )


def _text(metadata: Mapping[str, Any], key: str) -> str:
    value = metadata.get(key)
    return value if isinstance(value, str) else ""


def new_turn_id() -> str:
    return f"turn-{new_id()}"


def build_turn(
    messages: tuple[ReceivedMessage, ...],
    trigger: Trigger,
    *,
    seat: Seat,
    company: str,
    trace: Trace,
    deadline: datetime | None,
    turn_id: str = "",
    timeout_s: float = 0.0,
    resumed_ids: Sequence[str] = (),
) -> Turn:
    """Build one turn from the ordered messages of a conversation and their trigger."""
    first = event_of(messages[0])
    headrooms = [message.headroom for message in messages if message.headroom is not None]
    charge = charge_of(trigger.constituents)
    pairs = zip(messages, trigger.constituents, strict=True)
    events = tuple(turn_event(one, message) for message, one in pairs)
    own_ids = (event.task_id for event in events if event.task_id)
    return Turn(
        turn_id=turn_id or new_turn_id(),
        seat=SeatView(handle=seat.handle, name=seat.name, unit=seat.unit, goal=seat.goal),
        company=company,
        conversation=Conversation(
            partition_key=partition_key(first),
            conversation_identity=conversation_identity(first),
        ),
        events=events,
        work_item=charge.work_item,
        work_item_basis=charge.basis,
        digest=trigger.digest,
        recon=trigger.recon,
        addressed=trigger.addressed,
        delegation_depth=trigger.delegation.depth,
        delegation_chain=trigger.delegation.chain,
        parent_turn_id=trigger.delegation.parent_turn_id,
        headroom=min(headrooms) if headrooms else None,
        attempt=max(message.delivery.count or 1 for message in messages),
        traceparent=trace.traceparent,
        deadline=deadline,
        timeout_s=timeout_s,
        task_ids=tuple(dict.fromkeys((*resumed_ids, *own_ids))),
    )


def is_scheduled(messages: tuple[ReceivedMessage, ...]) -> bool:
    """Whether a schedule sets a timeout for one of these messages."""
    return any(_task_timeout_s(message) > 0 for message in messages)


def timeout_of(messages: tuple[ReceivedMessage, ...], timeout_s: float) -> float:
    """The turn's timeout in seconds: the handler's, or a scheduled task's if that is shorter."""
    return min([timeout_s, *(one for one in map(_task_timeout_s, messages) if one > 0)])


def _task_timeout_s(message: ReceivedMessage) -> float:
    """The timeout of a scheduled task; 0 for any other message."""
    event = event_of(message)
    return event.value("timeout_s", float, 0.0) if event.type == types.TASK_ASSIGNED else 0.0


def turn_event(one: Constituent, message: ReceivedMessage | None = None) -> TurnEvent:
    """Return an event as the handler sees it. `message` adds the facts of its delivery."""
    return TurnEvent(
        id=one.id,
        type=one.type,
        timestamp=one.timestamp,
        source=one.source,
        event_type=one.event_type,
        sender=one.sender,
        subject=one.subject,
        body=one.body,
        salient_body=one.salient_body,
        message=one.message,
        recon=one.recon,
        addressed=one.addressed,
        metadata=one.metadata,
        headroom=None if message is None else message.headroom,
        trigger_position=None if message is None else _position(message, one),
        description=one.description,
        task_id="" if message is None else task_id_of(event_of(message)),
        sent_at=None if message is None else sent_at_of(event_of(message)),
    )


def _position(message: ReceivedMessage, one: Constituent) -> str | None:
    """Return the state log position behind a notification of a built-in source, else None."""
    if one.type != types.EXTERNAL_NOTIFICATION or not is_native(one.source):
        return None
    return event_of(message).value(POSITION, str, "") or None

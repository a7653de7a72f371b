"""`Scope` says what belongs to a conversation that is being erased. No I/O.

Most stores are keyed by the ids of messages and turns, and not by conversation. So an erasure first
collects those ids, also of the colleagues' turns on the conversation's questions.

The stored `root` of a turn or an event names the conversation whose work it does, as
`HANDLE/CONVERSATION`. If a chat makes one seat ask another, the second seat's turn has that chat as
its root.
"""

import hashlib
from collections.abc import Iterable
from contextlib import suppress
from datetime import datetime
from typing import Any, Literal

import msgspec
from msgspec import Raw, Struct

from crewlet.events import types
from crewlet.sources.native import TRACKER

type Kind = Literal[
    "message",
    "open",
    "turn",
    "trace",
    "question",
    "log",
    "session",
    "lesson",
    "reader",
    "piece",
    "moved",
    "unreadable",
]
"""The kinds of `Part`, each with what the part's `id` is.

- `message` and `open` have an event's id. `open` is a message that was unfinished when found.
- `turn` and `trace` have the id of a turn and of its trace.
- `question` has the id of the channel of a question to a colleague.
- `log` has the name of a conversation's log.
- `session` has the id of an agent program's session.
- `lesson` has the digest of the id of a lesson that the conversation has taught.
- `reader` has the name of another log, which has a copy of such a lesson or of an episode.
- `piece` has the position in the broker of a log's last piece. A very long turn is stored in
  pieces, and the broker can only delete a seat's oldest ones.
- `moved` has the name of another log with older pieces than that. It is written again, unchanged.
- `unreadable` has the key of a damaged log, which may have a copy.
"""


class Part(Struct, frozen=True, order=True, array_like=True):
    """One thing that the seat `handle` has stored for the conversation, such as a turn or a log."""

    kind: Kind
    handle: str
    id: str


class _Payload(Struct, frozen=True):
    conversation_identity: str = ""
    recipient_handle: str = ""


class _Seat(Struct, frozen=True):
    handle: str = ""


class _Turn(Struct, frozen=True):
    turn_id: str = ""
    seat: _Seat = _Seat()
    conversation: _Payload = _Payload()


class _Change(Struct, frozen=True):
    conversation: str = ""


class _Record(Struct, frozen=True):
    changes: tuple[_Change, ...] = ()


class Mentions(Struct, frozen=True, gc=False):
    """The fields of an event that say which conversation, turn or message it is about.

    They decode much faster than the whole event. Event types keep the same fact in different
    fields, so read the seat, the conversation, the turn and the messages through the properties. A
    field is empty if the event lacks it. `erased` is true if its texts were removed already.
    """

    id: str
    type: str
    timestamp: datetime
    trace_id: str = ""
    payload: _Payload | None = None
    turn: _Turn | None = None
    turn_id: str = ""
    agent_role: str = ""
    conversation_key: str = ""
    root: str = ""
    channel_id: str = ""
    target: str = ""
    triggers: tuple[str, ...] = ()
    event_id: str = ""
    trigger_id: str = ""
    reply_id: str = ""
    url: str = ""
    vendor: str = ""
    lesson: Any = None
    lessons: Any = None
    state: Any = None
    text: Raw = Raw(b'""')
    erased: bool = False

    @property
    def seat(self) -> str:
        if self.turn is not None:
            return self.turn.seat.handle
        return self.agent_role or (self.payload.recipient_handle if self.payload else "")

    @property
    def conversation(self) -> str:
        nested = self.payload if self.turn is None else self.turn.conversation
        return self.conversation_key or (nested.conversation_identity if nested else "")

    @property
    def of_turn(self) -> str:
        """The id of the turn that the event is about, or ''."""
        return self.turn_id if self.turn is None else self.turn.turn_id

    @property
    def messages(self) -> list[str]:
        """The ids of the messages that the event refers to."""
        return [*self.triggers, *filter(None, (self.event_id, self.trigger_id, self.reply_id))]

    @property
    def names(self) -> list[str]:
        """The names and ids that the event mentions. A `Scope` that covers it has one of them."""
        root = self.root.partition("/")[2]
        names = [self.conversation, root, self.of_turn, self.channel_id, *self.messages]
        if self.lesson or self.lessons:
            names += [lesson_part(id).id for id in self.lesson_ids]
        return names + self.changed if self.vendor else names

    @property
    def lesson_ids(self) -> list[str]:
        """The ids of the lessons that the event names. An id may quote a conversation's text."""
        ids = self.lessons if isinstance(self.lessons, list) else [self.lesson]
        return [id for id in ids if isinstance(id, str) and id]

    @property
    def changed(self) -> list[str]:
        """For a recorded notification of the tracker, the conversations of the changed items."""
        if self.type != types.INBOUND_DELIVERY or self.vendor != TRACKER:
            return []
        with suppress(msgspec.MsgspecError):  # a long body was cut, and is no valid JSON
            record = msgspec.json.decode(msgspec.json.decode(self.text, type=str), type=_Record)
            return [change.conversation for change in record.changes]
        return []


_mentions = msgspec.json.Decoder(Mentions)


def mentions_in(body: bytes) -> Mentions | None:
    """Decode an event. Return None if its fields have other types, as a user's own event may."""
    try:
        return _mentions.decode(body)
    except msgspec.MsgspecError, UnicodeDecodeError:
        return None


def lesson_part(id: str) -> Part:
    """Return the part for a lesson whose id is `HANDLE/KEY`.

    The part has only a digest, because parts are stored and the key may quote the conversation.
    """
    digest = hashlib.sha256(id.encode(errors="replace")).hexdigest()[:32]
    return Part("lesson", id.partition("/")[0], digest)


class Scope:
    """What is known to belong to the `conversation` of the seat `handle`, up to the time `at`.

    `parts` grows as more is found; `messages`, `turns`, `questions` and `lessons` have its ids by
    kind, and `names` has them all with the conversation's name. With an empty `handle`, it covers
    that conversation at every seat, as for an item of the tracker.
    """

    def __init__(
        self, handle: str, conversation: str, at: datetime, parts: Iterable[Part] = ()
    ) -> None:
        self.handle = handle
        self.conversation = conversation
        self.at = at
        self.parts: set[Part] = set()
        self.messages: set[str] = set()
        self.turns: set[str] = set()
        self.questions: set[str] = set()
        self.lessons: set[str] = set()
        self.names = {conversation}
        self.rows: dict[str, set[str]] = {}
        """Only on the node that leads the erasure: the keys found in each table's index."""
        self.add(*parts)

    def add(self, *parts: Part) -> None:
        parts = tuple(one for one in parts if one.id)  # an empty id would match other work
        self.parts.update(parts)
        self.names.update(one.id for one in parts)
        self.messages.update(one.id for one in parts if one.kind in ("message", "open"))
        self.turns.update(one.id for one in parts if one.kind == "turn")
        self.questions.update(one.id for one in parts if one.kind == "question")
        self.lessons.update(one.id for one in parts if one.kind == "lesson")

    def copy(self, at: datetime | None = None) -> Scope:
        return Scope(self.handle, self.conversation, at or self.at, self.parts)

    def follow(self, event: Mentions) -> None:
        """Add the turn or question that this event starts, if it belongs to the conversation.

        A node does this for the events in its own store, because the broker may no longer have
        them.
        """
        seat = event.seat
        if event.type == types.A2A_CHANNEL_OPENED and event.turn_id in self.turns:
            self.add(Part("question", event.target, event.channel_id))
        if event.type != types.AGENT_TURN_STARTED or event.turn_id in self.turns:
            return
        is_own = self.is_own(seat, event.conversation) or self.is_root(event.root)
        if is_own and (event.timestamp <= self.at or not self.messages.isdisjoint(event.triggers)):
            self.add(Part("turn", seat, event.turn_id))
            self.add(*(Part("message", seat, id) for id in event.triggers))

    def forget_message(self, handle: str, id: str) -> None:
        """Drop an ended message whose id another conversation has reused. An open one stays."""
        self.parts.discard(Part("message", handle, id))
        if Part("open", handle, id) not in self.parts:
            self.messages.discard(id)

    def of(self, *kinds: Kind) -> list[tuple[str, str]]:
        """The seat and the id of each part of these kinds."""
        return sorted({(one.handle, one.id) for one in self.parts if one.kind in kinds})

    @property
    def seats(self) -> list[str]:
        return sorted({one.handle for one in self.parts})

    @property
    def held(self) -> tuple[str, ...]:
        """The seats that have the conversation's lessons, or logs that must be written again."""
        return tuple(sorted({handle for handle, _ in self.of("lesson", "reader", "moved")}))

    def is_own(self, handle: str, conversation: str) -> bool:
        """Whether this seat's conversation is the erased one itself."""
        return conversation == self.conversation and self.handle in ("", handle)

    def is_root(self, root: str) -> bool:
        """Whether work with this `root`, as `HANDLE/CONVERSATION`, began in the erased one."""
        handle, _, conversation = root.partition("/")
        return self.is_own(handle, conversation)

    def covers(self, event: Mentions) -> bool:
        """Whether the event belongs to the erased conversation.

        An event after `at` begins a new conversation with the same name. It is covered only if it
        is a known message, or is about a known turn or question.
        """
        if event.of_turn in self.turns or event.channel_id in self.questions:
            return True
        # An event of any conversation that names an erased lesson may quote that lesson.
        if self.lessons and any(lesson_part(id) in self.parts for id in event.lesson_ids):
            return True
        is_own = self.is_own(event.seat, event.conversation) or self.is_root(event.root)
        if is_own or self.conversation in event.changed:
            return event.timestamp <= self.at or event.id in self.messages
        # An event of another conversation or turn is not covered, even if it names a known message:
        # a task's id is free again after a week, so both conversations may have used it.
        if event.conversation or event.of_turn:
            return False
        return not self.messages.isdisjoint(event.messages)

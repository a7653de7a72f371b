"""The rows of a conversation log. They are stored as JSON, so changes may only add fields."""

from __future__ import annotations

from datetime import datetime
from typing import Any, Final, Literal, TypeAlias

from msgspec import Struct, field

Message: TypeAlias = dict[str, Any]
"""A chat message in OpenAI's shape."""

MARK: Final = "crewlet"
"""The key of a message under which crewlet keeps its own fields. It is never sent."""

SYSTEM: Final = "system"
"""The note with the system text of the requests that follow it."""

TOOLS: Final = "tools"
"""The note with the tools that those requests offer: one definition a line, as JSON."""

Status: TypeAlias = Literal["begun", "succeeded", "failed", "unknown"]


class Write(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A writing call and what is known of its outcome.

    `position` is that of its `begun` row, and `result_position` that of its result (0: none).
    `digest` identifies the tool and its arguments; `arguments` is a short form for display.
    """

    position: int
    tool: str
    digest: str
    arguments: str
    key: str
    status: Status
    result: str = ""
    result_position: int = 0


class TurnSummary(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What remains of an earlier turn. `answer` is None if it did not finish.

    `refused` says why its last request was refused, if it was."""

    at: datetime
    turn_id: str = ""
    event_ids: tuple[str, ...]
    received: str
    writes: tuple[Write, ...]
    answer: str | None
    refused: str = ""
    sent_at: datetime | None = None


class _Row(Struct, frozen=True, kw_only=True, omit_defaults=True, tag_field="row"):
    pass


class Start(_Row, frozen=True, kw_only=True, tag="start"):
    """Starts a turn. It holds all that is kept of earlier rows, so reading starts here.

    `earlier` summarises the earlier turns. `previous` has the messages that a model keeps, which
    take the place of the last `whole` summaries.
    `trusted`: none of those turns was exposed (`crewlet.agents.trust.exposure`).
    """

    at: datetime
    earlier: tuple[TurnSummary, ...] = ()
    previous: tuple[Message, ...] = ()
    whole: int = 1
    notes: dict[str, str] = field(default_factory=dict)
    trusted: bool = False


class Events(_Row, frozen=True, kw_only=True, tag="events"):
    """Events that joined the turn, with the user message that presents them.

    `trusted`: people or schedules wrote all of that message. If not, `words` may repeat the part
    that a person of the company wrote. `sent_at` is the time of its newest task with an id.
    `writes` are those of earlier attempts at these events, with their whole results."""

    turn_id: str
    ids: tuple[str, ...]
    text: str
    insiders: bool
    trusted: bool = False
    words: str = ""
    sent_at: datetime | None = None
    writes: tuple[Write, ...] = ()


class Said(_Row, frozen=True, kw_only=True, tag="message"):
    """A message of the model, or one to it."""

    message: Message


class Begun(_Row, frozen=True, kw_only=True, tag="begun"):
    """Written before a writing call. `key` is its idempotency key."""

    tool: str
    digest: str
    arguments: str
    key: str


class Result(_Row, frozen=True, kw_only=True, tag="result"):
    """The outcome of the call that was begun at position `begun`."""

    begun: int
    status: Status
    text: str
    exit_code: int = 0


class Replaced(_Row, frozen=True, kw_only=True, tag="replaced"):
    """Compaction: `messages` take the place of the first `count` messages."""

    count: int
    messages: tuple[Message, ...]


class Note(_Row, frozen=True, kw_only=True, tag="note"):
    """A small value that outlives the turn, such as a program's session id."""

    key: str
    text: str


class Output(_Row, frozen=True, kw_only=True, tag="output"):
    """What a program said or did with its own tools. It is for people; no model reads it.

    A `call` has its arguments as `text`, and its `result` the same `call`. `place` is the start of
    the program and the row's number in its output, so that an adopted run repeats no row.
    """

    kind: Literal["text", "call", "result", "note"]
    text: str
    tool: str = ""
    call: str = ""
    status: Status | None = None
    place: tuple[str, int] | None = None


class End(_Row, frozen=True, kw_only=True, tag="end"):
    """Ends the turn. If it was stopped or abandoned, `answer` is None.

    `work` is the node's own line about the turn's checkout, and `verdict` that of its check.
    `short_work` stands above a posted answer in place of `work`, if it is not empty."""

    answer: str | None
    work: str = ""
    verdict: str = ""
    work_failed: bool = False
    short_work: str = ""


Row: TypeAlias = Start | Events | Said | Begun | Result | Replaced | Note | Output | End

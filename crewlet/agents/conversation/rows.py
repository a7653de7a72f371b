"""The rows of a conversation log. They are stored as JSON, so changes may only add fields.

Rows refer to each other by their positions in the log.
"""

from datetime import datetime
from typing import Any, Final, Literal

from msgspec import Struct, field

type Message = dict[str, Any]
"""A chat message in OpenAI's shape."""

METADATA: Final = "crewlet"
"""The key of a message under which crewlet keeps its own fields. It is never sent."""

SYSTEM: Final = "system"
"""The note with the system text of the requests that follow it."""

TOOLS: Final = "tools"
"""The note with the tools that those requests offer: one definition a line, as JSON."""

type MessageCode = Literal[
    "", "last_answer", "unreadable_call", "were_answered", "description", "question_result"
]

type Status = Literal["begun", "succeeded", "failed", "unknown"]


class Write(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A writing call and what is known of its outcome.

    - `position` is the position of its `Begun` row.
    - `digest` identifies the tool and its arguments.
    - `arguments` is a short form for display.
    - `key` is its idempotency key.
    - `result_position` is the position of its `Result` row, or 0 if it has none.
    - `by_code` means that a user's Python code made it, and no model.
    - `step` is the key of the `turn.step` inside which it was made, or '' for none. It is None if
      that was not recorded, as for a handler that has no steps.
    - `is_refused` means that it was not made, because a person refused it or did not answer.
    """

    position: int
    tool: str
    digest: str
    arguments: str
    key: str
    status: Status
    result: str = ""
    result_position: int = 0
    by_code: bool = False
    step: str | None = None
    is_refused: bool = False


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

    - `earlier` summarises the earlier turns.
    - `previous` has the messages of the latest turns, for a model that keeps them.
    - `whole` is the number of those turns. Their messages take the place of their summaries.
    - `notes` has the notes of the earlier turns, by key.
    - `trusted` means that no earlier turn was exposed to text that a stranger may have written
      (`crewlet.agents.trust.exposure`).
    """

    at: datetime
    earlier: tuple[TurnSummary, ...] = ()
    previous: tuple[Message, ...] = ()
    whole: int = 1
    notes: dict[str, str] = field(default_factory=dict)
    trusted: bool = False


class Events(_Row, frozen=True, kw_only=True, tag="events"):
    """Events that joined the turn.

    - `ids` are the ids of the events, and `text` is the user message that presents them.
    - `insiders` means that only seats, schedules or operators of the company sent them.
    - `trusted` means that people or schedules wrote all of `text`.
    - `words` may repeat the part of an untrusted `text` that a person of the company wrote.
    - `sent_at` is the time of the newest task with an id among the events.
    - `writes` are the writing calls of earlier attempts at these events, with their whole results.
    - `root` is set in a log without a conversation: the one that its question serves, or ''.
    """

    turn_id: str
    ids: tuple[str, ...]
    text: str
    insiders: bool
    trusted: bool = False
    words: str = ""
    sent_at: datetime | None = None
    writes: tuple[Write, ...] = ()
    root: str | None = None


class Said(_Row, frozen=True, kw_only=True, tag="message"):
    """A message of the model, or one to it."""

    message: Message


class Begun(_Row, frozen=True, kw_only=True, tag="begun"):
    """Written before a writing call, or in place of one that was refused. See `Write`."""

    tool: str
    digest: str
    arguments: str
    key: str
    by_code: bool = False
    step: str | None = None
    is_refused: bool = False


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
    """What an agent program said, or did with its own tools. It is for people; no model reads it.

    - `text` has the tool's arguments if the kind is `call`.
    - `call` is the id that a row of the kind `call` shares with its `result`.
    - `cursor` identifies the start of the program, and gives the row's number in its output. A node
      that takes over a running program uses it to log no row twice.
    """

    kind: Literal["text", "call", "result", "note"]
    text: str
    tool: str = ""
    call: str = ""
    status: Status | None = None
    cursor: tuple[str, int] | None = field(default=None, name="place")


class End(_Row, frozen=True, kw_only=True, tag="end"):
    """Ends the turn.

    - `answer` is None if the turn was stopped or abandoned.
    - `work` is the node's own line about the turn's git checkout.
    - `verdict` is the result of the check of that work, such as `passed`.
    - `short_work` stands above a posted answer in place of `work`, if it is not empty.
    """

    answer: str | None
    work: str = ""
    verdict: str = ""
    work_failed: bool = False
    short_work: str = ""


type Row = Start | Events | Said | Begun | Result | Replaced | Note | Output | End

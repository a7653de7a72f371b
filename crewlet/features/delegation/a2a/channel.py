"""`Channel`, the record of one seat's question to another, and its state machine. No I/O.

When A asks B, the channel is `open`. Once B's answer is stored (`AnswerStored`), it is `answered`.
Once that answer is in A's inbox (`AnswerDelivered`), it is `closed`.

`step` returns the channel after an input. An input that the state does not allow raises an error.
"""

import hashlib
import re
from collections.abc import Callable, Mapping
from datetime import datetime
from typing import Any, Final, Literal

from msgspec import Struct
from msgspec.structs import replace

from crewlet.errors import ReplyRefused
from crewlet.events import Trace
from crewlet.events.bodies import WorkItem
from crewlet.events.bodies.tasks import TaskRef
from crewlet.turns.context import AnswerRow

_ID: Final = re.compile(r"a2a-([0-9a-f]{12}|[0-9a-f]{20})")

type State = Literal["open", "answered", "closed"]
"""open: no reply yet. answered: a reply is stored but may not have reached the asker. closed: the
asker has the reply or cannot receive one."""


class ChannelReply(Struct, frozen=True, kw_only=True):
    """The reply for the asker.

    `by` is the answering seat. It is empty if the system reports that no answer will come. `epoch`
    is the epoch of that seat's lease: if two nodes answer, the later epoch wins. `proof` is the id
    of an event of the answering turn. Once the completion ledger has it, that turn has completed.
    `has_failed` means that the turn was stopped or given up, and that `text` only says so.
    """

    text: str
    at: datetime
    trace: Trace
    by: str = ""
    turn_id: str = ""
    work_key: str = ""
    epoch: int = 0
    proof: str = ""
    has_failed: bool = False


class Channel(Struct, frozen=True, kw_only=True):
    """The stored record of a channel.

    The question (`brief`) and the answer are erased when it is closed.

    - `depth`, `chain`: how often, and by which seats, the work was handed on.
    - `turn_id`, `work_key`, `asked_in`, `work_item`: the asking turn, its events' key, its
      conversation and its item.
    - `for_chat`: a chat waits for the answer, perhaps through other seats.
    - `outsider`: the question serves an outsider's task.
    - `tasks`: the asker's tasks. The turn that reads the reply shares their stored steps.
    - `answer_row`: set if a Python handler has asked with `consult`. The answer is then stored in
      this row of its steps, and is not sent to its inbox.
    - `announced`: the event of the closing has been recorded.
    """

    id: str
    asker: str
    target: str
    brief: str
    opened_at: datetime
    trace: Trace
    depth: int
    chain: tuple[str, ...]
    turn_id: str
    work_key: str
    asked_in: str = ""
    work_item: WorkItem | None = None
    for_chat: bool = False
    outsider: bool = False
    tasks: tuple[TaskRef, ...] = ()
    root: str = ""
    """The conversation that it serves, perhaps through other questions."""
    state: State = "open"
    reply: ChannelReply | None = None
    reason: str = ""
    closed_at: datetime | None = None
    announced: bool = False
    answer_row: AnswerRow | None = None

    @property
    def participants(self) -> tuple[str, str]:
        return self.asker, self.target

    @property
    def count(self) -> int:
        """The number of messages: the question, plus the answer if a seat gave one."""
        return 2 if self.closed_by else 1

    @property
    def closed_by(self) -> str:
        """The seat that answered; empty if the system replied or there is no reply."""
        return self.reply.by if self.reply is not None else ""

    @property
    def given_up(self) -> bool:
        """Whether the system has reported that no answer will come."""
        return self.reply is not None and not self.reply.by

    @property
    def quiet_since(self) -> datetime:
        """The time of the last question or reply."""
        return self.opened_at if self.reply is None else max(self.opened_at, self.reply.at)

    @property
    def duration_s(self) -> float:
        """Seconds from opening to closing; 0 until the channel is closed."""
        return (self.closed_at - self.opened_at).total_seconds() if self.closed_at else 0.0


class AnswerStored(Struct, frozen=True):
    """A reply is ready: an answer, or the notice that none will come."""

    reply: ChannelReply


class AnswerDelivered(Struct, frozen=True):
    """The reply is in the asker's inbox, or that inbox no longer exists."""

    at: datetime


class Withdrawn(Struct, frozen=True):
    """The question could not be delivered, and the asking turn gets a refusal."""

    at: datetime
    reason: str


class Announced(Struct, frozen=True):
    """The closing event is in the event log."""


type Input = AnswerStored | AnswerDelivered | Withdrawn | Announced


class Illegal(Exception):
    """The state does not allow this input. It indicates a bug in crewlet, not in a handler."""


def step(channel: Channel, input: Input) -> Channel:
    """Return the channel after `input`, or the same object if nothing changes.

    Raises ReplyRefused for an answer that is not accepted, and Illegal for an impossible input.
    """
    transition = TRANSITIONS.get((channel.state, type(input)))
    if transition is None:
        raise Illegal(f"{type(input).__name__} for {channel.id}, which is {channel.state}")
    return transition(channel, input)


def channel_id(asker: str, work_key: str, target: str, ordinal: int) -> str:
    """Derive the id of a turn's `ordinal`-th question. Every rerun of the turn gets the same id."""
    text = f"{asker}\0{work_key}\0{target}\0{ordinal}"
    return f"a2a-{hashlib.sha256(text.encode()).hexdigest()[:12]}"


def is_channel_id(text: str) -> bool:
    return _ID.fullmatch(text) is not None


# -- transitions -----------------------------------------------------------------------


def _store_reply(channel: Channel, input: AnswerStored) -> Channel:
    _check_participant(channel, input.reply)
    return replace(channel, state="answered", reply=input.reply)


def _replace_reply(channel: Channel, input: AnswerStored) -> Channel:
    """Replace a stored reply.

    An answer is final only once its turn has completed. Until then a rerun or the system may
    replace it. A reply from the system is always final.
    """
    reply = input.reply
    stored = channel.reply
    assert stored is not None
    _check_participant(channel, reply)
    if not stored.by:  # the system has given up on an answer
        if not reply.by:
            return channel
        raise ReplyRefused(too_late_message(channel))
    if reply.by and reply.epoch < stored.epoch:
        raise ReplyRefused(
            f"a later owner of {reply.by} has answered on channel {channel.id}: this answer "
            "comes from a turn that lost its seat"
        )
    return replace(channel, reply=reply)


def _close(channel: Channel, input: AnswerDelivered) -> Channel:
    """Close the channel and erase the delivered texts. The answering seat and turn are kept."""
    assert channel.reply is not None
    reason = "" if channel.reply.by else channel.reply.text
    reply = replace(channel.reply, text="")
    return _closed(replace(channel, reply=reply, reason=reason), input.at)


def _withdraw(channel: Channel, input: Withdrawn) -> Channel:
    return _closed(replace(channel, reason=input.reason), input.at)


def _closed(channel: Channel, at: datetime) -> Channel:
    """Close no earlier than the opening time, because node clocks may differ."""
    closed_at = max(at, channel.opened_at)
    return replace(channel, state="closed", brief="", closed_at=closed_at)


def _refuse(channel: Channel, input: AnswerStored) -> Channel:
    """Refuse a seat's answer on a closed channel. A late notice of the system is ignored."""
    if not input.reply.by:
        return channel
    _check_participant(channel, input.reply)
    raise ReplyRefused(too_late_message(channel))


def _unchanged(channel: Channel, _: Input) -> Channel:
    return channel


def _announced(channel: Channel, _: Announced) -> Channel:
    return channel if channel.announced else replace(channel, announced=True)


TRANSITIONS: Final[Mapping[tuple[State, type[Input]], Callable[[Channel, Any], Channel]]] = {
    ("open", AnswerStored): _store_reply,
    ("open", Withdrawn): _withdraw,
    ("answered", AnswerStored): _replace_reply,
    ("answered", AnswerDelivered): _close,
    ("closed", AnswerStored): _refuse,
    ("closed", AnswerDelivered): _unchanged,
    ("closed", Withdrawn): _unchanged,
    ("closed", Announced): _announced,
}
"""The transition function for each allowed pair of state and input."""


def _check_participant(channel: Channel, reply: ChannelReply) -> None:
    if reply.by and reply.by != channel.target:
        raise ReplyRefused(
            f"channel {channel.id} is between {channel.asker} and {channel.target}: "
            f"{reply.by} was not asked, and cannot answer there"
        )


def too_late_message(channel: Channel) -> str:
    """Return the error text for an answer that comes too late."""
    notice = channel.reply.text if channel.given_up and channel.reply is not None else ""
    why = channel.reason or notice or "it has had its answer"
    return f"channel {channel.id} of {channel.asker} is closed ({why}): no answer is expected"

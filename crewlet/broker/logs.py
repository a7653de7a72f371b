"""The broker port for state logs: ordered streams with conditional appends and leader reads."""

import re
from collections.abc import Callable, Sequence
from typing import Final, Protocol, runtime_checkable

from msgspec import Struct

from crewlet import topics
from crewlet.errors import CrewletError

_MESSAGE_ID: Final = re.compile(r"[!-~]{0,512}")


class LogSpec(Struct, frozen=True, kw_only=True):
    """A log. It refuses appends beyond `max_bytes` and never drops a record by itself.

    In a `compacted` log, each record replaces the one that its subject had."""

    stream: str
    subjects: str
    max_bytes: int
    max_record_bytes: int
    compacted: bool = False


class LogState(Struct, frozen=True, kw_only=True):
    """A log's size. `first` and `last` are sequences; `first` is `last + 1` if the log is empty.

    `identity` is a random text that the log gets when it is created. It tells the log from an
    earlier one with the same name.
    """

    first: int
    last: int
    bytes: int
    max_bytes: int
    identity: str

    def check_capacity(self, max_bytes: int) -> None:
        """Raise LogRefused for a capacity to which JetStream would shrink by dropping records."""
        if max_bytes < max(1, self.bytes):
            raise LogRefused(
                f"the log holds {self.bytes} bytes, so its capacity cannot be {max_bytes} bytes"
            )


class LogEntry(Struct, frozen=True):
    """A stored record. `at_us` is the broker's time, in microseconds since 1970."""

    seq: int
    subject: str
    body: bytes
    at_us: int
    message_id: str = ""


class Appended(Struct, frozen=True):
    """`duplicate`: a record with this message id was already stored, at `seq`."""

    seq: int
    duplicate: bool = False


class LogError(CrewletError):
    """A call on a state log failed."""

    code = "state_log"
    blame = "peer"


class WrongSequence(LogError):
    """The subject's last sequence is `last`, not the expected one. Nothing was stored."""

    def __init__(self, last: int) -> None:
        super().__init__(f"the subject's last sequence is {last}")
        self.last = last


class LogFull(LogError):
    """The log has reached `max_bytes`. Nothing was stored."""


class RecordTooLarge(LogError):
    """The message names the record's size and the limit. Nothing was stored."""

    @classmethod
    def of(cls, size: int, limit: int, owner: str) -> RecordTooLarge:
        return cls(f"the record has {size} bytes, and {owner} takes at most {limit}")


class LogRefused(LogError):
    """The broker refused; the message has its code and words. Nothing was stored."""


class LogMissing(LogRefused):
    """The stream does not exist."""


class NoQuorum(LogError):
    """The broker answers, but did not confirm the call. An append may still be stored."""

    is_brief = False
    """As for `actors.ports.Unavailable`."""


class LogUnreachable(LogError):
    """The broker does not answer. An append may still be stored."""


class Follower(Protocol):
    """A running `StateLogs.follow`."""

    def pause(self) -> None:
        """Request no more records. Those already requested still arrive."""

    def resume(self) -> None: ...

    async def close(self) -> None:
        """No callback begins after this returns. Idempotent."""


Heard = Callable[[Sequence[LogEntry], int], None]
"""Called on the event loop with the next records and the number still pending behind them.

A new follower's first call has no records: it only tells how many are pending."""


class StateLogs(Protocol):
    """One node's access to the state logs. Every call may raise a LogError."""

    async def ensure(self, spec: LogSpec) -> LogState:
        """Create the log if it is missing. An existing one keeps its identity and capacity."""

    async def append(
        self,
        stream: str,
        subject: str,
        body: bytes,
        *,
        expect: int | None = None,
        message_id: str = "",
        within_s: float = 5.0,
    ) -> Appended:
        """Store a record. With `expect`, do so only if that is the subject's last sequence.

        An `expect` of 0 requires a subject without records. A wrong one raises WrongSequence.

        A message id that was stored in the last two minutes is a duplicate. If `expect` is wrong
        as well, a cluster reports the duplicate and a single server raises WrongSequence.
        """

    async def follow(
        self, stream: str, after: int, heard: Heard, doubt: Callable[[], None]
    ) -> Follower:
        """Report each stored record above `after` once and in order, until closed.

        Purged records leave gaps in the sequences. After a reconnect or a lost delivery the
        follower calls `doubt` once and reports nothing more: the caller checks the log's identity,
        closes this follower and starts another."""

    async def last(self, stream: str, subject: str) -> LogEntry | None:
        """The subject's newest record, from the leader."""

    async def at(self, stream: str, seq: int) -> LogEntry | None:
        """The record at `seq`, from the leader; None if it is purged or not yet written."""

    async def first_since(self, stream: str, at_us: int) -> int:
        """The sequence of the oldest record stored at or after a time; `last + 1` if none is."""

    async def state(self, stream: str) -> LogState: ...

    async def purge(self, stream: str, *, below: int, subject: str = "") -> None:
        """Remove the records below a sequence, of one subject or of all.

        `first` moves to the oldest record that is left, also after a purge of one subject."""

    async def set_capacity(self, stream: str, max_bytes: int) -> None:
        """Change `max_bytes`. Raises LogRefused if the log holds more than that."""


@runtime_checkable
class HasStateLogs(Protocol):
    """An optional part of the broker port. Both built-in brokers have it."""

    @property
    def logs(self) -> StateLogs: ...


def check_append(subject: str, message_id: str) -> None:
    """Raise ValueError for a subject or message id that the wire protocol cannot carry."""
    if not topics.is_subject(subject):
        raise ValueError(f"{subject!r} is not a valid subject for a record")
    if _MESSAGE_ID.fullmatch(message_id) is None:
        raise ValueError("a message id has at most 512 printable ASCII characters and no space")

"""The broker port for state logs: ordered streams with conditional appends and leader reads."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Protocol

from msgspec import Struct

from crewlet.errors import CrewletError


class LogSpec(Struct, frozen=True, kw_only=True):
    """A log. It refuses appends beyond `max_bytes` and never drops a record by itself."""

    stream: str
    subjects: str
    max_bytes: int
    max_record_bytes: int


class LogState(Struct, frozen=True, kw_only=True):
    """`first` is `last + 1` if the log is empty. `identity` is random and set by its creator."""

    first: int
    last: int
    bytes: int
    max_bytes: int
    identity: str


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


class LogRefused(LogError):
    """The broker refused; the message has its code and words. Nothing was stored."""


class LogMissing(LogRefused):
    """The stream does not exist."""


class NoQuorum(LogError):
    """The broker answers, but did not confirm the call. An append may still be stored."""


class LogUnreachable(LogError):
    """The broker does not answer. An append may still be stored."""


class Follower(Protocol):
    def pause(self) -> None:
        """Request no more records. Those already requested still arrive."""

    def resume(self) -> None: ...

    async def close(self) -> None:
        """No callback begins after this returns. Idempotent."""


Heard = Callable[[Sequence[LogEntry], int], None]
"""Called on the event loop with the next records and the number still pending behind them."""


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
        """Store a record if `expect` is None or the subject's last sequence (0: it has none)."""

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
        """Remove the records below a sequence, of one subject or of all."""

    async def set_capacity(self, stream: str, max_bytes: int) -> None: ...

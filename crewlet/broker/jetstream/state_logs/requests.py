"""Requests about state logs, with every failure turned into an error of the port."""

import asyncio
import contextlib
import random
import re
from collections.abc import Awaitable, Callable
from typing import Final

from actors.ports import BrokerError, TooLarge
from actors.tasks import Tasks
from crewlet.broker.jetstream.wire.api import (
    CONCURRENT_WRITE,
    RETRY_S,
    STREAM_MISSING,
    WRONG_SEQUENCE,
    ApiError,
)
from crewlet.broker.jetstream.wire.connection import NatsConnection, NoResponders
from crewlet.broker.jetstream.wire.silences import NoLeader
from crewlet.broker.logs import (
    LogError,
    LogFull,
    LogMissing,
    LogRefused,
    LogUnreachable,
    NoQuorum,
    RecordTooLarge,
    WrongSequence,
)
from crewlet.errors import BrokerRefused

FIRST_RETRY_S: Final = 0.002
"""The first pause before a repeat. A write that is being replicated takes about this long."""

_ID_IN_FLIGHT: Final = 10158
_TOO_MANY_REQUESTS: Final = 10167
_NO_LEADER: Final = 10008
_OFFLINE: Final = 10118
_REPEATED: Final = (CONCURRENT_WRITE, _ID_IN_FLIGHT, _TOO_MANY_REQUESTS, _NO_LEADER, _OFFLINE)
"""JetStream's codes of passing errors, after which a request is sent again."""

_TOO_LARGE: Final = 10054
_STORE_FAILED: Final = 10077
_ACCOUNT_FULL: Final = 10002
_SERVER_FULL: Final = 10023
_SEALED: Final = 10109
_OTHER_STREAM: Final = 10060
_REFUSED_APPENDS: Final = (_ACCOUNT_FULL, _SERVER_FULL, _SEALED, _OTHER_STREAM)
"""Errors that prove that an append was not stored. After an unknown error, it may yet be."""

_STEPPED_DOWN: Final = "raft: not leader"
"""What a leader that has just stepped down answers to an append. It has no code."""

_LAST: Final = re.compile(r"wrong last sequence: (\d+)")


class NotYet(Exception):
    """The broker answered that it cannot serve the request now. The request is repeated."""


class Unanswered(NotYet):
    """One try got no answer, and the request is safe to repeat."""


def refusal(stream: str, error: ApiError) -> LogError:
    """Return the port's error for a refused request other than an append."""
    if error.code == STREAM_MISSING:
        return LogMissing(f"the stream {stream} does not exist")
    return LogRefused(f"{stream}: {error}")


def append_refusal(stream: str, error: ApiError) -> LogError:
    """Return the port's error for a refused append. NoQuorum means that it may yet be stored."""
    words = str(error)
    if error.code == WRONG_SEQUENCE and (last := _LAST.search(words)):
        return WrongSequence(int(last[1]))
    if error.code == _STORE_FAILED and "maximum bytes" in words:
        return LogFull(f"the log {stream} is full")
    if error.code == _TOO_LARGE:
        return RecordTooLarge(f"the record is larger than max_msg_size of the stream {stream}")
    if error.code in _REFUSED_APPENDS or error.code == STREAM_MISSING:
        return refusal(stream, error)
    unconfirmed = NoLeader if _STEPPED_DOWN in words else NoQuorum
    return unconfirmed(f"the broker did not confirm the append to {stream}: {words}")


class LogRequests:
    """Repeats requests within a deadline, and tells a missing quorum from a silent broker."""

    def __init__(self, connection: NatsConnection) -> None:
        self._connection = connection
        self._pings = Tasks()
        self._ping_sent_at = 0.0
        self._answered_at = 0.0
        """When the newest request or ping that got an answer was sent."""

    async def run[T](
        self,
        verb: str,
        stream: str,
        attempt: Callable[[float], Awaitable[T]],
        within_s: float,
        refused: Callable[[str, ApiError], LogError] = refusal,
    ) -> T:
        """Call `attempt` with the seconds that are left until it succeeds or fails for good.

        `verb` names the kind of request, since a log can answer one kind and not another. `refused`
        turns the server's refusal into a LogError. Halfway through `within_s` the server is pinged,
        so that a timeout can be reported as NoQuorum or as LogUnreachable.
        """
        with self._connection.silences.watching(f"{verb} {stream}"):
            return await self._until_served(stream, attempt, within_s, refused)

    async def _until_served[T](
        self,
        stream: str,
        attempt: Callable[[float], Awaitable[T]],
        within_s: float,
        refused: Callable[[str, ApiError], LogError],
    ) -> T:
        if not self._connection.connected:
            raise LogUnreachable("the node has no connection to the broker")
        loop = asyncio.get_running_loop()
        began = loop.time()
        pause_s = FIRST_RETRY_S
        ping = loop.call_later(within_s / 2, self._ping, began, within_s / 2)
        try:
            while True:
                sent_at = loop.time()
                try:
                    return await attempt(max(0.001, began + within_s - sent_at))
                except (ApiError, NoResponders, NotYet) as error:
                    if isinstance(error, ApiError) and error.code not in _REPEATED:
                        raise refused(stream, error) from error
                    if not isinstance(error, Unanswered):
                        self._answered_at = max(self._answered_at, sent_at)
                    if loop.time() + pause_s >= began + within_s:
                        raise self._timeout_error(stream, began, error) from error
                except TooLarge as error:
                    raise RecordTooLarge(str(error)) from error
                except BrokerRefused as error:
                    raise LogRefused(str(error)) from error
                except BrokerError as error:
                    raise self._timeout_error(stream, began, error) from error
                await asyncio.sleep(pause_s)
                pause_s = min(2 * pause_s, random.uniform(*RETRY_S))  # noqa: S311
        finally:
            ping.cancel()

    def _timeout_error(self, stream: str, began: float, error: Exception) -> LogError:
        """Return NoQuorum if the server has answered anything since `began`, else
        LogUnreachable."""
        if self._connection.connected and self._answered_at >= began:
            return NoLeader(f"the broker answers, but no leader of {stream} confirmed: {error}")
        return LogUnreachable(str(error))

    def _ping(self, began: float, within_s: float) -> None:
        """Find out whether the server answers at all, unless a ping since `began` does that."""
        if self._ping_sent_at < began:
            self._ping_sent_at = asyncio.get_running_loop().time()
            self._pings.start(self._await_pong(self._ping_sent_at, within_s))

    async def _await_pong(self, sent_at: float, within_s: float) -> None:
        with contextlib.suppress(BrokerError):
            if await self._connection.barrier(within_s):
                self._answered_at = max(self._answered_at, sent_at)

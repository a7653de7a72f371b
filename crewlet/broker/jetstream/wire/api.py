"""JetStream's request API: JSON requests and replies, with one deadline over all tries."""

import asyncio
import base64
import contextlib
import random
import time
from collections.abc import AsyncIterator, Awaitable, Iterator, Mapping
from datetime import datetime
from typing import Any, Final

import msgspec

from actors.ports import Unavailable
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.wire.connection import NatsConnection, NoResponders
from crewlet.broker.jetstream.wire.group_commit import GroupCommit
from crewlet.broker.jetstream.wire.silences import NoAnswer
from crewlet.broker.jetstream.wire.subscription import NatsMessage, read_headers

CALL_TIMEOUT_S: Final = 5.0
"""The deadline of a call: longer than a step-down of a leader (0.5 s), shorter than a lease."""

RETRY_S: Final = (0.02, 0.08)

WRONG_SEQUENCE: Final = 10071
CONCURRENT_WRITE: Final = 10164
"""A conditional write met another write to its subject that is being replicated: try again."""
MAILBOX_MISSING: Final = 10014
MAILBOX_EXISTS: Final = 10148
STREAM_MISSING: Final = 10059
STREAM_EXISTS: Final = 10058
MESSAGE_MISSING: Final = 10037
NOT_FOR_ACCOUNT: Final = 10039
SUBJECTS_TAKEN: Final = 10065
NOT_YET: Final = (10005, 10008, 10009, 10023, 10074)
"""The cluster has too few members for the request; more may be starting."""

_NO_LEADER: Final = (10008, 10023, 10076)
"""There is no leader or resource yet, as on a server that has just restarted."""

_WAY_OUT: Final = {
    10026: "; raise max_consumers of the account or of the stream",
    10027: "; raise max_streams of the account",
    10113: "; turn max_bytes_required off for the account",
    SUBJECTS_TAKEN: "; another application's stream has them, so give crewlet its own account",
}
"""Advice that is added to an error's text, by its code."""

PAGE_TRIES: Final = 2


class ApiError(Exception):
    """The broker refused a request. `code` is JetStream's err_code."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(f"{text} ({code}){_WAY_OUT.get(code, '')}")
        self.code = code


@contextlib.contextmanager
def as_port_errors() -> Iterator[None]:
    """Raise a refusal of a correct request as Unavailable: the server may accept it later."""
    try:
        yield
    except ApiError as error:
        raise Unavailable(f"the broker refused: {error}") from error


class StreamMessage(msgspec.Struct, frozen=True):
    """A message as a stream keeps it. `at` is UTC."""

    subject: str
    sequence: int
    at: datetime
    body: bytes
    headers: Mapping[str, str]


class Api:
    """Requests over one connection. Each raises Unavailable, NotLive, or ApiError if refused."""

    def __init__(self, connection: NatsConnection, group: GroupCommit | None = None) -> None:
        self.group = group
        self._connection = connection

    @property
    def connection(self) -> NatsConnection:
        """The connection that the calls go over."""
        return self._connection

    async def call(
        self, verb: str, body: Mapping[str, Any] | None = None, wait_s: float = CALL_TIMEOUT_S
    ) -> dict[str, Any]:
        """The reply to `$JS.API.<verb>`; of a paged reply, the first page."""
        data = msgspec.json.encode(body) if body else b""
        return await self.ask(f"$JS.API.{verb}", data, wait_s=wait_s)

    async def ask(
        self,
        subject: str,
        body: bytes,
        *,
        headers: Mapping[str, str] | None = None,
        wait_s: float = CALL_TIMEOUT_S,
    ) -> dict[str, Any]:
        """The decoded reply. A request that certainly had no effect (no responder, no leader) is
        repeated until the deadline."""
        deadline = time.monotonic() + wait_s
        with self._connection.silences.watching(subject):
            while True:
                try:
                    answer = await self._request(subject, body, max(0.001, wait_s), headers)
                    return decoded(answer.data)
                except (NoResponders, ApiError) as error:
                    if isinstance(error, ApiError) and error.code not in _NO_LEADER:
                        raise
                    pause_s = random.uniform(*RETRY_S)  # noqa: S311
                    if time.monotonic() + pause_s >= deadline:
                        if isinstance(error, NoResponders):
                            raise
                        text = f"the broker cannot serve this request now: {error}"
                        raise NoAnswer(text) from error
                await asyncio.sleep(pause_s)
                wait_s = deadline - time.monotonic()

    def _request(
        self, subject: str, body: bytes, wait_s: float, headers: Mapping[str, str] | None
    ) -> Awaitable[NatsMessage]:
        if self.group is not None:
            return self.group.request(subject, body, wait_s, headers)
        return self._connection.request(subject, body, wait_s=wait_s, headers=headers)

    def on_delivery(self, stream: str, sequence: int, receipt: str) -> None:
        """Called by a watch for each message. `rewind.CheckedApi` uses this and `on_gap`."""

    def on_gap(self, stream: str) -> None:
        """Called by a watch before it replaces a consumer that may have missed something."""

    async def pages(
        self, verb: str, field: str, body: Mapping[str, Any] | None = None
    ) -> AsyncIterator[Any]:
        """Every item of a paged answer; the server decides how many are on a page."""
        offset = 0
        while True:
            page = await self._page(verb, {**(body or {}), "offset": offset})
            items = page.get(field) or []
            for item in items:
                yield item
            step = page.get("limit") or len(items)  # a page may lack some of its items
            offset += step
            if not step or offset >= page.get("total", 0):
                return

    async def _page(self, verb: str, body: Mapping[str, Any]) -> dict[str, Any]:
        """Return one page of a listing. Raises Unavailable if it keeps lacking a mailbox.

        A cluster leaves out the consumers whose leader did not answer. That does not matter for the
        temporary consumers of a stopped server.
        """
        for _ in range(PAGE_TRIES):
            page = await self.call(verb, body)
            missing = [name for name in page.get("missing") or () if names.is_durable(name)]
            if not missing:
                return page
        raise Unavailable(
            f"the cluster did not report {len(missing)} of the mailboxes, such as {missing[0]}: "
            "their servers are down or elect a leader; try again"
        )

    async def message(
        self, stream: str, question: Mapping[str, Any], wait_s: float = CALL_TIMEOUT_S
    ) -> StreamMessage | None:
        """One message from the stream's leader: `{"seq": 7}`, `{"last_by_subj": "a.b"}`,
        `{"seq": 7, "next_by_subj": "a.*"}`. None where there is none."""
        try:
            answer = await self.call(f"STREAM.MSG.GET.{stream}", question, wait_s)
        except ApiError as error:
            if error.code == MESSAGE_MISSING:
                return None
            raise
        return _stored(answer["message"])


def decoded(data: bytes) -> dict[str, Any]:
    """Decode a reply of JetStream. Raises ApiError if it is a refusal."""
    answer: dict[str, Any] = msgspec.json.decode(data)
    error = answer.get("error")
    if error is not None:
        raise ApiError(error.get("err_code", 0), error.get("description", "no description"))
    return answer


def _stored(message: Mapping[str, Any]) -> StreamMessage:
    return StreamMessage(
        subject=message["subject"],
        sequence=message["seq"],
        at=timestamp(message["time"]),
        body=base64.b64decode(message.get("data", "")),
        headers=read_headers(base64.b64decode(message.get("hdrs", ""))),
    )


def timestamp(text: str) -> datetime:
    """RFC 3339 with up to nanoseconds, as Go writes it."""
    return datetime.fromisoformat(text)

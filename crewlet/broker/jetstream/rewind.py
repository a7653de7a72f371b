"""Notices that the broker was rewound: restored from an older copy, or replaced.

The evidence is the stream of the leases, to which every node writes every few seconds. The client
remembers the newest messages that it has seen there and looks for them again after each reconnect.
While that check runs, the coordination store's requests wait. Otherwise a conditional write could
name a revision that the restored broker has given to another value.
"""

import asyncio
import contextlib
import copy
import random
from collections.abc import Awaitable, Callable, Mapping
from datetime import datetime, timedelta
from typing import Any, Final

import structlog

from actors.ports import NotLive, Unavailable
from crewlet.broker.coordination.store import OWNERSHIP
from crewlet.broker.jetstream import names, receipts
from crewlet.broker.jetstream.batch_write import TTL
from crewlet.broker.jetstream.pull import ID_HEADER
from crewlet.broker.jetstream.wire.api import CALL_TIMEOUT_S, STREAM_MISSING, Api, ApiError
from crewlet.broker.jetstream.wire.silences import NoAnswer
from crewlet.broker.jetstream.wire.subscription import NatsMessage
from crewlet.errors import StoreUnavailable

STREAM: Final = names.bucket(OWNERSHIP)
SUBJECTS: Final = names.keys_in(OWNERSHIP).removesuffix(">")

PROBE: Final = f"{SUBJECTS}probe"
"""The check writes an empty message here, and the reply gives the stream's true last sequence.

The subject lies outside the key-value buckets that share the stream, so no watch sees the write.
"""

REQUEST_TIMEOUT_S: Final = 1.0
"""Deadline of one request of a check. A request that is lost in an election is repeated soon."""

RETRY_S: Final = (0.02, 0.1)
"""The bounds of the random pause before a check is repeated."""

ERROR_PAUSE_S: Final = 5.0
"""The additional pause after an unexpected error, which a quick retry is unlikely to clear."""

log = structlog.get_logger(__name__)


class KnownMessages:
    """The newest messages that a client knows in the stream.

    - `delivered` is the sequence of the last message that a watch received. `receipt` is that
      message's JetStream ack subject, which contains the time when the message was stored.
    - `written` is the sequence of the last message that this client wrote, and `write_id` its id.

    A sequence of 0 means that there is no such message yet. After a rewind, the stream ends before
    these sequences, or has messages with another time or id at them.
    """

    def __init__(self) -> None:
        self.delivered = 0
        self.receipt = ""
        self.written = 0
        self.write_id = ""

    @property
    def last(self) -> int:
        return max(self.delivered, self.written)


async def is_lost(api: Api, seen: KnownMessages) -> bool:
    """Whether the stream has lost what was `seen`. Raises Unavailable, NotLive or ApiError."""
    seen = copy.copy(seen)  # deliveries and late replies change the original during the awaits
    try:
        info = await api.call(f"STREAM.INFO.{STREAM}", wait_s=REQUEST_TIMEOUT_S)
    except ApiError as error:
        if error.code == STREAM_MISSING:
            return True
        raise
    if info["state"]["last_seq"] < seen.last:
        # A deposed leader may report an old end too, but it cannot acknowledge a write.
        probe = await api.ask(PROBE, b"", headers={TTL: "60"}, wait_s=REQUEST_TIMEOUT_S)
        if probe["seq"] <= seen.last:
            return True
    # The stream is long enough, but other nodes may have filled it again since a rewind. So check
    # that the sequences still belong to the same messages.
    if seen.written > seen.delivered:
        stored = await api.message(STREAM, {"seq": seen.written}, REQUEST_TIMEOUT_S)
        if stored is not None and stored.headers.get(ID_HEADER, "") != seen.write_id:
            return True
    if not seen.delivered:
        return False
    return await _is_reused(api, seen.delivered, receipts.stored_at(seen.receipt))


async def _is_reused(api: Api, sequence: int, at: datetime) -> bool:
    """Whether the sequence was given to a later message than the one stored `at`."""
    if (stored := await api.message(STREAM, {"seq": sequence}, REQUEST_TIMEOUT_S)) is not None:
        return stored.at != at
    # A missing message proves nothing, because later writes to a key remove its old values. But
    # without a rewind, every message that was stored later has a higher sequence.
    after = (at + timedelta(microseconds=1)).isoformat()
    next_in_time = await api.message(
        STREAM, {"start_time": after, "next_by_subj": ">"}, REQUEST_TIMEOUT_S
    )
    if next_in_time is None:  # nothing was stored later, so nothing can have taken the sequence
        return False
    return next_in_time.sequence <= sequence


class RewindDetector:
    """Checks the stream whenever a rewind is possible, and delays the store's requests meanwhile.

    There are two APIs on one connection. The check uses the constructor's `api`, which never waits
    for a check. The coordination store uses the attribute `api`, a `CheckedApi`, which does.

    After a rewind the detector calls `repair()` until that succeeds. It then makes a new
    `CheckedApi` and passes it to `begin_era`.
    """

    def __init__(
        self,
        api: Api,
        repair: Callable[[], Awaitable[None]],
        begin_era: Callable[[CheckedApi], None],
    ) -> None:
        self._plain = api  # the API of the check itself
        self._connection = api.connection
        self._repair = repair
        self._begin_era = begin_era
        self._doubts = 0  # counts the calls of `doubt`, so that a check notices a newer one
        self._checking: asyncio.Task[None] | None = None
        self._up = asyncio.Event()
        self.api = CheckedApi(self, api)
        self._connection.on_down.append(self._went_down)
        self._connection.on_up.append(self._came_up)

    @property
    def trusted(self) -> bool:
        """Whether positions and revisions that the client knows still name the same messages."""
        return self._checking is None

    def doubt(self) -> None:
        """Check the stream before the store's next request."""
        self._doubts += 1
        # A client that has seen nothing can lose nothing, but an unfinished repair must go on.
        if self._checking is None and (self.api.seen.last or self.api.outdated):
            self._checking = asyncio.create_task(self._check())

    def close(self) -> None:
        """End a running check. The client may be started again on another broker."""
        if self._checking is not None:
            self._checking.cancel()
            self._checking = None
        self.api.seen = KnownMessages()
        self.api.outdated = False

    async def wait(self, wait_s: float) -> None:
        """Return when no check is due. Raises Unavailable after `wait_s`, or NotLive."""
        self._connection.check_live()
        if not self._connection.connected:  # `on_down` comes a moment later
            self.doubt()
        deadline = asyncio.get_running_loop().time() + wait_s
        while self._checking is not None:
            left_s = deadline - asyncio.get_running_loop().time()
            if left_s <= 0:
                raise NoAnswer(f"the broker did not answer within {wait_s:.1f} s")
            await asyncio.wait({self._checking}, timeout=left_s)

    def _went_down(self) -> None:
        self.doubt()
        if not self.trusted:  # a buffered write would be sent before the check
            self._connection.forget_writes(SUBJECTS)

    def _came_up(self) -> None:
        self.doubt()
        self._up.set()

    async def _check(self) -> None:
        with contextlib.suppress(NotLive):
            while True:
                self._up.clear()
                if await self._try():
                    break
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(random.uniform(*RETRY_S)):  # noqa: S311
                        await self._up.wait()
        self._checking = None

    async def _try(self) -> bool:
        """Check once, and repair after a rewind.

        Return False if the check must be repeated: it failed, or a new doubt arose meanwhile.
        """
        self._connection.check_live()
        doubts_before = self._doubts
        api = self.api
        if not self._connection.connected:
            return False
        try:
            api.outdated = api.outdated or await is_lost(self._plain, api.seen)
            if api.outdated:
                await self._repair()
                log.error("broker_went_back", was_at=api.seen.last)
                self.api = CheckedApi(self, self._plain)
                self._begin_era(self.api)
        except (ApiError, Unavailable) as error:
            log.debug("broker_not_checked", error=str(error))
            return False
        except NotLive:
            raise
        except Exception as error:  # such as a restored stream with another configuration
            log.error("broker_check_failed", error=repr(error))
            await asyncio.sleep(ERROR_PAUSE_S)
            return False
        return doubts_before == self._doubts


class CheckedApi(Api):
    """The coordination store's API. It delays requests during a check, and keeps `seen` current.

    After a rewind this object is `outdated`: its requests raise StoreUnavailable, and the detector
    replaces it.
    """

    def __init__(self, detector: RewindDetector, api: Api) -> None:
        super().__init__(api.connection, api.group)
        self._detector = detector
        self.seen = KnownMessages()
        self.outdated = False

    def on_delivery(self, stream: str, sequence: int, receipt: str) -> None:
        seen = self.seen
        if stream == STREAM and sequence > seen.delivered:
            seen.delivered = sequence
            seen.receipt = receipt

    def on_gap(self, stream: str) -> None:
        if stream == STREAM:  # one stream can be restored on a server that keeps running
            self._detector.doubt()

    async def ask(
        self,
        subject: str,
        body: bytes,
        *,
        headers: Mapping[str, str] | None = None,
        wait_s: float = CALL_TIMEOUT_S,
    ) -> dict[str, Any]:
        seen = self.seen
        last_seen = self.seen.last
        answer = await super().ask(subject, body, headers=headers, wait_s=wait_s)
        is_new_write = subject.startswith(SUBJECTS) and not answer.get("duplicate")
        if is_new_write:
            if answer["seq"] <= last_seen:  # the stream gave out a sequence a second time
                self._detector.doubt()
            elif answer["seq"] > seen.written:
                seen.written, seen.write_id = answer["seq"], (headers or {}).get(ID_HEADER, "")
        return answer

    def _request(
        self, subject: str, body: bytes, wait_s: float, headers: Mapping[str, str] | None
    ) -> Awaitable[NatsMessage]:
        if self._detector.trusted and self._connection.connected and not self.outdated:
            return super()._request(subject, body, wait_s, headers)
        return self._request_after_check(subject, body, wait_s, headers)

    async def _request_after_check(
        self, subject: str, body: bytes, wait_s: float, headers: Mapping[str, str] | None
    ) -> NatsMessage:
        loop = asyncio.get_running_loop()
        deadline = loop.time() + wait_s
        await self._detector.wait(wait_s)
        if self.outdated:
            raise StoreUnavailable("the broker went back in time during this request; try again")
        return await super()._request(subject, body, max(0.001, deadline - loop.time()), headers)

"""State logs on JetStream: one stream for each log, read only from its leader."""

import contextlib
import secrets
from collections.abc import Callable, Mapping
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any, Final

import structlog

from actors.ports import Unavailable
from crewlet.broker.jetstream.names import FOLLOWER_PREFIX
from crewlet.broker.jetstream.pull import ID_HEADER
from crewlet.broker.jetstream.state_logs.follower import JetStreamFollower, consumer_config
from crewlet.broker.jetstream.state_logs.requests import (
    LogRequests,
    NotYet,
    Unanswered,
    append_refusal,
)
from crewlet.broker.jetstream.state_logs.streams import (
    capacities,
    check_config,
    log_config,
    state_of,
)
from crewlet.broker.jetstream.streams import Config, Topology, with_shorter_window
from crewlet.broker.jetstream.wire.api import (
    CALL_TIMEOUT_S,
    NOT_YET,
    STREAM_EXISTS,
    STREAM_MISSING,
    SUBJECTS_TAKEN,
    Api,
    ApiError,
    decoded,
)
from crewlet.broker.jetstream.wire.connection import NoResponders
from crewlet.broker.logs import (
    Appended,
    Heard,
    LogEntry,
    LogRefused,
    LogSpec,
    LogState,
    RecordTooLarge,
    check_append,
)
from crewlet.broker.subjects import matches

log = structlog.get_logger(__name__)

EXPECT_HEADER: Final = "Nats-Expected-Last-Subject-Sequence"

CREATE_TIMEOUT_S: Final = 10.0
PURGE_TIMEOUT_S: Final = 30.0

TRY_TIMEOUT_S: Final = 1.5
"""How long one try to get a stream's info or a consumer waits. A cluster drops requests during an
election, and may place a consumer on a server that has just died."""

_NO_ROOM: Final = ("insufficient storage", "insufficient memory", "exceeds account limit")

_1970: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MICROSECOND: Final = timedelta(microseconds=1)


class JetStreamLogs:
    """Implements `crewlet.broker.logs.StateLogs`.

    `check_space` is called with the subject before each append, and may raise LogRefused."""

    def __init__(self, api: Api, topology: Topology) -> None:
        self.check_space: Callable[[str], None] = lambda subject: None
        self._api = api
        self._connection = api.connection
        self._topology = topology
        self._requests = LogRequests(api.connection)
        self._specs: dict[str, LogSpec] = {}
        self._followers: list[JetStreamFollower] = []

    def end(self) -> None:
        """End the followers, because the client stops."""
        for follower in self._followers:
            follower.end()

    async def ensure(self, spec: LogSpec) -> LogState:
        state = await self._requests.run(
            "ensure", spec.stream, partial(self._ensure, spec), CREATE_TIMEOUT_S
        )
        self._specs[spec.stream] = spec
        return state

    async def append(
        self,
        stream: str,
        subject: str,
        body: bytes,
        *,
        expect: int | None = None,
        message_id: str = "",
        within_s: float = CALL_TIMEOUT_S,
    ) -> Appended:
        check_append(subject, message_id)
        self._check_record(stream, subject, len(body))
        headers = {ID_HEADER: message_id} if message_id else {}
        if expect is not None:
            headers[EXPECT_HEADER] = str(expect)

        async def attempt(left_s: float) -> Appended:
            try:
                reply = await self._connection.request(
                    subject, body, wait_s=left_s, headers=headers
                )
            except NoResponders:
                await self._raise_if_missing(stream, left_s)
                raise
            ack = decoded(reply.data)
            return Appended(ack["seq"], ack.get("duplicate", False))

        return await self._requests.run("append", stream, attempt, within_s, append_refusal)

    async def follow(
        self, stream: str, after: int, heard: Heard, doubt: Callable[[], None]
    ) -> JetStreamFollower:
        async def attempt(left_s: float) -> JetStreamFollower:
            name = f"{FOLLOWER_PREFIX}{secrets.token_hex(8)}"
            request = {"stream_name": stream, "config": consumer_config(name, after)}
            try:
                info = await self._try(f"CONSUMER.CREATE.{stream}.{name}", request, left_s)
            except ApiError as error:
                if error.code in NOT_YET:
                    raise NotYet(str(error)) from error
                raise
            return JetStreamFollower(self._connection, info, after, heard, doubt)

        follower = await self._requests.run("follow", stream, attempt, CALL_TIMEOUT_S)
        self._followers = [one for one in self._followers if one.open] + [follower]
        return follower

    async def last(self, stream: str, subject: str) -> LogEntry | None:
        return await self._entry(stream, {"last_by_subj": subject})

    async def at(self, stream: str, seq: int) -> LogEntry | None:
        return await self._entry(stream, {"seq": seq}) if seq > 0 else None

    async def first_since(self, stream: str, at_us: int) -> int:
        last = (await self.state(stream)).last  # before the search, so that no record is skipped
        since = (_1970 + at_us * _MICROSECOND).isoformat()
        found = await self._entry(stream, {"start_time": since, "next_by_subj": ">"})
        return last + 1 if found is None else found.seq

    async def state(self, stream: str) -> LogState:
        return state_of(
            await self._requests.run("info", stream, partial(self._info, stream), CALL_TIMEOUT_S)
        )

    async def purge(self, stream: str, *, below: int, subject: str = "") -> None:
        # Beyond the end, JetStream would skip sequences. With 0, it would purge everything.
        below = min(below, (await self.state(stream)).last + 1)
        if below > 1:
            request = {"seq": below, "filter": subject}
            purge = partial(self._api.call, f"STREAM.PURGE.{stream}", request)
            await self._requests.run("purge", stream, purge, PURGE_TIMEOUT_S)

    async def set_capacity(self, stream: str, max_bytes: int) -> None:
        async def attempt(left_s: float) -> None:
            info = await self._info(stream, left_s)
            state_of(info).check_capacity(max_bytes)
            if info["config"].get("sealed"):
                raise LogRefused(f"the stream {stream} is sealed")
            await self._update(info["config"] | {"max_bytes": max_bytes}, left_s)

        await self._requests.run("resize", stream, attempt, CREATE_TIMEOUT_S)

    def _check_record(self, stream: str, subject: str, size: int) -> None:
        spec = self._specs.get(stream)
        if spec is not None and not matches(spec.subjects, subject):
            raise ValueError(f"{subject} is not a subject of the log {stream}")
        if spec is not None and size > spec.max_record_bytes:
            raise RecordTooLarge.of(size, spec.max_record_bytes, "the log")
        if size > self._connection.body_limit:
            raise RecordTooLarge.of(size, self._connection.body_limit, "the server (max_payload)")
        self.check_space(subject)

    async def _ensure(self, spec: LogSpec, left_s: float) -> LogState:
        """One try of `ensure`: check an existing stream, or create it and raise NotYet to retry."""
        base = self._topology.unlimited(spec.stream, spec.subjects)
        desired = log_config(base, spec, spec.max_bytes, secrets.token_hex(16))
        try:
            info = await self._info(spec.stream, left_s)
        except ApiError as error:
            if error.code != STREAM_MISSING:
                raise
            await self._create(spec, desired, left_s)
            raise NotYet("the stream is being created") from None
        present = info["config"]
        check_config(desired, present)
        if 0 < present["max_msg_size"] < desired["max_msg_size"] and not present.get("sealed"):
            await self._update(present | {"max_msg_size": desired["max_msg_size"]}, left_s)
        return state_of(info)

    async def _create(self, spec: LogSpec, config: Config, left_s: float) -> None:
        """Create the stream with the largest capacity that the server has room for."""
        sizes = capacities(spec, self._topology.account.log_bytes)
        while True:
            config = config | {"max_bytes": sizes[0]}
            try:
                await self._api.call(f"STREAM.CREATE.{spec.stream}", config, left_s)
                break
            except ApiError as error:
                if error.code == STREAM_EXISTS:
                    return  # another node was first, and its identity counts
                if (shorter := with_shorter_window(config, error)) is not None:
                    config = shorter
                elif len(sizes) > 1 and _lacks_room(error):
                    del sizes[0]
                else:
                    raise _creation_error(spec, sizes[0], error) from error
        log.info("broker_stream_made", stream=spec.stream)
        if sizes[0] < spec.max_bytes:
            log.warning(
                "state_log_capacity_reduced",
                stream=spec.stream,
                wanted=spec.max_bytes,
                max_bytes=sizes[0],
            )

    async def _update(self, config: Config, left_s: float) -> None:
        await self._api.call(f"STREAM.UPDATE.{config['name']}", config, left_s)

    async def _info(self, stream: str, left_s: float) -> dict[str, Any]:
        """Return the stream's info. Raises NotYet without a leader, as the info may be old."""
        info = await self._try(f"STREAM.INFO.{stream}", None, left_s)
        if info["config"]["num_replicas"] > 1 and not info.get("cluster", {}).get("leader"):
            raise NotYet("the stream has no leader")
        return info

    async def _raise_if_missing(self, stream: str, left_s: float) -> None:
        """Raise ApiError if the stream does not exist.

        An append finds no responder both then and during an election. This tells the two apart.
        """
        with contextlib.suppress(NotYet, Unavailable):
            await self._info(stream, min(left_s, TRY_TIMEOUT_S / 3))

    async def _entry(self, stream: str, question: Mapping[str, Any]) -> LogEntry | None:
        read = partial(self._api.message, stream, question)
        stored = await self._requests.run("read", stream, read, CALL_TIMEOUT_S)
        if stored is None:
            return None
        at_us = (stored.at - _1970) // _MICROSECOND
        message_id = stored.headers.get(ID_HEADER, "")
        return LogEntry(stored.sequence, stored.subject, stored.body, at_us, message_id)

    async def _try(
        self, verb: str, body: Mapping[str, Any] | None, left_s: float
    ) -> dict[str, Any]:
        """Send a request that is safe to repeat. Raises Unanswered after TRY_TIMEOUT_S.

        If too little time is left for another try, this one waits for all of `left_s`.
        """
        if left_s < 1.5 * TRY_TIMEOUT_S:
            return await self._api.call(verb, body, left_s)
        try:
            return await self._api.call(verb, body, TRY_TIMEOUT_S)
        except Unavailable as error:
            raise Unanswered(str(error)) from error


def _lacks_room(error: ApiError) -> bool:
    return any(words in str(error) for words in _NO_ROOM)


def _creation_error(spec: LogSpec, max_bytes: int, error: ApiError) -> Exception:
    """Return the exception for a refused creation: NotYet if a retry may help, else LogRefused."""
    head = f"the stream {spec.stream} could not be created"
    if _lacks_room(error):
        return LogRefused(
            f"{head} with {max_bytes} bytes: {error}; raise the storage limit of the account or "
            "of the server"
        )
    if error.code == SUBJECTS_TAKEN:
        return LogRefused(
            f"{head}: another stream has subjects of {spec.subjects} ({error.code}); find it with "
            f"`nats stream find --subject '{spec.subjects}'` and take them from it"
        )
    return NotYet(str(error)) if error.code in NOT_YET else LogRefused(f"{head}: {error}")

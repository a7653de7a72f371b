"""What all model clients share: one request, its limits, and the reading of its failure.

A client knows nothing about turns. A connection error is reported without its text, which may
quote the request and its key.
"""

import asyncio
import re
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from typing import Final, Protocol

import httpx2
import msgspec
from msgspec import structs

from crewlet.agents.models.answers.finish import STREAM_ENDED, apply_declared
from crewlet.agents.models.answers.streams import Listener, StreamAssembler, with_final_texts
from crewlet.agents.models.connections import Connections, too_large
from crewlet.agents.models.ending import ReceivedAnswer, was_sent
from crewlet.agents.models.errors import FIX_KEY, FIX_WORKSPACE, naming_the_tool
from crewlet.agents.models.exceptions import classified
from crewlet.agents.models.openai.wire import Completion, normalised
from crewlet.agents.models.parts import thinking_budget
from crewlet.agents.models.reply import BYTES_PER_TOKEN, Json, ModelError, ModelReply, Usage
from crewlet.agents.models.words import Audience, Words
from crewlet.common.wording import argument
from crewlet.company.sections.endpoint import ModelEndpoint

MAX_ANSWER_BYTES: Final = 4 * 1024 * 1024
"""The largest answer as JSON: four times a turn's longest, because JSON adds escapes."""

MAX_STREAM_S: Final = 3600.0
"""A stream that never pauses ends after this time."""

PROBE_TIMEOUT_S: Final = 20.0

FIX_SLOW: Final = "if the model is only slow, raise `request_timeout_s`"

_ABOUT_STREAMS: Final = re.compile(r"(?<!up)(?<!down)stream", re.IGNORECASE)


class Wire(Protocol):
    """A module that translates between chat messages and one API."""

    def request(
        self,
        endpoint: ModelEndpoint,
        messages: Sequence[Json],
        tools: Sequence[Json],
        *,
        final: bool = False,
    ) -> Json: ...

    def assembly(self, listener: Listener) -> StreamAssembler: ...

    def read_completion(
        self, body: Json, settings: Mapping[str, str]
    ) -> Completion | ModelError: ...


class BaseClient(ABC):
    """The client of one model. Its connections stay open between `hold` and `release`."""

    def __init__(
        self, endpoint: ModelEndpoint, wire: Wire, transport: httpx2.AsyncBaseTransport | None
    ) -> None:
        self._endpoint = endpoint
        self._wire = wire
        self._key = endpoint.key.reveal() if endpoint.key is not None else ""
        self._connections = Connections(transport)
        self._users = 0
        # The models that have closed a thinking block without opening it. `Words` adds to the set.
        self._untagged: set[str] = set()

    @abstractmethod
    async def _send(
        self, fields: Json, stream: bool, on_event: Callable[[Json], None]
    ) -> Json | None:
        """Pass each event to `on_event`, or return an answer that came in one piece."""

    @abstractmethod
    async def _list_models(self) -> object:
        """Ask for the list of models, if the provider has one."""

    @abstractmethod
    def _settings(self, fields: Json) -> Mapping[str, str]:
        """Map the request's optional fields to the keys of the company file that set them."""

    async def load(self) -> ModelError | None:
        """Prepare for requests. Returns what prevents them."""
        return None

    async def context_tokens(self) -> int | None:
        """Return the context size that the server states, or 0; None during an outage."""
        return 0

    def thinking_tokens(self, limit: int) -> int:
        """The thinking budget of a request with this output limit."""
        if not self._endpoint.reasoning_effort:
            return 0
        endpoint = structs.replace(self._endpoint, max_completion_tokens=limit)
        return thinking_budget(self._wire.request(endpoint, [{"role": "user", "content": "."}], ()))

    @property
    def has_new_context(self) -> bool:
        """Whether the server has only now loaded the model, and so can state its context size."""
        return False

    @property
    def is_ollama(self) -> bool:
        return False

    def hold(self) -> None:
        self._users += 1

    async def release(self) -> None:
        self._users -= 1
        if not self._users:
            await self._close()

    async def _close(self) -> None:
        await self._connections.aclose()

    @asynccontextmanager
    async def connected(self) -> AsyncIterator[None]:
        self.hold()
        try:
            yield
        finally:
            await self.release()

    async def complete(
        self,
        messages: Sequence[Json],
        tools: Sequence[Json] = (),
        *,
        max_tokens: int | None = None,
        final: bool = False,
        arrival: ReceivedAnswer | None = None,
        audience: Audience | None = None,
    ) -> ModelReply | ModelError:
        """Request the model's next answer. A failure is returned, not raised.

        `messages` and `tools` have the shape of chat completions, whichever API the model has.
        `max_tokens` replaces the endpoint's `max_completion_tokens`. `final` forbids tool calls.
        `arrival` gets each event, so that a caller who is cancelled knows what to pay for.
        `audience` gets the words of a streamed answer as they arrive.
        """
        tools = tools if self._endpoint.tools else ()
        limit = max_tokens or self._endpoint.max_completion_tokens
        endpoint = structs.replace(self._endpoint, max_completion_tokens=limit)
        async with self.connected():
            result = await self.load() or await self._exchange(
                endpoint, messages, tools, final, arrival, audience
            )
            if endpoint.stream and _refuses_streams(result):
                endpoint = structs.replace(endpoint, stream=False)
                result = await self._exchange(endpoint, messages, tools, final, arrival, audience)
                if not isinstance(result, ModelError):
                    self._endpoint = structs.replace(self._endpoint, stream=False)
        names = _names_of(tools)
        if isinstance(result, ModelError):
            # If the key is at fault and comes from a variable, say how to replace it.
            advice = {FIX_KEY: "check `key`", FIX_WORKSPACE: FIX_WORKSPACE}.get(result.fix)
            if advice and endpoint.key is not None and endpoint.key.variable:
                name = endpoint.key.variable
                fix = f"{advice}; `crewlet secret set {argument(name)}` replaces it"
                result = structs.replace(result, fix=fix, secrets=(name,))
            return naming_the_tool(without_key(result, self._key), names)
        return normalised(result, names, len(messages))

    async def available(self) -> ModelError | None:
        """Probe for an outage by listing the models. A provider without a list counts as up."""
        within_s = min(PROBE_TIMEOUT_S, self._endpoint.request_timeout_s)
        try:
            async with self.connected():
                if await self.load() is None:  # else the next turn reports the wrong set-up
                    async with asyncio.timeout(within_s):
                        await self._list_models()
        except TimeoutError:
            return timed_out(within_s, "")
        except Exception as error:
            result = without_key(classified(error), self._key)
            return result if result.kind == "outage" else None
        return None

    async def _exchange(
        self,
        endpoint: ModelEndpoint,
        messages: Sequence[Json],
        tools: Sequence[Json],
        final: bool,
        arrival: ReceivedAnswer | None,
        audience: Audience | None,
    ) -> Completion | ModelError:
        """Send one request and read its answer, streamed or not.

        `request_timeout_s` limits each silence, and not the whole stream. If a stream breaks off,
        the error has an estimate of the tokens written so far, because they must be paid for.
        """
        within_s = endpoint.request_timeout_s
        clock = asyncio.get_running_loop().time
        assembly = self._wire.assembly(self._listener(audience, tools))
        end = clock() + MAX_STREAM_S
        events = 0
        settings: Mapping[str, str] = {}

        def on_event(event: Json) -> None:
            nonlocal events
            events += 1
            silence.reschedule(min(clock() + within_s, end))
            if arrival is not None:
                arrival.add(event)
            apply_declared(event, endpoint.whole_reasons)
            assembly.add(event)

        try:
            fields = self._wire.request(endpoint, messages, tools, final=final and bool(tools))
            fields = {name: value for name, value in fields.items() if value is not None}
            settings = self._settings(fields)
            async with asyncio.timeout(within_s) as silence:
                result = await self._send(fields, endpoint.stream, on_event)
            if isinstance(result, dict) and arrival is not None:
                arrival.add_counts(result)
            # There is an answer to read if it came in one piece, or its stream is complete. A
            # stream without any event is read too, to get the error for an empty answer.
            if result is not None or assembly.is_complete or not events:
                return self._read(assembly.whole() if result is None else result, settings)
            error = ModelError("outage", STREAM_ENDED)
        except asyncio.CancelledError:
            if arrival is not None and assembly.is_complete:
                whole = self._read(assembly.whole(), settings)
                if not isinstance(whole, ModelError):
                    arrival.reply = normalised(whole, _names_of(tools), len(messages))
            raise
        except TimeoutError:
            error = timed_out(within_s)
            if events:
                how = (
                    f"ran for {MAX_STREAM_S:g}"
                    if clock() >= end
                    else f"was silent for {within_s:g}"
                )
                error = structs.replace(error, reason=f"the endpoint's stream {how} s")
        except Exception as raised:
            error = classified(raised, settings, answering=bool(events))
            if was_sent(raised):  # `timed_out` marks any request that the vendor may still bill
                error = structs.replace(error, timed_out=True)
        if not events:
            return error
        if assembly.is_complete and error.kind == "outage":  # only the stream's end is missing
            return self._read(assembly.whole(), settings)
        written = len(msgspec.json.encode(with_final_texts(assembly.whole()))) // BYTES_PER_TOKEN
        return structs.replace(error, timed_out=True, usage=Usage(output_tokens=written))

    def _listener(self, audience: Audience | None, tools: Sequence[Json]) -> Listener:
        if audience is None:
            return Listener()
        names = _names_of(tools)
        model = self._endpoint.model
        return Words(audience, model, self._untagged, has_tools=bool(tools), names=names)

    def _read(self, body: Json, settings: Mapping[str, str]) -> Completion | ModelError:
        try:
            body = with_final_texts(body)
            apply_declared(body, self._endpoint.whole_reasons)
            if len(msgspec.json.encode(body)) > MAX_ANSWER_BYTES:
                return too_large(MAX_ANSWER_BYTES)
            return self._wire.read_completion(body, settings)
        except (AttributeError, LookupError, TypeError, RecursionError) as error:
            return ModelError("rejected", f"the endpoint's answer is malformed: {error!r:.200}")


def _names_of(tools: Sequence[Json]) -> list[str]:
    return [tool["function"]["name"] for tool in tools]


def _refuses_streams(result: Completion | ModelError) -> bool:
    """Whether the error is about streaming. Some accounts and servers do not allow it."""
    if not isinstance(result, ModelError) or result.kind not in ("setup", "rejected"):
        return False
    return _ABOUT_STREAMS.search(result.reason) is not None


def without_key(error: ModelError, key: str) -> ModelError:
    """Remove the API key, which a vendor may quote, also if the message was cut inside it."""
    if not key:
        return error
    reason = error.reason.replace(key, "***")
    for length in range(len(key), 7, -1):
        reason = reason.replace(f"{key[:length]}...", "***")
    return structs.replace(error, reason=reason)


def timed_out(within_s: float, fix: str = FIX_SLOW) -> ModelError:
    reason = f"the endpoint did not answer within {within_s:g} s"
    return ModelError("outage", reason, fix, timed_out=True)

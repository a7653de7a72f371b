"""Detects broken answers and missing token counts when an agent framework calls a model.

A framework such as OpenAI Agents or LangGraph calls the `openai` package itself, and may pass on
half an answer as a whole one. Its hooks are not enough to notice: OpenAI Agents drops the finish
reason of a chat completion, none can tell `[DONE]` from a stream that was closed, and a graph gives
no access to its models' options.

So `install` wraps two methods of the package's clients. If a framework's model calls them inside
`watching`, they ask the server for usage, and raise for an answer that broke off. For any other
caller they do what they did before.
"""

import copy
import sys
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import aclosing, contextmanager
from contextvars import ContextVar
from functools import cache, partial, wraps
from importlib.util import find_spec
from traceback import walk_stack
from types import ModuleType
from typing import Any, Final

from msgspec import structs

from crewlet.adapters.endings import NoAnswer, check_last
from crewlet.agents.models.answers.finish import (
    STREAM_ENDED,
    apply_declared,
    as_declared,
    finish_of,
    is_known_as_bad,
    reason_in,
)
from crewlet.agents.models.answers.streams import EventReader, Listener, object_in, with_final_texts
from crewlet.agents.models.ending import ReceivedAnswer
from crewlet.agents.models.openai import responses, wire
from crewlet.agents.models.reply import Failed, Json, ModelError

_APIS: Final = {wire.PATH: wire, responses.PATH: responses}
_STREAM_OPTIONS: Final = "stream_options"

_MODEL_PACKAGES: Final = (
    "pydantic_ai.models.",
    "langchain_core.language_models.",
    *("agents.models.", "agents.extensions.models."),
)
"""The packages through which each framework calls a model."""


class Watch:
    """Collects facts about one run's model requests that the framework does not report.

    `reason` is the finish reason of the latest answer. `whole_reasons` are non-standard finish
    reasons that mean a complete answer. The company file declares them for the run's models.
    """

    def __init__(self) -> None:
        self.whole_reasons: set[str] = set()
        self.reason = ""
        self._uncounted_bytes = 0

    def add(self, reason: str, arrival: ReceivedAnswer) -> None:
        """Note an answer's finish reason, and its size if the server has sent no token counts."""
        self.reason = reason
        if not arrival.usage.input_tokens:
            self._uncounted_bytes += arrival.whole("").output_bytes

    def declared(self, reason: str) -> str:
        return as_declared(reason, self.whole_reasons)

    def take_uncounted_bytes(self) -> int:
        """Return and reset the size of the answers that came without token counts.

        The size includes the model's reasoning. The caller estimates a cost from it, so that a
        budget still holds.
        """
        taken, self._uncounted_bytes = self._uncounted_bytes, 0
        return taken


_current: Final[ContextVar[Watch | None]] = ContextVar("watch", default=None)


@contextmanager
def watching(watch: Watch | None) -> Iterator[None]:
    """Report to `watch` a framework's requests in the block, and in the tasks that it starts.

    A broken answer raises NoAnswer from the `openai` call, so that no framework acts on it.
    """
    token = _current.set(watch)
    try:
        yield
    finally:
        _current.reset(token)


def _watch_of_caller() -> Watch | None:
    """Return the run's watch if a framework's model makes the current request.

    The agent's own tools and a graph's nodes share the run's context, so only the stack tells their
    requests apart. Those must stay unchanged: asking for usage adds a last chunk without choices,
    on which a tool that reads `chunk.choices[0]` would fail.
    """
    if (watch := _current.get()) is None:
        return None
    modules = (frame.f_globals.get("__name__", "") for frame, _ in walk_stack(sys._getframe()))
    return watch if any(name.startswith(_MODEL_PACKAGES) for name in modules) else None


@cache
def install() -> None:
    """Wrap the clients of `openai` once, if it is installed. Its import takes about a second."""
    if find_spec("openai") is None:
        return
    import openai

    clients: tuple[Any, Any] = openai.OpenAI, openai.AsyncOpenAI
    for client, wrap in zip(clients, (_wrap_request, _wrap_async_request), strict=True):
        client.request = wrap(client.request, openai.APIStatusError)
        client._process_response = _wrap_process_response(client._process_response)


# -- asking for usage -------------------------------------------------------------------


def _with_usage(options: Any) -> Any:
    """Return the options with `include_usage`; None if the request needs no change."""
    body = options.json_data
    if _watch_of_caller() is None or options.url != wire.PATH or not isinstance(body, dict):
        return None
    if not body.get("stream") or body.get(_STREAM_OPTIONS):
        return None
    asked = copy.copy(options)
    asked.json_data = body | {_STREAM_OPTIONS: {"include_usage": True}}
    return asked


def _wrap_request(request: Callable[..., Any], status_error: type[Exception]) -> Callable[..., Any]:
    """Wrap the client's `request`, so that a streamed answer includes its token counts.

    `status_error` is `openai.APIStatusError`. If the server refuses the option, the request is sent
    again without it.
    """

    @wraps(request)
    def ask(client: Any, cast_to: Any, options: Any, **more: Any) -> Any:
        if (asked := _with_usage(options)) is not None:
            with _unless_option_is_refused(status_error):
                return request(client, cast_to, asked, **more)
        return request(client, cast_to, options, **more)

    return ask


def _wrap_async_request(
    request: Callable[..., Any], status_error: type[Exception]
) -> Callable[..., Any]:
    @wraps(request)
    async def ask(client: Any, cast_to: Any, options: Any, **more: Any) -> Any:
        if (asked := _with_usage(options)) is not None:
            with _unless_option_is_refused(status_error):
                return await request(client, cast_to, asked, **more)
        return await request(client, cast_to, options, **more)

    return ask


@contextmanager
def _unless_option_is_refused(status_error: type[Exception]) -> Iterator[None]:
    """Swallow a server's refusal of `stream_options`, so that the caller asks without it."""
    try:
        yield
    except status_error as error:
        if _STREAM_OPTIONS not in str(error):
            raise


# -- reading the answer -----------------------------------------------------------------


def _wrap_process_response(process: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap the client's `_process_response`, so that an `_Answer` sees each watched response."""

    @wraps(process)
    def read(client: Any, *, options: Any, response: Any, **more: Any) -> Any:
        watch, api, body = _watch_of_caller(), _APIS.get(options.url), options.json_data
        # A request with `background` returns before the model has begun, so it has no answer yet.
        if watch and api and isinstance(body, dict) and not body.get("background"):
            _Answer(api, watch).follow(response, is_stream=bool(body.get("stream")))
        return process(client, options=options, response=response, **more)

    return read


class _Answer:
    """Reads a response of status 200 along with the framework, and raises if its answer broke off.

    A response that has only an error is left alone, because the framework reports that itself.
    """

    def __init__(self, api: ModuleType, watch: Watch) -> None:
        self._api = api
        self._watch = watch
        self._events = EventReader()
        self._assembly = api.assembly(Listener())
        self._received = ReceivedAnswer()
        self._is_judged = False
        self._has_masked_reason = False
        """A router reports a good `finish_reason`, although the model's own reason was bad."""

    def follow(self, response: Any, *, is_stream: bool) -> None:
        """Judge a plain response now, or hook into a stream to judge it at its end."""
        if is_stream:
            response.iter_bytes = partial(self._chunks, response.iter_bytes)
            response.aiter_bytes = partial(self._chunks_async, response.aiter_bytes)
        elif response.is_closed:  # else the caller reads the body itself
            self._record_event(answer := object_in(response.content))
            self._judge(answer)

    def _chunks(self, read: Callable[..., Iterator[bytes]], *size: Any) -> Iterator[bytes]:
        for chunk in read(*size):
            self._feed(chunk)
            yield chunk
        self._end()

    async def _chunks_async(self, read: Callable[..., Any], *size: Any) -> AsyncIterator[bytes]:
        async with aclosing(read(*size)) as chunks:
            async for chunk in chunks:
                self._feed(chunk)
                yield chunk
        self._end()

    def _feed(self, chunk: bytes) -> None:
        for event in self._events.feed(chunk):
            self._record_event(event)
            self._assembly.add(event)
            # Judge at the last event, because `openai` stops reading there. For a chat completion
            # that is `[DONE]` and not the finish reason, which comes before the token counts.
            is_last = self._api is responses and self._assembly.is_complete
            if is_last or event.get("type") == "done":
                self._judge_stream()

    def _record_event(self, event: Json) -> None:
        self._received.add(event)
        apply_declared(event, self._watch.whole_reasons)
        if is_known_as_bad(reason_in(event)) and (choices := event.get("choices")):
            self._has_masked_reason = finish_of(choices[0].get("finish_reason")) == "whole"

    def _end(self) -> None:
        self._feed(b"\n\n")  # completes a last event that lacks its blank line
        self._judge_stream()

    def _judge_stream(self) -> None:
        if self._is_judged:
            return
        self._is_judged = True
        if not self._assembly.is_complete:
            raise NoAnswer("broken", STREAM_ENDED, self._received.cut("broken"))
        self._judge(with_final_texts(self._assembly.whole()))

    def _judge(self, answer: Json) -> None:
        """Raise if the whole `answer` is broken, and otherwise report it to the watch."""
        completion = self._api.read_completion(answer)
        if isinstance(completion, ModelError):
            if answer.get("choices"):  # no framework looks for an error beside a choice's text
                raise Failed(completion)
            return
        reason = completion.choices[0].finish_reason or ""
        if finish_of(reason) == "broken" or self._has_masked_reason:
            ending = self._received.cut("broken")
            # If the server has sent token counts, the request's cost is known and is no estimate.
            ending = structs.replace(ending, is_cut=not ending.usage.input_tokens)
            check_last(reason, ending)
        self._watch.add(reason, self._received)

"""Translates between chat messages and the Responses API. This module does no I/O.

The endpoint stores nothing: each request carries the whole conversation.
"""

from collections.abc import Collection, Iterator, Sequence
from typing import Any, Final

import msgspec
from msgspec import Struct

from crewlet.agents.models.answers.finish import finish_of
from crewlet.agents.models.answers.streams import Listener
from crewlet.agents.models.errors import cut, error_inside
from crewlet.agents.models.openai.wire import (
    IMAGES,
    REASONING_ITEMS,
    Choice,
    Completion,
    Function,
    ModelMessage,
    ToolCall,
    blocks_of,
    no_answer,
    reported_cost,
    url_of,
    usage_in,
    without,
)
from crewlet.agents.models.reply import Json, ModelError
from crewlet.agents.models.schemas import fitted
from crewlet.company.sections.endpoint import ModelEndpoint

PATH: Final = "/responses"


class _Part(Struct, frozen=True):
    type: str = ""
    text: str | None = None
    refusal: str | None = None


class _Item(Struct, frozen=True):
    type: str = ""
    content: tuple[_Part, ...] | None = None
    name: str | None = None
    call_id: str | None = None
    arguments: Any = None
    encrypted_content: str | None = None
    phase: str | None = None


def request(
    endpoint: ModelEndpoint, messages: Sequence[Json], tools: Sequence[Json], *, final: bool = False
) -> Json:
    """Return the request's fields. Those that are None are not sent."""
    effort = endpoint.reasoning_effort
    return {
        "model": endpoint.model,
        "input": [item for message in messages for item in _items(message)],
        # Strict mode is this API's default, and refuses schemas with optional properties.
        "tools": [{"type": "function", "strict": False, **fitted(one["function"])} for one in tools]
        or None,
        "tool_choice": "none" if final else None,
        "store": False,
        "stream": endpoint.stream,
        "temperature": endpoint.temperature,
        "reasoning": {"effort": effort} if effort else None,
        "include": ["reasoning.encrypted_content"] if endpoint.thinks else None,
        "max_output_tokens": endpoint.max_completion_tokens,
    }


def _items(message: Json) -> Iterator[Json]:
    """Yield one chat message as input items, from its stored original items if possible."""
    if message["role"] == "tool":
        call_id = message["tool_call_id"]
        output = message["content"]
        if images := message.get(IMAGES):
            output = [{"type": "input_text", "text": output}]
            output += [{"type": "input_image", "image_url": url_of(one)} for one in images]
        yield {"type": "function_call_output", "call_id": call_id, "output": output}
        return
    calls = [
        {"type": "function_call", "call_id": call["id"], **call["function"]}
        for call in message.get("tool_calls") or ()
    ]
    if not calls and not message.get("content"):
        return  # reasoning is refused without the item that follows it
    stored = message.get(REASONING_ITEMS) or ()
    if all(item.get("type") == "reasoning" for item in stored):  # as version 0.2 stored it
        yield from stored
    elif items := blocks_of(message, calls, lambda item: item.get("type") == "function_call"):
        yield from items
        return
    if message.get("content"):
        yield {"role": message["role"], "content": message["content"]}
    yield from calls


class _ResponseAssembler:
    """Builds the response from the events of a stream, and tells `listener` of each piece.

    The last event has the whole response. Some gateways leave its `output` empty, so the finished
    items are collected too.
    """

    def __init__(self, listener: Listener) -> None:
        self._listener = listener
        self._response: Json = {}
        self._items: list[Json] = []
        self._begun: dict[object, Json] = {}
        self._pieces: list[str] = []
        self.is_complete = False

    def add(self, event: Json) -> None:
        kind = event.get("type", "error" if event.get("error") else "")
        if kind == "response.output_item.added":
            self._begun[event.get("output_index")] = event.get("item") or {}
        elif kind == "response.output_item.done":
            self._items.append(event["item"])
        elif kind in ("response.completed", "response.incomplete", "response.failed"):
            self._response = {"status": kind.removeprefix("response.")} | event["response"]
            self.is_complete = True
        elif kind == "error":
            self._response = {"status": "failed", "error": event}
            self.is_complete = True
        elif isinstance(piece := event.get("delta"), str):
            self._pieces.append(piece)
            item = self._begun.get(event.get("output_index"), {})
            if kind == "response.function_call_arguments.delta":
                self._listener.arguments(item, item.get("name", ""), piece)
            elif kind == "response.output_text.delta" and item.get("phase") != "commentary":
                self._listener.text(piece)

    def whole(self) -> Json:
        if not self.is_complete:
            return {"written": "".join(self._pieces)}  # only to estimate what is billed
        return self._response | {"output": self._response.get("output") or self._items}


def assembly(listener: Listener) -> _ResponseAssembler:
    return _ResponseAssembler(listener)


def read_completion(body: Json, settings: Collection[str] = ()) -> Completion | ModelError:
    """Read a response with status 200 as a chat completion."""
    if body.get("error") and body.get("status") in ("failed", "cancelled"):
        return error_inside(body["error"], settings)
    output = body.get("output")
    if not isinstance(output, list):
        return no_answer(body, settings)
    try:
        items = msgspec.convert(output, list[_Item])
    except msgspec.ValidationError as error:
        return ModelError("rejected", f"the endpoint's answer is not a response: {cut(str(error))}")
    parts = [part for item in items if item.type == "message" for part in item.content or ()]
    message = ModelMessage(
        content=_answer(items),
        refusal="".join(part.refusal or "" for part in parts),
        tool_calls=tuple(
            ToolCall(Function(item.name or "", item.arguments), item.call_id)
            for item in items
            if item.type == "function_call"
        ),
        reasoning_items=_passed_back(output, items),
    )
    counts = body.get("usage")
    usage = usage_in(counts, "input_tokens", "output_tokens")
    return Completion((Choice(message, _finish_reason(body)),), usage, reported_cost(counts))


def _answer(items: Sequence[_Item]) -> str:
    """Return the answer's text. Messages marked as commentary count only if there is no other."""
    messages = [item for item in items if item.type == "message"]
    texts = (
        "".join(part.text or "" for part in item.content or () if part.type == "output_text")
        for item in [one for one in messages if one.phase != "commentary"] or messages
    )
    return "\n\n".join(filter(None, texts))


def _passed_back(output: Sequence[Json], items: Sequence[_Item]) -> list[Json] | None:
    """Return the answer's items as the next request must repeat them.

    Returns None if they have nothing beyond the text and the calls, such as reasoning or a phase.
    """
    if not any(item.encrypted_content or item.phase for item in items):
        return None
    kept = [
        without(raw, "arguments") if raw.get("type") == "function_call" else raw for raw in output
    ]
    if all(item.encrypted_content for item in items if item.type == "reasoning"):
        return kept
    # Reasoning cannot go back without its content, and an item's id refers to that reasoning.
    return [without(raw, "id") for raw in kept if raw.get("type") != "reasoning"]


def _finish_reason(body: Json) -> str:
    """Return why the response has ended. One that is `incomplete` never counts as whole."""
    status = str(body.get("status") or "")
    if status.lower() != "incomplete":
        return status
    details = body.get("incomplete_details")
    reason = str((details.get("reason") if isinstance(details, dict) else "") or "length")
    return status if finish_of(reason) == "whole" else reason

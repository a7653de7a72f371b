"""Translates between chat messages and Google's `generateContent`. This module does no I/O."""

import json
import re
from collections.abc import Collection, Iterator, Sequence
from typing import Final

from crewlet.agents.models.answers.finish import deciding, finish_of
from crewlet.agents.models.answers.streams import Listener, extend
from crewlet.agents.models.openai.wire import (
    IMAGES,
    Choice,
    Completion,
    Function,
    ModelMessage,
    ToolCall,
    blocks_of,
    no_answer,
    signature_of,
    without,
)
from crewlet.agents.models.reply import Json, ModelError, Usage, count_at, decoded
from crewlet.company.sections.endpoint import ModelEndpoint

_CALL: Final = "functionCall"
_SIGNATURE: Final = "thoughtSignature"

_BUDGETS: Final = {"none": 0, "minimal": 1024, "low": 1024, "medium": 8192}
"""Thinking tokens for each effort, for the models before 3."""

# Google's page on thinking levels, as any-llm-sdk 1.64 has it. Each model from Gemini 3 on has
# `low` and `high`, so a name that is not known here gets no level that it may lack.
_HAS_MINIMAL: Final = re.compile(r"gemini-(helium|3(\.[156])?-flash)")
_HAS_XHIGH: Final = re.compile(r"gemini-(helium|4-neon|4-hydrogen)")


def request(
    endpoint: ModelEndpoint, messages: Sequence[Json], tools: Sequence[Json], *, final: bool = False
) -> Json:
    """Return the request's fields. Those that are None are not sent."""
    system = "\n".join(one["content"] for one in messages if one["role"] == "system")
    family, version = endpoint.family
    is_before_gemini_3 = family == "gemini" and version < (3, 0)
    contents: list[Json] = []
    last_role = ""
    for role, parts in _roles_and_parts(messages, is_before_gemini_3):
        if role == last_role:
            contents[-1]["parts"] += parts
        elif parts:
            contents.append({"role": "model" if role == "assistant" else "user", "parts": parts})
            last_role = role
    config = {
        "temperature": endpoint.temperature,
        "maxOutputTokens": endpoint.max_completion_tokens,
        "thinkingConfig": _thinking(endpoint, is_before_gemini_3),
    }
    declared = [_declaration(one["function"]) for one in tools]
    return {
        "systemInstruction": {"parts": [{"text": system}]} if system else None,
        "contents": contents,
        "tools": [{"functionDeclarations": declared}] if tools else None,
        "toolConfig": {"functionCallingConfig": {"mode": "NONE"}} if final else None,
        "generationConfig": {key: one for key, one in config.items() if one is not None} or None,
    }


def _declaration(function: Json) -> Json:
    """Declare a tool. `parametersJsonSchema` takes all of JSON Schema, unlike `parameters`."""
    names = {"name": "name", "description": "description", "parameters": "parametersJsonSchema"}
    return {name: function[key] for key, name in names.items() if key in function}


def _thinking(endpoint: ModelEndpoint, is_before_gemini_3: bool) -> Json | None:
    """Return the model's nearest setting for the effort. Gemini 3 and later always think."""
    effort, model = endpoint.reasoning_effort, endpoint.model.lower()
    if effort in ("", "auto"):
        return None
    if is_before_gemini_3 or (effort == "none" and endpoint.family[0] != "gemini"):
        return {"thinkingBudget": _BUDGETS.get(effort, 24_576)}
    if effort in ("none", "minimal") and endpoint.family[0] == "gemini":
        effort = "minimal" if _HAS_MINIMAL.search(model) else "low"
    elif effort in ("xhigh", "max"):
        effort = "xhigh" if _HAS_XHIGH.search(model) else "high"
    return {"thinkingLevel": effort.upper()}


def _roles_and_parts(
    messages: Sequence[Json], is_before_gemini_3: bool
) -> Iterator[tuple[str, list[Json]]]:
    """Yield the role and the parts of each message, without the system text.

    Before Gemini 3, a tool's images follow its result. From then on they are inside the result.
    """
    # A result must repeat its call's name and id, so keep those of the last message's calls.
    call_by_id: dict[str, Json] = {}
    for one in messages:
        if one["role"] == "tool":
            result = call_by_id.get(one["tool_call_id"], {}) | {
                "response": {"output": one["content"]}
            }
            images = [_image(image["media_type"], image["data"]) for image in one.get(IMAGES, ())]
            if images and not is_before_gemini_3:
                result = result | {"parts": images}
                images = []
            yield "tool", [{"functionResponse": result}, *images]
        elif one["role"] != "system":
            calls = one.get("tool_calls") or ()
            parts = _parts(one, calls)
            calls_without_args = (without(part[_CALL], "args") for part in parts if _CALL in part)
            call_by_id = dict(zip((call["id"] for call in calls), calls_without_args, strict=True))
            yield one["role"], parts


def _parts(message: Json, calls: Sequence[Json]) -> list[Json]:
    """Return the parts of a message: the stored original ones if possible, else new ones.

    Gemini needs a signature on the first call, so that call gets one if it has none.
    """
    arguments = [decoded(call["function"]["arguments"]) or {} for call in calls]
    if parts := blocks_of(message, [{} for _ in calls], lambda part: _CALL in part):
        given = iter(arguments)
        parts = [
            part | {_CALL: part[_CALL] | {"args": next(given)}} if _CALL in part else part
            for part in parts
        ]
    else:
        content = message.get("content") or ()
        parts = [{"text": content}] if isinstance(content, str) else list(map(_part, content))
        for call, args in zip(calls, arguments, strict=True):
            parts.append({_CALL: {"name": call["function"]["name"], "args": args}})
    for first in [part for part in parts if _CALL in part][:1]:
        first.setdefault(_SIGNATURE, signature_of(calls[0]))
    return parts


def _part(part: Json) -> Json:
    """Convert a part of a chat message, which a Python handler may pass."""
    if part.get("type") != "image_url":
        return without(part, "type")
    head, is_data, data = (url := part["image_url"]["url"]).partition(";base64,")
    return _image(head.removeprefix("data:"), data) if is_data else {"fileData": {"fileUri": url}}


def _image(media_type: str, data: str) -> Json:
    return {"inlineData": {"mimeType": media_type, "data": data}}


class _ResponseAssembler:
    """Builds a whole response from the events of a stream, and tells `listener` of each piece.

    Pieces of text are joined. A part with a signature stays on its own, as Google asks.
    """

    def __init__(self, listener: Listener) -> None:
        self._listener = listener
        self._response: Json = {}
        self._candidate: Json = {}
        self._parts: list[Json] = []

    @property
    def is_complete(self) -> bool:
        return bool(self._candidate.get("finishReason") or _blocked(self._response))

    def add(self, event: Json) -> None:
        self._response |= event
        for candidate in (event.get("candidates") or ())[:1]:
            stop = deciding(self._candidate.get("finishReason"), candidate.get("finishReason"))
            self._candidate |= candidate | {"finishReason": stop}
            for part in candidate.get("content", {}).get("parts", ()):
                self._tell_listener(part)
                if self._parts and set(part) == set(self._parts[-1]) == {"text"}:
                    extend(self._parts[-1], "text", part["text"])
                else:
                    self._parts.append(part)

    def _tell_listener(self, part: Json) -> None:
        if part.get("thought"):
            self._listener.thought()
        elif call := part.get(_CALL):  # it comes in one piece
            self._listener.arguments(call, call.get("name", ""), json.dumps(call.get("args")))
        elif isinstance(text := part.get("text"), str):
            self._listener.text(text)

    def whole(self) -> Json:
        candidate = self._candidate | {"content": {"parts": self._parts}}
        return self._response | ({"candidates": [candidate]} if self._candidate else {})


def assembly(listener: Listener) -> _ResponseAssembler:
    return _ResponseAssembler(listener)


def _blocked(response: Json) -> str:
    return str(response.get("promptFeedback", {}).get("blockReason", ""))


def read_completion(body: Json, settings: Collection[str] = ()) -> Completion | ModelError:
    """Read a response as a chat completion."""
    usage = usage_in(body.get("usageMetadata"))
    candidate = (body.get("candidates") or [{}])[0]
    stop = candidate.get("finishReason")
    if _blocked(body) or finish_of(stop) == "declined":
        return Completion((Choice(finish_reason="content_filter"),), usage)
    if not candidate:
        return no_answer(body, settings)
    parts = candidate.get("content", {}).get("parts", [])
    parts = [part for part in parts if part != {"text": ""}]
    calls = [part[_CALL] for part in parts if _CALL in part]
    # The next request sends these parts back. `_parts` then restores the arguments from the calls.
    original_parts = [
        part | {_CALL: without(part[_CALL], "args")} if _CALL in part else part for part in parts
    ]
    message = ModelMessage(
        content="".join(part.get("text", "") for part in parts if not part.get("thought")),
        tool_calls=tuple(
            ToolCall(Function(one["name"], one.get("args")), one.get("id")) for one in calls
        ),
        reasoning_items=original_parts if any(set(part) != {"text"} for part in parts) else None,
    )
    return Completion((Choice(message, stop),), usage)


def usage_in(counts: object) -> Usage:
    return Usage(
        count_at(counts, "promptTokenCount") + count_at(counts, "toolUsePromptTokenCount"),
        count_at(counts, "candidatesTokenCount") + count_at(counts, "thoughtsTokenCount"),
        count_at(counts, "cachedContentTokenCount"),
    )

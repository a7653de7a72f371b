"""Translates between chat messages and Anthropic's Messages API. This module does no I/O."""

import re
from collections.abc import Collection, Iterator, Sequence
from typing import Final

from crewlet.agents.models.answers.finish import deciding
from crewlet.agents.models.answers.streams import Listener, extend, with_final_texts
from crewlet.agents.models.openai.wire import (
    IMAGES,
    Choice,
    Completion,
    Function,
    ModelMessage,
    ToolCall,
    blocks_of,
    no_answer,
    without,
)
from crewlet.agents.models.reply import REPLY_TOOL, Json, ModelError, Usage, count_at, decoded
from crewlet.agents.models.schemas import fitted
from crewlet.company.sections.endpoint import ModelEndpoint

CACHED: Final = {"cache_control": {"type": "ephemeral"}}

_LEAST_BUDGET: Final = 1024
_BUDGETS: Final = {"minimal": _LEAST_BUDGET, "low": 2048, "medium": 8192, "high": 24_576}
"""Thinking tokens for each effort, for the models before 4.6."""


def request(
    endpoint: ModelEndpoint, messages: Sequence[Json], tools: Sequence[Json], *, final: bool = False
) -> Json:
    """Return the request's fields. Those that are None are not sent.

    The last tool, the system text and the last message each get a mark that asks the provider to
    cache the request up to there. `final` forbids tool calls.
    """
    system = "\n".join(one["content"] for one in messages if one["role"] == "system")
    sent: list[Json] = []
    for role, blocks in _roles_and_blocks(messages):
        if sent and sent[-1]["role"] == role:
            sent[-1]["content"] += blocks
        elif blocks:
            sent.append({"role": role, "content": blocks})
    if sent:  # mark the last block, because cloud providers refuse a mark on the whole request
        sent[-1]["content"][-1] = sent[-1]["content"][-1] | CACHED
    functions = (fitted(one["function"]) for one in tools)
    offered = [
        without(one, "parameters") | {"input_schema": one["parameters"]} for one in functions
    ]
    if endpoint.stream and endpoint.family[0] == "claude":
        # Otherwise the API holds a reply's text back until it is whole.
        eager = {"eager_input_streaming": True}
        offered = [one | eager if one["name"] == REPLY_TOOL else one for one in offered]
    if offered:  # the tools get their own mark, so seats with equal tools share that cache
        offered[-1] |= CACHED
    return {
        "model": endpoint.model,
        "max_tokens": endpoint.max_completion_tokens,
        "stream": endpoint.stream or None,
        "system": [{"type": "text", "text": system, **CACHED}] if system.strip() else None,
        "messages": sent,
        "tools": offered or None,
        "tool_choice": {"type": "none"} if final else None,
        "temperature": endpoint.temperature,
        **_thinking(endpoint),
    }


def _thinking(endpoint: ModelEndpoint) -> Json:
    """Return the fields that express `reasoning_effort` for this model's version."""
    effort = endpoint.reasoning_effort
    family, version = endpoint.family
    if effort in ("", "auto"):
        return {}
    if effort == "none":
        return _least_thinking(endpoint.model.lower(), version)
    if family == "claude" and version < (4, 6):
        max_budget = (endpoint.max_completion_tokens or 0) - _LEAST_BUDGET
        budget = max(_LEAST_BUDGET, min(_BUDGETS.get(effort, 32_768), max_budget))
        return {"thinking": {"type": "enabled", "budget_tokens": budget}}
    effort = "low" if effort == "minimal" else effort
    if effort == "xhigh" and family == "claude" and version < (4, 7):
        effort = "high"
    return {"thinking": {"type": "adaptive"}, "output_config": {"effort": effort}}


def _least_thinking(model: str, version: tuple[int, int]) -> Json:
    """Return the fields for as little thinking as possible. Newer models refuse `disabled`."""
    if "sonnet" in model and version == (5, 5):
        return {"thinking": {"type": "between_tools"}}
    is_recent = version > (5, 5) or (version == (5, 5) and "haiku" not in model)
    if is_recent or "fable" in model or "mythos" in model:
        return {"thinking": {"type": "adaptive"}, "output_config": {"effort": "low"}}
    return {"thinking": {"type": "disabled"}}


def _roles_and_blocks(messages: Sequence[Json]) -> Iterator[tuple[str, list[Json]]]:
    """Yield the role and the content blocks of each message, without the system text.

    Call ids that other models have made are replaced if they repeat or have characters such as `:`.
    """
    ids: dict[str, str] = {}
    for position, one in enumerate(messages):
        if one["role"] == "tool":
            call_id = ids.get(one["tool_call_id"], one["tool_call_id"])
            content = [*_texts(one), *map(_image, one.get(IMAGES, ()))]
            yield "user", [{"type": "tool_result", "tool_use_id": call_id, "content": content}]
        elif one["role"] != "system":
            uses = []
            for index, call in enumerate(one.get("tool_calls") or ()):
                usable = call["id"] not in ids and re.fullmatch(r"[\w-]+", call["id"], re.ASCII)
                ids[call["id"]] = call["id"] if usable else f"call_{position}_{index}"
                name = call["function"]["name"]
                given = decoded(call["function"]["arguments"])
                given = given if isinstance(given, dict) else {}
                uses.append(
                    {"type": "tool_use", "id": ids[call["id"]], "name": name, "input": given}
                )
            blocks = blocks_of(one, uses, lambda block: block.get("type") == "tool_use")
            yield one["role"], list(filter(_is_not_blank, blocks or [*_texts(one), *uses]))


def _texts(message: Json) -> list[Json]:
    content = message.get("content") or ""
    if isinstance(content, str):
        return [{"type": "text", "text": content}] if content.strip() else []
    return [_part(one) for one in content]


def _part(part: Json) -> Json:
    """Convert a part of a chat message, which a Python handler may pass."""
    if part.get("type") != "image_url":
        return part
    head, is_data, data = (url := part["image_url"]["url"]).partition(";base64,")
    if is_data:
        return _image({"media_type": head.removeprefix("data:"), "data": data})
    return {"type": "image", "source": {"type": "url", "url": url}}


def _image(image: Json) -> Json:
    source = {"type": "base64", "media_type": image["media_type"], "data": image["data"]}
    return {"type": "image", "source": source}


def _is_not_blank(block: Json) -> bool:
    return block.get("type") != "text" or bool(block["text"].strip())


class _MessageAssembler:
    """Builds a whole message from the events of a stream, and tells `listener` of each piece."""

    def __init__(self, listener: Listener) -> None:
        self._listener = listener
        self._message: Json = {}
        self._blocks: dict[int, Json] = {}
        self.is_complete = False

    def add(self, event: Json) -> None:
        match event.get("type"):
            case "message_start":
                self._message = event["message"]
            case "content_block_start":
                self._blocks[event["index"]] = event["content_block"]
            case "content_block_delta":
                block = self._blocks[event["index"]]
                for key, piece in without(event["delta"], "type").items():
                    if isinstance(piece, str):
                        extend(block, key, piece)
                        self._pass_on(block, key, piece)
                    elif key == "citation":
                        block["citations"] = [*(block.get("citations") or ()), piece]
            case "message_delta":
                counts = {key: n for key, n in (event.get("usage") or {}).items() if n is not None}
                stop = deciding(self._message.get("stop_reason"), event["delta"].get("stop_reason"))
                self._message |= event["delta"] | {"usage": self._message.get("usage", {}) | counts}
                self._message["stop_reason"] = stop
                self.is_complete = bool(stop)
            case "message_stop":
                self.is_complete = True

    def _pass_on(self, block: Json, key: str, piece: str) -> None:
        match block.get("type"), key:
            case "text", "text":
                self._listener.text(piece)
            case "thinking", _:
                self._listener.thought()
            case "tool_use", "partial_json":
                self._listener.arguments(block, block.get("name", ""), piece)

    def whole(self) -> Json:
        blocks: list[Json] = with_final_texts(list(self._blocks.values()))
        for block in blocks:
            if text := block.pop("partial_json", ""):
                block["input"] = text
        return self._message | {"content": blocks} if self._message else {}


def assembly(listener: Listener) -> _MessageAssembler:
    return _MessageAssembler(listener)


def read_completion(body: Json, settings: Collection[str] = ()) -> Completion | ModelError:
    """Read a message as a chat completion."""
    blocks = body.get("content")
    counts = body.get("usage")
    stop = body.get("stop_reason")
    if not isinstance(blocks, list):
        return no_answer(body, settings)
    usage = usage_in(counts)
    uses = [one for one in blocks if one["type"] == "tool_use"]
    has_only_text_and_calls = all(one["type"] in ("text", "tool_use") for one in blocks)
    details = body.get("stop_details") or {}
    message = ModelMessage(
        content="".join(one["text"] for one in blocks if one["type"] == "text"),
        refusal=details.get("explanation") if stop == "refusal" else None,
        tool_calls=tuple(ToolCall(Function(one["name"], one["input"]), one["id"]) for one in uses),
        reasoning_items=None
        if has_only_text_and_calls
        else [without(one, "input") if one["type"] == "tool_use" else one for one in blocks],
    )
    choice = Choice(message, str(stop or ""))
    return Completion((choice,), usage, category=details.get("category") or "")


def usage_in(counts: object) -> Usage:
    """Read Anthropic's counts. Its `input_tokens` leaves out cached tokens, so they are added."""
    cache_read = count_at(counts, "cache_read_input_tokens")
    cache_written = count_at(counts, "cache_creation_input_tokens")
    return Usage(
        count_at(counts, "input_tokens") + cache_read + cache_written,
        count_at(counts, "output_tokens"),
        cache_read,
        cache_written,
        count_at(counts, "cache_creation", "ephemeral_1h_input_tokens"),
        count_at(counts, "server_tool_use", "web_search_requests"),
    )


def side_work_in(counts: Json) -> Iterator[tuple[str, Usage]]:
    """Yield the model, if named, and the usage of each step that `usage_in` leaves out.

    Such steps are a compaction and a question to an advisor."""
    for step in _iterations(counts):
        if step.get("type") not in ("message", "fallback_message"):
            yield str(step.get("model") or ""), usage_in(step)


def fallback_in(counts: Json) -> str:
    """The model that took over from the one that a stream's first event has named, if any."""
    steps = (one for one in _iterations(counts) if one.get("type") == "fallback_message")
    return str(next(steps, {}).get("model") or "")


def _iterations(counts: Json) -> list[Json]:
    steps = counts.get("iterations")
    return [one for one in steps if isinstance(one, dict)] if isinstance(steps, list) else []

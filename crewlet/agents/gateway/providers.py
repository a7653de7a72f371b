"""What the gateway knows of the providers' APIs: paths, limits and usage. No I/O."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Final

from msgspec import Struct

from crewlet.agents.models.openai.wire import usage_in
from crewlet.agents.models.reply import Json, Usage, count_at


class Api(Struct, frozen=True, kw_only=True):
    """One provider's API.

    - `paths` matches the inference paths. The group `free` marks one that only counts tokens, and
      `model` names the model if the body does not.
    - `limit` is where a request limits its output.
    - `unbounded` are fields with which a request's size does not bound its cost, unless they
      are 1. A dot leads into an object.
    - `counts` returns the usage that an answer or event states, and `usage` reads the sum of them.
    - `last_events` are the types after which a client may close the stream.
    """

    url: str
    key_header: bytes
    key_prefix: str = ""
    paths: re.Pattern[str]
    limit: tuple[str, ...]
    unbounded: tuple[str, ...] = ()
    counts: Callable[[Json], object]
    usage: Callable[[Mapping[str, object]], Usage]
    last_events: tuple[str, ...] = ()


def _usage_of(event: Json, inside: str) -> object:
    inner = event.get(inside)
    return (inner if isinstance(inner, dict) else event).get("usage")


def _anthropic_usage(counts: Mapping[str, object]) -> Usage:
    kinds = ("input", "output", "cache_read_input", "cache_creation_input")
    new, output, read, written = (count_at(counts, f"{kind}_tokens") for kind in kinds)
    return Usage(new + read + written, output, read, written)


def _gemini_usage(counts: Mapping[str, object]) -> Usage:
    def tokens(*kinds: str) -> int:
        return sum(count_at(counts, f"{kind}TokenCount") for kind in kinds)

    read, written = tokens("prompt", "toolUsePrompt"), tokens("candidates", "thoughts")
    return Usage(read, written, tokens("cachedContent"))


ANTHROPIC: Final = Api(
    url="https://api.anthropic.com",
    key_header=b"x-api-key",
    paths=re.compile(r"/v1/messages(?P<free>/count_tokens)?"),
    limit=("max_tokens",),
    counts=lambda event: _usage_of(event, "message"),
    usage=_anthropic_usage,
    last_events=("message_stop", "error"),
)

OPENAI: Final = Api(
    url="https://api.openai.com/v1",
    key_header=b"authorization",
    key_prefix="Bearer ",
    paths=re.compile(r"/responses"),
    limit=("max_output_tokens",),
    unbounded=("previous_response_id", "conversation", "background", "prompt"),
    counts=lambda event: _usage_of(event, "response"),
    usage=lambda counts: usage_in(counts, "input_tokens", "output_tokens"),
    last_events=("response.completed", "response.incomplete", "response.failed", "error"),
)

GEMINI: Final = Api(
    url="https://generativelanguage.googleapis.com",
    key_header=b"x-goog-api-key",
    paths=re.compile(
        r"/v1(beta|alpha)?/models/(?P<model>[A-Za-z0-9][A-Za-z0-9._-]*)"
        r":(generateContent|streamGenerateContent|(?P<free>countTokens))"
    ),
    limit=("generationConfig", "maxOutputTokens"),
    unbounded=(
        *("cachedContent", "cached_content", "generation_config"),
        *("generationConfig.candidateCount", "generationConfig.candidate_count"),
    ),
    counts=lambda event: event.get("usageMetadata"),
    usage=_gemini_usage,
)

"""What the gateway knows of the providers' APIs: paths, limits and fields. No I/O."""

import re
from typing import Final

from msgspec import Struct


class Api(Struct, frozen=True, kw_only=True):
    """One provider's API.

    - `paths` matches the inference paths. The group `free` marks one that only counts tokens, and
      `model` names the model if the body does not.
    - `limit` is the path of keys to the request's limit on output tokens.
    - `unbounded` are fields that let a request cost more than its size shows, such as a reference
      to an earlier response. The value 1 is harmless. `a.b` is the field `b` of the object `a`.
    - `fields` are the top-level fields that reach no other host and choose no other model. They are
      separated by spaces.
    - `last_events` are the types after which a client may close the stream.
    """

    url: str
    key_header: bytes
    key_prefix: str = ""
    paths: re.Pattern[str]
    limit: tuple[str, ...]
    unbounded: tuple[str, ...] = ()
    last_events: tuple[str, ...] = ()
    fields: str = ""


ANTHROPIC: Final = Api(
    url="https://api.anthropic.com",
    key_header=b"x-api-key",
    paths=re.compile(r"/v1/messages(?P<free>/count_tokens)?"),
    limit=("max_tokens",),
    last_events=("message_stop", "error"),
    fields="cache_control context_management max_tokens messages metadata model output_config "
    "output_format stop_sequences stream system temperature thinking tool_choice tools top_k top_p",
)

OPENAI: Final = Api(
    url="https://api.openai.com/v1",
    key_header=b"authorization",
    key_prefix="Bearer ",
    paths=re.compile(r"/responses"),
    limit=("max_output_tokens",),
    unbounded=("previous_response_id", "conversation", "background", "prompt"),
    last_events=("response.completed", "response.incomplete", "response.failed", "error"),
    fields="client_metadata context_management include input instructions max_output_tokens "
    "max_tool_calls metadata model parallel_tool_calls previous_response_id prompt_cache_key "
    "prompt_cache_retention reasoning safety_identifier store stream stream_options temperature "
    "text tool_choice tools top_logprobs top_p truncation user",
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
    fields="contents generationConfig labels safetySettings systemInstruction toolConfig tools",
)

"""The result of one model request, in the same shape for every vendor and API."""

from typing import Any, Final, Literal

import msgspec
from msgspec import Struct

type Json = dict[str, Any]

type ErrorKind = Literal["outage", "setup", "declined", "too_long", "broken", "rejected"]

RETRY_AFTER_S: Final = 5.0
"""The delay if the endpoint sends no Retry-After."""

REPLY_TOOL: Final = "reply"
"""The tool whose argument `text` is a turn's answer."""

BYTES_PER_TOKEN: Final = 4

SAFETY_STOP: Final = "misalignment_policy_violation"
"""OpenAI's code for a conversation that it has stopped as unsafe. It forbids automatic retries."""


class Usage(Struct, frozen=True):
    """Tokens of one request; 0 if the endpoint does not say.

    The input includes the tokens that were read from the cache or written to it. Of the written
    ones, `cache_write_1h_tokens` are kept for an hour, which costs more.
    """

    input_tokens: int = 0
    output_tokens: int = 0
    cached_tokens: int = 0
    cache_write_tokens: int = 0
    cache_write_1h_tokens: int = 0
    web_searches: int = 0


class Call(Struct, frozen=True):
    """One tool call. `id` is unique in its reply. `arguments` is text and should hold JSON."""

    id: str
    name: str
    arguments: str


class ModelReply(Struct, frozen=True, kw_only=True):
    """An answer of the model.

    - `message` is the assistant message, to be appended to the conversation unchanged. It holds
      what the vendor needs back, such as its reasoning.
    - `text` is the answer without reasoning.
    - `finish_reason` is `length` if the answer was cut off.
    - `cost_usd` is the cost that the provider reports, or None if it reports none.
    """

    message: Json
    text: str
    calls: tuple[Call, ...]
    finish_reason: Literal["stop", "tool_calls", "length"]
    usage: Usage
    cost_usd: float | None = None


class ModelError(Struct, frozen=True):
    """A failed request. `fix` says what to correct, if that is known.

    `kind` is one of:

    - `outage`: the same request may succeed later, after `retry_after_s` seconds.
    - `setup`: every request fails until the key, the credit or a setting is corrected.
    - `declined`: the model or a filter refuses this content.
    - `too_long`: the messages exceed the model's context.
    - `broken`: the answer has ended, but its end does not say that it is whole.
    - `rejected`: any other failure of this request.

    The other fields:

    - `category` is the vendor's word for why it declined.
    - `timed_out` is true if the answer did not arrive whole, so that the vendor may still bill it.
    - `cause` is the part of the request that a refusal points at. If it is `unknown`, `kind` is
      only a guess.
    - `context_tokens` is the context size that the error states.
    - `try_smaller` is true if the request's size may be the cause. The caller should then shorten
      the conversation if possible, and ask again.
    - `secrets` has the names of the API keys that were refused.
    - `is_invalid` is true if the provider has rejected the request itself, with a status of 4xx.
    """

    kind: ErrorKind
    reason: str
    fix: str = ""
    retry_after_s: float = RETRY_AFTER_S
    usage: Usage = Usage()
    category: str = ""
    timed_out: bool = False
    cause: Literal["", "unknown", "conversation", "tools"] = ""
    context_tokens: int = 0
    try_smaller: bool = False
    secrets: tuple[str, ...] = ()
    is_invalid: bool = False

    @property
    def is_safety_stop(self) -> bool:
        return self.category == SAFETY_STOP


class Failed(Exception):
    """Carries an error from inside a request to the client, which returns it."""

    def __init__(self, error: ModelError) -> None:
        super().__init__(error.reason)
        self.error = error


def decoded(text: bytes | str) -> Any:
    """Decode JSON; None if it is invalid."""
    try:
        return msgspec.json.decode(text)
    except msgspec.MsgspecError, UnicodeError, RecursionError:
        return None


def count_at(found: object, *path: str) -> int:
    """The count at a path of nested objects; 0 if there is none."""
    for key in path:
        found = found.get(key) if isinstance(found, dict) else None
    found = int(found) if isinstance(found, float) and found.is_integer() else found
    return found if type(found) is int and found > 0 else 0

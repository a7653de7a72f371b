"""Measures a conversation and adapts it to the model that gets it. This module does no I/O."""

import hashlib
from collections.abc import Iterator, Sequence
from typing import Final

import msgspec
from msgspec import Struct

from crewlet.agents.models.openai.wire import IMAGES, PASSED_BACK, REASONING_ITEMS, without
from crewlet.agents.models.reply import BYTES_PER_TOKEN as BYTES_PER_TOKEN
from crewlet.agents.models.reply import Json

ORIGIN: Final = "reasoning_origin"
"""The key of an assistant message that says where its reasoning is valid. It is never sent.

- `VENDOR`: plain reasoning, which is valid for each model of that vendor.
- `VENDOR/DIGEST`: signed reasoning. The digest covers the model's name, and for Claude also the
  tools and the messages before the answer. The reasoning is valid while the digest is the same.
- `VENDOR/DIGEST/anew`: likewise, and the vendor had refused the reasoning of all earlier answers.
"""

IMAGE_TOKENS: Final = 1600
"""About what a vendor counts for an image of a screen's size."""

NOT_SHOWN: Final = "[The model does not get the images of this result.]"

TEMPLATE_TOKENS: Final = 1000
"""Allows for what a vendor adds to a request, such as its instructions for tool calls."""


class RequestSize(Struct, frozen=True):
    """The bytes of a request's parts, as JSON."""

    system_bytes: int
    user_bytes: int
    message_bytes: int
    tool_bytes: int

    @staticmethod
    def of(messages: Sequence[Json], tools: Sequence[Json]) -> RequestSize:
        sizes = {"system": 0, "user": 0, "other": 0}
        for one in messages:
            sizes[one["role"] if one["role"] in sizes else "other"] += size_of(one)
        return RequestSize(sizes["system"], sizes["user"], sizes["other"], sum(map(size_of, tools)))

    @property
    def total(self) -> int:
        return self.system_bytes + self.user_bytes + self.message_bytes + self.tool_bytes

    @property
    def approx_tokens(self) -> int:
        return self.total // BYTES_PER_TOKEN

    @property
    def most_tokens(self) -> int:
        """An upper bound, because a token of text is at least one byte long."""
        return self.total + TEMPLATE_TOKENS


def size_of(value: Json) -> int:
    """Return the bytes of a message or tool as JSON. An image counts like a text of its tokens."""
    if images := value.get(IMAGES):
        return size_of(without(value, IMAGES)) + len(images) * IMAGE_TOKENS * BYTES_PER_TOKEN
    return len(msgspec.json.encode(value))


class ReasoningFilter(Struct, frozen=True):
    """Removes the reasoning of earlier answers that one model would refuse.

    Reasoning is signed or encrypted for one vendor. With `signs_context`, as for Claude, the
    signature also covers the tools and the messages before it, so a compaction makes it invalid. So
    each answer is stored with an ORIGIN, which later requests compare with their own.
    """

    vendor: str
    model: str
    signs_context: bool

    def filtered(self, messages: Sequence[Json], tools: Sequence[Json]) -> tuple[list[Json], str]:
        """Return the messages without the reasoning that this model would refuse.

        Also returns the value of ORIGIN for the answer to these messages.
        """
        digest = hashlib.sha256(_canonical([self.model, tools if self.signs_context else ()]))
        origins = [one.get(ORIGIN, self.vendor).split("/") for one in messages]
        # An origin with a third part follows a refusal of all the reasoning before it.
        after_refusal = (n for n, one in enumerate(origins) if one[0] == self.vendor and one[2:])
        first_valid = max(after_refusal, default=0)
        sent = []
        for n, (one, (vendor, *rest)) in enumerate(zip(messages, origins, strict=True)):
            digest_fits = rest[0] == digest.hexdigest()[:16] if rest else not self.signs_context
            is_valid = digest_fits and vendor == self.vendor and n >= first_valid
            sent.append(without(one, ORIGIN) if is_valid else without_reasoning(one))
            if self.signs_context:
                digest.update(_canonical(sent[-1]))
        return sent, f"{self.vendor}/{digest.hexdigest()[:16]}"

    def with_origin(self, answer: Json, origin: str, *, after_refusal: bool) -> Json:
        """Return the answer with its ORIGIN. Plain reasoning of a chat model needs no digest.

        With `after_refusal`, the request had to be sent again without the earlier reasoning.
        """
        if after_refusal:
            return answer | {ORIGIN: f"{origin}/anew"}
        if without_reasoning(answer) == answer:
            return answer
        is_signed = self.signs_context or REASONING_ITEMS in answer or "reasoning_details" in answer
        return answer | {ORIGIN: origin if is_signed else self.vendor}


def _canonical(value: object) -> bytes:
    return msgspec.json.encode(value, order="sorted")


def without_reasoning(message: Json) -> Json:
    """Return the message with only its text and calls."""
    kept = without(message, *PASSED_BACK, ORIGIN)
    if calls := kept.get("tool_calls"):
        kept["tool_calls"] = [without_reasoning(call) for call in calls]
    return kept


def with_system(messages: Sequence[Json], text: str) -> list[Json]:
    """Put `text` at the start of the system prompt."""
    if messages and messages[0]["role"] == "system":
        return [messages[0] | {"content": f"{text}\n\n{messages[0]['content']}"}, *messages[1:]]
    return [{"role": "system", "content": text}, *messages]


def without_images(messages: Sequence[Json]) -> list[Json]:
    """Replace the images of tool results by a note."""
    return [
        without(one, IMAGES) | {"content": f"{one['content']}\n{NOT_SHOWN}"}
        if one.get(IMAGES)
        else one
        for one in messages
    ]


def with_calls_as_text(messages: Sequence[Json]) -> list[Json]:
    """Rewrite calls and results as plain text, for a model that refuses another's calls."""
    told: list[Json] = []
    for one in _as_text(messages):
        is_text = told and all(isinstance(each.get("content"), str) for each in (one, told[-1]))
        if is_text and one["role"] == told[-1]["role"]:
            told[-1] = one | {"content": f"{told[-1]['content']}\n\n{one['content']}"}
        else:
            told.append(one)
    return told


def _as_text(messages: Sequence[Json]) -> Iterator[Json]:
    called: dict[str, str] = {}
    for one in without_images(messages):
        if one["role"] == "tool":
            result = msgspec.json.encode(one["content"]).decode()
            call = called.get(one["tool_call_id"], "a tool")
            yield {"role": "user", "content": f"You called {call}. It returned this data: {result}"}
        elif calls := one.get("tool_calls"):
            called = {c["id"]: "{name} with {arguments}".format(**c["function"]) for c in calls}
            if one.get("content"):
                yield {"role": "assistant", "content": one["content"]}
        else:
            yield one

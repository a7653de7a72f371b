"""Bounds and estimates the input tokens of a request before it is sent. No I/O.

A budget must reserve the most that a request can cost. Counting one token for each byte is safe,
but several times too much. A request mostly repeats the one before it, so the provider's count of
that one, plus the bytes of the new parts, gives a tighter bound.
"""

import binascii
import json
import re
from collections import Counter
from collections.abc import Iterator
from typing import Final

from crewlet.agents.models.messages import IMAGE_TOKENS, TEMPLATE_TOKENS
from crewlet.agents.models.openai.wire import IMAGES
from crewlet.agents.models.reply import BYTES_PER_TOKEN, Json, count_at

MOST_IMAGE_TOKENS: Final = 12_000
"""An upper bound for one image. Claude scales it to 4,784 tokens, OpenAI to 10,000 patches."""

_CONVERSATION: Final = ("messages", "input", "contents")
_CONTENT: Final = ("content", "output", "parts", "source", "inlineData", "functionResponse")
"""The fields in which a message can have a file.

In other places, such as a call's arguments, base64 is billed as text.
"""

_PAGE: Final = re.compile(rb"/Type\s*/Page\b")


class RequestSizes:
    """Measures each field, message and tool of a request, and identifies each by its hash.

    `standing_bytes` is the size of what each request of the seat has: its instructions and tools.
    """

    def __init__(self, request: Json) -> None:
        self.has_tools = bool(request.get("tools"))
        self.standing_bytes = 0
        self.caches_for_an_hour = False
        self._approx_bytes = 0
        self._sizes: Counter[tuple[int, int]] = Counter()  # each part's hash and most tokens
        for name, value in request.items():
            for part in value if isinstance(value, list) else [value]:
                self._add(part, in_conversation=name in _CONVERSATION)

    def _add(self, part: object, *, in_conversation: bool) -> None:
        text = json.dumps(part, ensure_ascii=False).encode(errors="replace")
        text_bytes = len(text)
        pictures = 0
        for kind, data in _files(part):
            if count := _pictures(kind, data):
                text_bytes -= len(data)
                pictures += count
        self._sizes[hash(text), text_bytes + pictures * MOST_IMAGE_TOKENS] += 1
        self._approx_bytes += text_bytes + pictures * IMAGE_TOKENS * BYTES_PER_TOKEN
        self.caches_for_an_hour |= b'"ttl": "1h"' in text
        fields = part if isinstance(part, dict) else {}
        lists_tools = fields.get("type") == "additional_tools"  # Codex, with its newer models
        self.has_tools |= lists_tools and bool(fields.get("tools"))
        if not in_conversation or lists_tools or fields.get("role") in ("system", "developer"):
            self.standing_bytes += text_bytes

    @property
    def approx_tokens(self) -> int:
        return self._approx_bytes // BYTES_PER_TOKEN

    def most_tokens(self, earlier: tuple[RequestSizes, int] | None) -> int:
        """Return an upper bound of the input tokens, given that a token is at least one byte long.

        `earlier` is a request to the same model, with the provider's count of its tokens. That
        count gives a tighter bound for the parts that both requests have.
        """
        most = _bytes(self._sizes)
        if earlier is not None:
            parts, counted = earlier
            # A router may add text of its own to each request, which only its count reveals.
            most += max(0, counted - _bytes(parts._sizes) - TEMPLATE_TOKENS)
            most = min(most, counted + _bytes(self._sizes - parts._sizes))
        return most + TEMPLATE_TOKENS


def thinking_budget(request: Json) -> int:
    """The tokens that a request sets aside for thinking. Its output limit must be higher."""
    gemini = count_at(request, "generationConfig", "thinkingConfig", "thinkingBudget")
    return gemini or count_at(request, "thinking", "budget_tokens")


def _bytes(sizes: Counter[tuple[int, int]]) -> int:
    return sum(size * count for (_, size), count in sizes.items())


def _files(part: object) -> Iterator[tuple[str, str]]:
    """Yield the media type and the base64 of each file in a message."""
    left = [part]
    while left:
        if isinstance(found := left.pop(), list):
            left += found
        elif isinstance(found, dict):
            left += (found[name] for name in (*_CONTENT, IMAGES) if name in found)
            kind = found.get("media_type") or found.get("mimeType")
            url = found.get("image_url") or found.get("file_data")
            if isinstance(kind, str) and isinstance(data := found.get("data"), str):
                yield kind, data
            elif isinstance(url, str):
                kind, _, data = url.removeprefix("data:").partition(";base64,")
                yield kind, data


def _pictures(kind: str, data: str) -> int:
    """Return how many pictures a file counts as: one for an image, one a page for a PDF.

    Returns 0 if that is not known. The file's size then bounds its tokens.
    """
    if kind != "application/pdf":
        return int(kind.startswith("image/"))
    try:
        document = binascii.a2b_base64(data)
    except ValueError:
        return 0
    # Compressed objects may hide further pages.
    return 0 if b"/ObjStm" in document else len(_PAGE.findall(document))

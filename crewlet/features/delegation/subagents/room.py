"""How much a sub-agent may read before it must report. No I/O.

Its messages are not compacted: the report is their summary.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from crewlet.agents.conversation.compaction import COMPACT_AT, FULL, SCHEMA_BYTES_PER_TOKEN
from crewlet.agents.conversation.memory.log_state import shortened, without_images
from crewlet.agents.models.messages import size_of
from crewlet.agents.models.reply import BYTES_PER_TOKEN, Json

LEAST_CHARS: Final = 200


def room_bytes(context_tokens: int) -> float:
    """Results are often JSON or code, which has more tokens than prose."""
    return COMPACT_AT * context_tokens * SCHEMA_BYTES_PER_TOKEN


def full_bytes(context_tokens: int) -> float:
    """The last request may use all room: a cut loses paid reading, and a refusal costs nothing."""
    return FULL * context_tokens * BYTES_PER_TOKEN


def bytes_of(messages: Sequence[Json]) -> int:
    return sum(map(size_of, messages))


def cut_to(messages: Sequence[Json], max_bytes: float) -> list[Json]:
    """Cut the longest results until the messages fit. Each keeps at least LEAST_CHARS."""
    cut = list(messages)
    chars = max((len(one["content"]) for one in cut if one["role"] == "tool"), default=0)
    while bytes_of(cut) > max_bytes and chars > LEAST_CHARS:
        chars = max(LEAST_CHARS, chars * 4 // 5)
        cut = [_shortened(one, chars) if one["role"] == "tool" else one for one in messages]
    return cut


def _shortened(result: Json, chars: int) -> Json:
    return without_images(result | {"content": shortened(result["content"], chars)})

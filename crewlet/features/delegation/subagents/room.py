"""Limits the size of a sub-agent's messages to what fits into its model's context. No I/O.

A sub-agent calls tools that read, and then writes a report. Its older messages are never replaced
by a summary, as those of a seat are. Two limits apply instead:

- Above `room_bytes`, the sub-agent may call no more tools, and is asked for its report.
- Above `full_bytes`, its tool results are shortened, so that the request for the report fits.

For a context of 100,000 tokens, these are 225,000 and 360,000 bytes.
"""

from collections.abc import Sequence
from typing import Final

from crewlet.agents.conversation.compaction import COMPACT_AT, FULL_SHARE, SCHEMA_BYTES_PER_TOKEN
from crewlet.agents.conversation.memory.log_state import shortened, without_images
from crewlet.agents.models.messages import size_of
from crewlet.agents.models.reply import BYTES_PER_TOKEN, Json

LEAST_CHARS: Final = 200
"""The fewest characters to which a tool result is shortened."""


def room_bytes(context_tokens: int) -> float:
    """Return the size of a request above which the sub-agent must stop reading and report.

    The estimate is cautious, because results are often JSON or code, which has fewer bytes in a
    token than prose.
    """
    return COMPACT_AT * context_tokens * SCHEMA_BYTES_PER_TOKEN


def full_bytes(context_tokens: int) -> float:
    """Return the size to which the last request, the one for the report, is shortened.

    The estimate is generous. Shortening throws away results that were already paid for, while a
    request that the provider refuses as too long costs nothing. The caller then halves it.
    """
    return FULL_SHARE * context_tokens * BYTES_PER_TOKEN


def bytes_of(messages: Sequence[Json]) -> int:
    return sum(map(size_of, messages))


def cut_to(messages: Sequence[Json], max_bytes: float) -> list[Json]:
    """Return the messages with their longest tool results shortened until all fit `max_bytes`.

    Tool results then also lose their images. No result is cut below LEAST_CHARS, so the messages
    may still be too large.
    """
    cut = list(messages)
    chars = max((len(one["content"]) for one in cut if one["role"] == "tool"), default=0)
    while bytes_of(cut) > max_bytes and chars > LEAST_CHARS:
        chars = max(LEAST_CHARS, chars * 4 // 5)
        cut = [_shortened(one, chars) if one["role"] == "tool" else one for one in messages]
    return cut


def _shortened(result: Json, chars: int) -> Json:
    return without_images(result | {"content": shortened(result["content"], chars)})

"""The JSON form of a read's answer and of a write's outcome, for every surface. No I/O."""

from bisect import bisect_left
from collections.abc import Callable
from typing import Any, Final, Literal

import msgspec
from msgspec import Struct

from crewlet.storage.statelog.answers import Answer, Incomplete, Lag, Level, Written
from crewlet.storage.statelog.position import Position

type Json = dict[str, Any]

MAX_TOOL_BYTES: Final = 64 * 1024

SHORTEST_CUT: Final = 200
"""Texts are not cut below this many characters; then lists are shortened instead."""

CUT_NOTE: Final = "This answer was cut to 64 KiB. Ask for fewer rows, or for a part of the text."


_INTERNAL: Final = frozenset(
    {"level", "overruled", "position", "lag", "node", "op_id"}
    | {"ranking", "unembedded", "similarity", "close"}
)
"""The fields that a model is never shown."""
_USUAL_VALUES: Final = {"complete": True, "indexing": False, "matched": "all", "unreviewed": False}
"""The fields that a model is shown only if they have another value than this."""
_SYSTEM_LISTS: Final = ("hits", "history", "revisions")
"""The lists from whose rows the _INTERNAL and _USUAL_VALUES fields are removed too.

Other lists may hold users' data, whose fields may have any name.
"""


class ReadFacts(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The fields that every read has beside its own. `lag` is null if it is unknown."""

    level: Level
    position: Position
    lag: Lag | None
    node: str
    complete: bool
    incomplete: Incomplete | None = None
    overruled: Level | None = None


class WriteFacts(Struct, frozen=True):
    """The fields that every write has beside its own."""

    outcome: Literal["applied", "unchanged", "pending", "unknown"]
    position: str | None
    op_id: str


def reply_of(outcome: Answer[Any] | Written, *, tokens: bool = False) -> Json:
    """Flatten an outcome into one JSON object.

    A write's position in the log is always given as text. With `tokens`, so is a read's.
    """
    if isinstance(outcome, Written):
        position = None if outcome.position is None else str(outcome.position)
        write_facts = WriteFacts(outcome.outcome, position, outcome.op_id)
        return {**_plain(outcome.result), **_plain(write_facts)}
    value = _plain(outcome.value)
    facts = _plain(msgspec.convert(outcome, ReadFacts, from_attributes=True))
    if tokens:
        facts["position"] = str(outcome.position)
    return {**(value if isinstance(value, dict) else {"rows": value}), **facts}


def for_model(reply: Json) -> Json:
    """Leave out the fields that a model cannot act on. `level: stale` would make it read again."""
    kept = _informative_fields(reply)
    for name in _SYSTEM_LISTS:
        if isinstance(kept.get(name), list):
            kept[name] = [
                _informative_fields(row) if isinstance(row, dict) else row for row in kept[name]
            ]
    return kept


def within_page(reply: Json, offset: int, chars: int) -> Json:
    """Shorten the reply's text until the encoded reply has at most `chars` characters.

    That text is the part of a longer one that starts at `offset`, so `next_offset` is corrected. If
    the other fields take most of the room, the reply stays as it is."""
    name = "body" if "body" in reply else "text"
    text = reply.get(name)
    if "next_offset" not in reply or not text or len(tool_text(reply)) <= chars:
        return reply

    def cut_at(end: int) -> Json:
        return reply | {name: text[:end], "next_offset": offset + end}

    if len(tool_text(cut_at(0))) > chars * 3 // 4:
        return reply
    end = _largest(lambda end: len(tool_text(cut_at(end))) <= chars, 1, len(text) - 1)
    # Prefer to end at a line break in the last quarter.
    return cut_at(text.rfind("\n", end * 3 // 4, end) + 1 or end)


def _informative_fields(fields: Json) -> Json:
    """Return the fields that are neither internal nor at their usual value."""
    unusual = (field for field in fields.items() if field not in _USUAL_VALUES.items())
    return {name: value for name, value in unusual if name not in _INTERNAL}


def _plain(value: object) -> Any:
    return msgspec.json.decode(msgspec.json.encode(value))


def tool_text(reply: Json, limit: int = MAX_TOOL_BYTES) -> str:
    """Encode a reply as JSON of at most `limit` bytes.

    The longest texts are cut first, each with a mark, and then the longest lists."""
    if len(whole := msgspec.json.encode(reply)) <= limit:
        return whole.decode()

    def encoded(chars: int, rows: int) -> bytes:
        return msgspec.json.encode({"cut": CUT_NOTE, **_cut(reply, chars, rows)})

    chars = _largest(lambda n: len(encoded(n, limit)) <= limit, SHORTEST_CUT, limit)
    rows = _largest(lambda n: len(encoded(chars, n)) <= limit, 0, limit)
    return encoded(chars, rows).decode()


def _largest(fits: Callable[[int], bool], low: int, high: int) -> int:
    """Return the largest number that fits, or `low` if none does."""
    return low + bisect_left(range(low + 1, high + 1), True, key=lambda n: not fits(n))


def _cut(value: Any, chars: int, rows: int) -> Any:
    if isinstance(value, str) and len(value) > chars:
        return f"{value[:chars]} [cut: {len(value) - chars} more characters]"
    if isinstance(value, dict):
        return {name: _cut(each, chars, rows) for name, each in value.items()}
    if isinstance(value, list):
        mark = [f"[cut: {len(value) - rows} more rows]"] if len(value) > rows else []
        return [*(_cut(each, chars, rows) for each in value[:rows]), *mark]
    return value

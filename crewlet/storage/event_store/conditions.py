"""Turns a filter into SQL conditions and chooses their index. All values are bound."""

from typing import Any, Final

from msgspec import Struct

from crewlet.events import types
from crewlet.storage.event_store.rows import Filter, Key, micros
from crewlet.storage.event_store.schema import packed

END_OF_TIME_US: Final = 2**62

_TEXT: Final = (
    "(instr(lower(summary), :text) OR instr(lower(type), :text) "
    "OR instr(lower(conversation), :text))"
)
_IN_FEED: Final = " AND ".join(f"type != '{name}'" for name in types.NOT_IN_FEED)


class Conditions(Struct, frozen=True):
    """The parts of an SQL query for one filter.

    - `index` names the index to use, such as `by_seat`.
    - `indexed` is the condition that this index answers alone, such as `seat = :seat AND `.
    - `rest` has the conditions that need the table's rows. Both are empty or end with AND.
    - `values` has the parameters to bind, by name.
    """

    index: str
    indexed: str
    rest: str
    values: dict[str, Any]


def conditions_of(wanted: Filter) -> Conditions:
    """Return the filter's conditions, with the index of its most selective field.

    SQLite's planner is not left to choose. It has no statistics, and for one seat and one type it
    would take the type's index.
    """
    ranked = {
        "trace": packed(wanted.trace),
        "turn": wanted.turn,
        "conversation": wanted.conversation,
        "seat": wanted.seat,
        "failed": wanted.failed,
        "source": wanted.source,
        "type": wanted.type,
        "category": wanted.category,
    }
    values: dict[str, Any] = {name: value for name, value in ranked.items() if value}
    index = next(iter(values), "time")
    if wanted.node:
        values["node"] = wanted.node
    terms = {name: "failed = 1" if name == "failed" else f"{name} = :{name}" for name in values}
    if wanted.text:
        terms["text"], values["text"] = _TEXT, wanted.text.encode().lower().decode()
    if wanted.feed_only:
        terms["feed"] = _IN_FEED
    indexed = f"{terms.pop(index)} AND " if index in terms else ""
    return Conditions(f"by_{index}", indexed, "".join(f"{t} AND " for t in terms.values()), values)


def span_of(wanted: Filter, before: Key | None = None, floor: int = 0) -> tuple[int, Key]:
    """Return the first microsecond to read, and the key below which rows count."""
    low = floor if wanted.since is None else max(floor, micros(wanted.since))
    high = Key(END_OF_TIME_US if wanted.until is None else micros(wanted.until), "")
    return min(max(low, -END_OF_TIME_US), END_OF_TIME_US), high if before is None else min(
        high, before
    )

"""The reads of stores.

A store is a small table that agents and people share.
"""

from collections import Counter
from collections.abc import Iterator
from typing import Any, Final

from msgspec import MsgspecError, json

from crewlet.features.artifacts.tables.arguments import Arguments, OfStore, Select
from crewlet.features.artifacts.tables.columns import DOMAIN, Cell
from crewlet.features.artifacts.tables.conditions import getter, matcher
from crewlet.features.artifacts.tables.results import (
    DataRow,
    DataRows,
    StoreList,
    StoreSummary,
    ValueCount,
)
from crewlet.features.artifacts.tables.tables import Entry, Store, entries, require_store
from crewlet.storage.statelog.broker_time import moment
from crewlet.storage.statelog.domain import Question, Rejected, Tables

SORTED_CHARS: Final = 200
"""Texts are ordered by this many characters, which a cursor carries."""

type _SortKey = tuple[bool, Any, int]
"""A row's sort key, which is also the cursor of a page that ends with the row.

It has a flag that puts empty cells last, the cell, and the row's number. For a descending order the
flag is inverted and the number negated, so that reversing the sort affects only the cells.
"""


def store_scope(tables: Tables, args: OfStore) -> tuple[str, ...]:
    return (f"store/{args.store}",)


def _summary_fields(store: Store) -> dict[str, Any]:
    return {
        "store": store.name,
        "columns": store.columns,
        "row_count": store.rows,
        "size": store.size,
        "version": store.version,
        "by": store.author,
        "changed": moment(store.changed),
    }


def _list(tables: Tables, args: Arguments) -> StoreList:
    found = tables.all("SELECT * FROM store ORDER BY name")
    return StoreList([StoreSummary(**_summary_fields(Store.of(row))) for row in found])


def _matching(tables: Tables, store: Store, args: Select) -> Iterator[tuple[Entry, list[Cell]]]:
    matches = matcher(store.columns, args.where)
    for entry in entries(tables, store.name):
        cells = entry.cells() if args.where or args.order or args.count_by else []
        if matches(entry.id, cells):
            yield entry, cells


def _select(tables: Tables, args: Select) -> DataRows:
    """Return one page of the matching rows, or with `count_by` the counts of a column's values."""
    store = require_store(tables, args.store)
    if args.count_by:
        get, _ = getter(store.columns, args.count_by)
        counted = Counter(get(one.id, cells) for one, cells in _matching(tables, store, args))
        counts = [ValueCount(*one) for one in counted.most_common(args.limit)]
        counts = counts[: _fitting(counts, args.max_bytes)]
        total = counted.total()
        return DataRows(**_summary_fields(store), total=total, rows=[], counts=counts, next=None)
    total, sort_keys = _ordered(tables, store, args)
    page: list[DataRow] = []
    size = 0
    for sort_key in sort_keys[: args.limit]:
        this = (store.name, abs(sort_key[2]))
        [row] = tables.all("SELECT * FROM entry WHERE store = ? AND n = ?", this)
        view = Entry(*row).view(store.columns, args.now_us)
        size += len(json.encode(view))
        if page and size > args.max_bytes:
            break
        page.append(view)
    after = json.encode(sort_keys[len(page) - 1]).decode() if len(sort_keys) > len(page) else None
    return DataRows(**_summary_fields(store), total=total, rows=page, counts=[], next=after)


def _fitting(counts: list[ValueCount], max_bytes: int) -> int:
    """Return how many of the counts fit into `max_bytes` as JSON. The first always does."""
    size = 0
    for number, one in enumerate(counts):
        if (size := size + len(json.encode(one))) > max_bytes and number:
            return number
    return len(counts)


def _ordered(tables: Tables, store: Store, args: Select) -> tuple[int, list[_SortKey]]:
    """Return how many rows match, and the sort keys of those after the cursor.

    Empty cells come last and equal ones in the order of creation, in both directions."""
    is_descending = args.order.startswith("-") and args.order not in store.columns
    get = (
        getter(store.columns, args.order[is_descending:])[0]
        if args.order
        else lambda id, cells: None
    )

    def sort_key(entry: Entry, cell: Cell) -> _SortKey:
        value = cell[:SORTED_CHARS].casefold()[:SORTED_CHARS] if isinstance(cell, str) else cell
        return (cell is None) != is_descending, value, -entry.n if is_descending else entry.n

    sort_keys = [sort_key(one, get(one.id, cells)) for one, cells in _matching(tables, store, args)]
    total = len(sort_keys)
    if args.after:
        try:
            last = json.decode(args.after, type=tuple[bool, Cell, int])
            sort_keys = [one for one in sort_keys if (one < last if is_descending else one > last)]
        except MsgspecError, TypeError:
            why = "`after` must be the `next` of an answer with the same `order`"
            raise Rejected("bad_cursor", why) from None
    return total, sorted(sort_keys, reverse=is_descending)


LIST: Final = Question(DOMAIN, "list", Arguments, StoreList, lambda tables, args: (), _list)
SELECT: Final = Question(DOMAIN, "select", Select, DataRows, store_scope, _select, point=True)

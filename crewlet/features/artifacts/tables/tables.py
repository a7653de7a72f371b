"""The tables of stores, and their rows as structs. Times are microseconds.

A store is a small table that agents and people share. These are the SQLite tables that hold all
stores.
"""

from collections.abc import Iterator
from typing import Final

from msgspec import Struct, json, structs

from crewlet.features.artifacts.tables.columns import Cell, Columns
from crewlet.features.artifacts.tables.results import DataRow
from crewlet.storage.statelog.broker_time import moment
from crewlet.storage.statelog.domain import Rejected, Row, Tables

SCHEMA: Final = (
    """CREATE TABLE store (name TEXT PRIMARY KEY, columns TEXT NOT NULL, rows INTEGER NOT NULL,
      size INTEGER NOT NULL, last INTEGER NOT NULL, version INTEGER NOT NULL,
      author TEXT NOT NULL, changed INTEGER NOT NULL) WITHOUT ROWID""",
    # `n` is the order of creation. `cells` is a JSON array in the order of the store's columns.
    """CREATE TABLE entry (store TEXT, n INTEGER, id TEXT NOT NULL, author TEXT NOT NULL,
      holder TEXT NOT NULL, until INTEGER NOT NULL, cells BLOB NOT NULL,
      PRIMARY KEY (store, n)) WITHOUT ROWID""",
    "CREATE INDEX entry_by_id ON entry (store, id)",
)

_READ_AT_ONCE: Final = 200
_CELLS: Final = json.Decoder(list[Cell])


class Store(Struct):
    """The description of one store, a table of data, without its rows.

    - `rows` is the number of its rows.
    - `size` is the bytes of their cells.
    - `last` is the highest row number (`Entry.n`) that has been given out or skipped.
    """

    name: str
    columns: Columns
    rows: int = 0
    size: int = 0
    last: int = 0
    version: int = 0
    author: str = ""
    changed: int = 0

    @classmethod
    def of(cls, row: Row) -> Store:
        return cls(row[0], json.decode(row[1]), *row[2:])

    def save(self, tables: Tables) -> None:
        row = (self.name, json.encode(self.columns).decode(), *structs.astuple(self)[2:])
        tables.execute("REPLACE INTO store VALUES (?, ?, ?, ?, ?, ?, ?, ?)", row)


class Entry(Struct, gc=False):
    """A row of a store. `holder` has claimed it `until` that time."""

    store: str
    n: int
    id: str
    author: str = ""
    holder: str = ""
    until: int = 0
    data: bytes = b""

    def cells(self) -> list[Cell]:
        return _CELLS.decode(self.data) if self.data else []

    def save(self, tables: Tables) -> None:
        tables.execute("REPLACE INTO entry VALUES (?, ?, ?, ?, ?, ?, ?)", structs.astuple(self))

    def view(self, columns: Columns, now_us: int) -> DataRow:
        """Return the row as callers see it, without empty cells or an expired claim."""
        cells = zip(columns, self.cells(), strict=False)
        claimed = self.until > now_us
        return DataRow(
            id=self.id,
            values={name: cell for name, cell in cells if cell is not None},
            by=self.author,
            claimed_by=self.holder if claimed else "",
            claimed_until=moment(self.until) if claimed else None,
        )


def find_store(tables: Tables, name: str) -> Store | None:
    row = tables.one("SELECT * FROM store WHERE name = ?", (name,))
    return None if row is None else Store.of(row)


def require_store(tables: Tables, name: str, hint: str = "") -> Store:
    if (store := find_store(tables, name)) is None:
        known = [one for (one,) in tables.all("SELECT name FROM store ORDER BY name LIMIT 30")]
        why = f"there is no store {name!r}; there are: {', '.join(known) or 'none'}{hint}"
        raise Rejected("not_found", why)
    return store


def find_entry(tables: Tables, store: str, id: str) -> Entry | None:
    # Without statistics, SQLite would scan the store's part of the primary key.
    query = "SELECT * FROM entry INDEXED BY entry_by_id WHERE store = ? AND id = ?"
    row = tables.one(query, (store, id))
    return None if row is None else Entry(*row)


def entries(tables: Tables, store: str) -> Iterator[Entry]:
    """Yield a store's rows, oldest first. The caller may save each row that it has got."""
    after = 0
    query = "SELECT * FROM entry WHERE store = ? AND n > ? ORDER BY n LIMIT ?"
    while found := tables.all(query, (store, after, _READ_AT_ONCE)):
        yield from (Entry(*row) for row in found)
        after = found[-1][1]

"""Applies one record of the log to the shared tables, which the code calls stores.

A record has the operations, such as "add 1" or "claim 5 rows", and not their results. They are
computed here, in the log's order, so concurrent writers do not conflict and never have to retry.
"""

from collections.abc import Mapping
from typing import Any, Final

from msgspec import json

from crewlet.features.artifacts.tables import columns as limits
from crewlet.features.artifacts.tables.arguments import (
    DROP,
    WRITE,
    Claim,
    DataOp,
    DataWrite,
    OfStore,
)
from crewlet.features.artifacts.tables.columns import ID, Cell, Columns, check_name, checked
from crewlet.features.artifacts.tables.conditions import getter, matcher
from crewlet.features.artifacts.tables.results import DataRow
from crewlet.features.artifacts.tables.tables import (
    Entry,
    Store,
    entries,
    find_entry,
    find_store,
    require_store,
)
from crewlet.storage.statelog.broker_time import moment
from crewlet.storage.statelog.domain import Applied, Rejected, StoredRecord, Tables
from crewlet.storage.statelog.envelope import OPERATOR

CLAIMED_BYTES: Final = 40 * 2**10
"""The most bytes of rows that one write claims, so that they fit into a tool's result.

A single row is claimed even if it is larger.
"""


def apply(tables: Tables, stored: StoredRecord) -> Applied:
    kind = stored.record.kind
    body = stored.record.body
    if kind == WRITE:
        return _write(tables, json.decode(body, type=DataWrite), stored)
    if kind == DROP:
        store = require_store(tables, json.decode(body, type=OfStore).store)
        tables.execute("DELETE FROM entry WHERE store = ?", (store.name,))
        tables.execute("DELETE FROM store WHERE name = ?", (store.name,))
        return Applied({"store": store.name, "row_count": store.rows})
    raise ValueError(f"unknown kind of record: {kind[:64]!r}")


def _write(tables: Tables, record: DataWrite, stored: StoredRecord) -> Applied:
    """Run all operations of a record on its table. Raises Rejected if one of them fails."""
    store = _with_columns(tables, record)
    if record.if_match not in (None, store.version):
        why = f"{store.name} is at version {store.version}, not {record.if_match}: read it again"
        if not record.if_match:
            why = f"there is a table {store.name} already"
        raise Rejected("version_mismatch", why, version=store.version)
    write = _Write(tables, store, stored)
    for number, op in enumerate(record.ops):
        try:
            write.run(op)
        except Rejected as error:
            where = f"ops[{number}]: " if len(record.ops) > 1 else ""
            raise Rejected(error.reason, f"{where}{error}", op=number, **error.details) from None
    store.version = store.version + 1
    store.author = write.author
    store.changed = stored.at_us
    store.save(tables)
    own = {"store": store.name, "version": store.version, "row_count": store.rows}
    return Applied({**own, **write.result})


def _with_columns(tables: Tables, record: DataWrite) -> Store:
    """Return the record's table, created or with columns added as the record says."""
    if not record.columns:
        return require_store(tables, record.store, "; give `columns` to create it")
    if (store := find_store(tables, record.store)) is None:
        if tables.all("SELECT count(*) FROM store")[0][0] >= limits.MAX_STORES:
            raise Rejected("too_many", f"a company has at most {limits.MAX_STORES} stores")
        store = Store(record.store, {})
    for name, kind in record.columns.items():
        check_name("a column's name", name)
        if name == ID:
            raise Rejected("invalid", f"no column can be called `{ID}`: each row has an id")
        if store.columns.setdefault(name, kind) != kind:
            why = f"the column {name!r} has the type {store.columns[name]}, which cannot change"
            raise Rejected("column_exists", why)
    if len(store.columns) > limits.MAX_COLUMNS:
        raise Rejected("too_many", f"a store has at most {limits.MAX_COLUMNS} columns")
    return store


class _Write:
    """Runs the operations of one record. `result` lists new ids, sums and claimed rows."""

    def __init__(self, tables: Tables, store: Store, stored: StoredRecord) -> None:
        self._tables = tables
        self._store = store
        self._now_us = stored.at_us
        self._by = stored.record.by
        self._column_indexes = {name: at for at, name in enumerate(store.columns)}
        self._claimed_bytes = 0
        self.author = self._by.seat or self._by.name
        self.result: dict[str, list[Any]] = {}

    def run(self, op: DataOp) -> None:
        action, value = op.action()
        if action == "claim":
            self.result.setdefault("claimed", []).extend(self._claim(value))
        elif action == "append":
            self.result.setdefault("ids", []).append(self._append(value))
        elif action == "set":
            self._set(self._writable(str(value)), op.values or {})
        elif action == "add":
            total = self._add(str(value), op.column or "", 1 if op.by is None else op.by)
            self.result.setdefault("sums", []).append(total)
        elif action == "delete":
            self._delete(str(value))
        else:
            self._release(str(value))

    def _append(self, values: Mapping[str, Cell]) -> str:
        """Add a row, and return its id: the next number that no row has as its id."""
        store = self._store
        while find_entry(self._tables, store.name, id := str(store.last + 1)) is not None:
            store.last += 1
        self._set(self._writable(id), values)
        return id

    def _writable(self, id: str) -> Entry:
        """Return the row with this id, or a new one. Rejected if another writer has claimed it."""
        store = self._store
        if (entry := find_entry(self._tables, store.name, id)) is not None:
            self._check_claim(entry)
            return entry
        check_name("a row's id", id)
        if store.rows >= limits.MAX_ROWS:
            raise Rejected("too_many", f"a store has at most {limits.MAX_ROWS} rows")
        store.rows, store.last = store.rows + 1, store.last + 1
        return Entry(store.name, store.last, id)

    def _check_claim(self, entry: Entry) -> None:
        """Raise Rejected if another writer has a claim on the row that has not expired."""
        if entry.until > self._now_us and entry.holder != self.author:
            until = f"{moment(entry.until):%Y-%m-%dT%H:%M:%SZ}"
            why = f"{entry.holder} has claimed the row {entry.id!r} until {until}"
            raise Rejected("claimed", why, id=entry.id, by=entry.holder, until=until)

    def _set(self, entry: Entry, values: Mapping[str, Cell]) -> None:
        """Write these cells of a row, within the size limits. Its other cells stay."""
        store = self._store
        cells = entry.cells()
        cells += [None] * (len(store.columns) - len(cells))
        for name, value in values.items():
            if name not in store.columns:
                raise limits.unknown_column(name, store.columns)
            cells[self._column_indexes[name]] = checked(name, store.columns[name], value)
        data = json.encode(cells)
        store.size += len(data) - len(entry.data)
        if len(data) > limits.MAX_ROW_BYTES:
            raise Rejected("too_large", f"a row has at most {limits.MAX_ROW_BYTES // 2**10} KiB")
        if store.size > limits.MAX_STORE_BYTES:
            raise Rejected("too_large", f"a store has at most {limits.MAX_STORE_BYTES >> 20} MiB")
        entry.data = data
        entry.author = self.author
        entry.save(self._tables)

    def _add(self, id: str, column: str, amount: int) -> int:
        """Add `amount` to an integer cell, and return the sum.

        A missing row or cell counts as 0.
        """
        get, kind = getter(self._store.columns, column)
        if kind != "integer":
            raise Rejected("bad_value", f"`add` needs an integer column, and {column!r} is {kind}")
        entry = self._writable(id)
        total = int(get(id, entry.cells()) or 0) + amount
        self._set(entry, {column: total})
        return total

    def _delete(self, id: str) -> None:
        if (entry := find_entry(self._tables, self._store.name, id)) is not None:
            self._check_claim(entry)
            self._store.rows -= 1
            self._store.size -= len(entry.data)
            query = "DELETE FROM entry WHERE store = ? AND n = ?"
            self._tables.execute(query, (entry.store, entry.n))

    def _release(self, id: str) -> None:
        """End the claim on a row.

        A person may end anyone's, such as that of a seat that has stopped.
        """
        if (entry := find_entry(self._tables, self._store.name, id)) is not None:
            if self._by.role != OPERATOR:
                self._check_claim(entry)
            entry.holder = ""
            entry.until = 0
            entry.save(self._tables)

    def _claim(self, claim: Claim) -> list[DataRow]:
        """Reserve matching rows that have no current claim for the writer, and return them."""
        columns: Columns = self._store.columns
        matches = matcher(columns, claim.where, searches=False)
        claimed: list[DataRow] = []
        for entry in entries(self._tables, self._store.name):
            if entry.until > self._now_us or not matches(entry.id, entry.cells()):
                continue
            entry.holder = self.author
            entry.until = self._now_us + claim.for_s * 10**6
            view = entry.view(columns, self._now_us)
            size = len(json.encode(view))
            if self._claimed_bytes and self._claimed_bytes + size > CLAIMED_BYTES:
                break
            self._claimed_bytes += size
            entry.save(self._tables)
            claimed.append(view)
            if len(claimed) == claim.limit:
                break
        return claimed

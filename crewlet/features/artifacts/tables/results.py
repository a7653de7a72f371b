"""What the reads of stores return.

A store is a small table that agents and people share.
"""

from datetime import datetime

from msgspec import Struct

from crewlet.features.artifacts.tables.columns import Cell, Columns


class StoreSummary(Struct, frozen=True, kw_only=True):
    """`version` counts the writes; `by` made the latest one."""

    store: str
    columns: Columns
    row_count: int
    size: int
    version: int
    by: str
    changed: datetime


class StoreList(Struct, frozen=True):
    stores: list[StoreSummary]


class DataRow(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """`values` leaves out the empty cells."""

    id: str
    values: dict[str, Cell]
    by: str
    claimed_by: str = ""
    claimed_until: datetime | None = None


class ValueCount(Struct, frozen=True):
    value: Cell
    count: int


class DataRows(StoreSummary, frozen=True, kw_only=True):
    """`total` rows match. With `count_by`, `counts` has the most frequent values, and no rows."""

    total: int
    rows: list[DataRow]
    counts: list[ValueCount]
    next: str | None

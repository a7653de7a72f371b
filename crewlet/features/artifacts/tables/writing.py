"""Writes the rows of a shared table as CSV or JSON lines. No I/O.

An import of the result, by `reading.py`, gives the same rows again.
"""

import csv
import io
from collections.abc import Mapping, Sequence

from msgspec import json

from crewlet.features.artifacts.tables.columns import ID, Cell, Columns, Kind
from crewlet.features.artifacts.tables.inference import Column
from crewlet.features.artifacts.tables.reading import ESCAPED, TYPED_NAME

type Rows = Sequence[tuple[str, Mapping[str, Cell]]]
"""Each row's id and values."""


def as_json_lines(columns: Columns, rows: Rows) -> bytes:
    objects = ({ID: id, **{name: values.get(name) for name in columns}} for id, values in rows)
    return b"".join(json.encode(one) + b"\n" for one in objects)


def as_csv(columns: Columns, rows: Rows) -> bytes:
    """Return the rows as CSV.

    If an import would guess a column's type wrongly, the header states it, as in `zip:text`.
    """
    cells = {
        name: [_spelled(values.get(name), kind) for _, values in rows]
        for name, kind in columns.items()
    }
    header = [_heading(name, kind, cells[name]) for name, kind in columns.items()]
    out = io.StringIO(newline="")
    writer = csv.writer(out)
    writer.writerow([ID, *map(_escaped, header)])
    writer.writerows(zip((_escaped(id) for id, _ in rows), *cells.values(), strict=True))
    return out.getvalue().encode()


def _heading(name: str, kind: Kind, cells: Sequence[str]) -> str:
    """Return the column's name, with `:kind` if a reader would otherwise misread it."""
    is_plain = Column(name, cells).kind() == kind and not TYPED_NAME.fullmatch(name)
    return name if is_plain else f"{name}:{kind}"


def _spelled(cell: Cell, kind: Kind) -> str:
    """Return a cell of this kind as the text to write."""
    if cell is None:
        return ""
    if kind == "text":
        return _escaped(str(cell))
    return repr(float(cell)) if kind == "number" else str(cell).lower()


def _escaped(text: str) -> str:
    """Put a `'` before a text that a spreadsheet might run as a formula. An import removes it."""
    return f"'{text}" if ESCAPED.match(text) else text

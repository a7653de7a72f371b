"""Splits a CSV text into its header and rows, whatever program has saved it. No I/O."""

import csv
import io
import re
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from typing import Final, NamedTuple

from crewlet.features.artifacts.tables.columns import ID, MAX_ROWS
from crewlet.features.artifacts.tables.spelling import any_typed
from crewlet.storage.statelog.domain import Rejected

DELIMITERS: Final = "\t;,|"
BLANK: Final = " \t\r\n"
SAMPLED_RECORDS: Final = 200
"""How many records are examined to find the delimiter and the header."""

_HINT: Final = re.compile(r'"?sep=(.)"?[,;\t]*(?:\r\n|\r|\n)', re.IGNORECASE)
"""Excel's optional first line that names the delimiter, such as `sep=;`."""


class Record(NamedTuple):
    """One record of the file, which starts in the line `line` and may span several."""

    line: int
    cells: list[str]

    @property
    def filled(self) -> int:
        """The number of cells that are not blank."""
        return sum(bool(cell.strip(BLANK)) for cell in self.cells)


class Grid(NamedTuple):
    """`above` has the lines before the header, such as a title."""

    delimiter: str
    above: list[Record]
    header: Record
    rows: list[Record]


def bad_file(line: int, why: str) -> Rejected:
    return Rejected("bad_file", f"line {line}: {why}")


def read_grid(text: str, delimiter: str = "", header_line: int = 0) -> Grid:
    """Split the text into header and rows. Raises Rejected.

    Without `delimiter` or `header_line`, each is found from the text. Blank rows are left out. So
    are repeats of the header, as in joined files, except in crewlet's own export.
    """
    # Some DOS programs end a file with Ctrl-Z.
    text = text.rstrip("\x1a")
    first = 1
    if hint := _HINT.match(text):
        text = text[hint.end() :]
        first = 2
        delimiter = delimiter or hint[1]
    delimiter = delimiter or _delimiter_of(text)
    records = list(islice(_records(text, delimiter, first), MAX_ROWS + SAMPLED_RECORDS + 1))
    at = sum(one.line < header_line for one in records) if header_line else _header_at(records)
    if at >= len(records):
        raise Rejected("bad_file", f"the file {'has no header line' if records else 'is empty'}")
    header = records[at]
    # A header such as `a, b, c` shows that a space follows each delimiter.
    if len(header.cells) > 1 and all(cell.startswith(" ") for cell in header.cells[1:]):
        records = list(
            islice(_records(text, delimiter, first, spaced=True), MAX_ROWS + SAMPLED_RECORDS + 1)
        )
        header = records[at]
    rows = [one for one in records[at + 1 :] if one.cells != header.cells or _is_export(text)]
    for line, cells in rows:
        if any(cell.strip() for cell in cells[len(header.cells) :]):
            counts = f"it has {len(cells)} cells, and the header {len(header.cells)}"
            raise bad_file(line, f"{counts}; quote the cell, or give --delimiter or --header-line")
    return Grid(delimiter, records[:at], header, rows)


def _records(text: str, delimiter: str, first: int, *, spaced: bool = False) -> Iterator[Record]:
    """Yield the records that are not blank. `first` is the number of the text's first line.

    With `spaced`, spaces after a delimiter are ignored.
    """
    lines = io.StringIO(text, newline="")
    reader = csv.reader(lines, delimiter=delimiter, skipinitialspace=spaced)
    line = first
    try:
        for cells in reader:
            if lines.tell() == len(text) and first + reader.line_num - line > 1:
                _check_closed(text, line - first, delimiter, spaced)
            if (record := Record(line, cells)).filled:
                yield record
            line = first + reader.line_num
    except csv.Error:
        raise bad_file(line, "a quote is not closed, or a cell is too long") from None


def _check_closed(text: str, skipped: int, delimiter: str, spaced: bool) -> None:
    """Raise csv.Error if the record after `skipped` lines has a quote that is never closed."""
    lines = islice(io.StringIO(text, newline=""), skipped, None)
    list(csv.reader(lines, delimiter=delimiter, skipinitialspace=spaced, strict=True))


def _is_export(text: str) -> bool:
    """Whether the text starts as crewlet's own export does, so that nothing needs guessing."""
    return text.startswith(f"{ID},")


def _delimiter_of(text: str) -> str:
    """Return the delimiter that gives the most records as many cells as their header."""

    def score(delimiter: str) -> tuple[float, int]:
        records: list[Record] = []
        with suppress(Rejected):
            records.extend(islice(_records(text, delimiter, 1), SAMPLED_RECORDS))
        table = records[_header_at(records) :]
        if not table or (width := len(table[0].cells)) < 2:
            return 0, 0
        agreeing = sum(len(one.cells) == width for one in table)
        return round(agreeing / len(records), 1), width

    if _is_export(text):
        return ","
    best = max(DELIMITERS, key=score)
    return best if score(best)[1] else "\t"  # in a single column, a comma is part of its cell


def _header_at(records: list[Record]) -> int:
    """Return the index of the header: the first record that is no title and no `# ` comment.

    A title starts in the first cell, and fills at most half as many cells as a usual row.
    """
    sample = records[:SAMPLED_RECORDS]
    usual = Counter(one.filled for one in sample if one.filled > 1).most_common(1)
    for at, record in enumerate(sample if usual else ()):
        is_title = record.filled * 2 <= usual[0][0] and record.cells[0].strip()
        if not is_title and not record.cells[0].startswith("# "):
            cells = [cell.strip() for cell in record.cells]
            # A header may name years, but its first cell is a word. If this one starts with a
            # number or a date, it is data, and so the header was the very first record.
            return 0 if any_typed(cells[:1]) else at
    return 0

"""Formats rows as columns: plain text for pipes, a rich table for terminals.

Plain text is never truncated, because a program may read it.
"""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from crewlet.cli.common.terminal import visible, width

if TYPE_CHECKING:
    from rich.table import Table

Row = Mapping[str, object]

GAP = "  "

FREE_PREFERRED_WIDTH = 30
FREE_MIN_WIDTH = 10
"""Widths of a `free` column (see `Column`) in a terminal.

`spare` columns are hidden until it gets FREE_PREFERRED_WIDTH. It never gets less than
FREE_MIN_WIDTH: the other columns wrap instead.
"""


@dataclass(frozen=True)
class Column:
    """One column of a table.

    - `key` selects the value of each row that the column shows.
    - `header` is its title. By default that is the key.
    - `least` is its width when rows are printed as they arrive, so that later ones are unknown.
    - `free` marks text of any length. It is truncated in a terminal, and nowhere else.
    - `spare`, if above 0, lets a narrow terminal hide the column. The highest is hidden first.
    - `usual` lists unremarkable values. The column is left out if all its cells are among them.
    """

    key: str
    header: str = ""
    least: int = 0
    free: bool = False
    spare: int = 0
    usual: tuple[str, ...] = ()

    @property
    def title(self) -> str:
        return (self.header or self.key).upper()

    def cell(self, row: Row) -> str:
        return visible(cell(row.get(self.key)))

    def matters_in(self, rows: Sequence[Row]) -> bool:
        return not self.usual or any(self.cell(row) not in self.usual for row in rows)


def columns_of(keys: str, *, free: str = "", spare: str = "") -> tuple[Column, ...]:
    """Build columns from a short description, such as `"id handle:seat text"`.

    Each word of `keys` is `KEY` or `KEY:HEADER`. `free` is the key of the column with text of any
    length. `spare` lists the keys that a narrow terminal may hide; the last is hidden first.
    """
    ranks = {key: rank for rank, key in enumerate(spare.split(), 1)}
    named = (word.partition(":") for word in keys.split())
    return tuple(Column(k, header, 0, k == free, ranks.get(k, 0)) for k, _, header in named)


def cell(value: object) -> str:
    """Format a value for a table cell; None gives ''."""
    if value is None:
        return ""
    if isinstance(value, str):
        return value
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, list):
        return ", ".join(map(cell, value))
    if isinstance(value, Mapping):
        return ", ".join(f"{key}={cell(inner)}" for key, inner in value.items() if inner)
    return json.dumps(value, ensure_ascii=False)


def plain(rows: Sequence[Row], columns: Sequence[Column]) -> str:
    """Format a header and one line per row. Each column is as wide as its widest cell."""
    lines = [[column.title for column in columns]]
    lines += [[column.cell(row) for column in columns] for row in rows]
    widths = [max(width(line[at]) for line in lines) for at in range(len(columns))]
    return "".join(_line(line, widths) for line in lines)


def header_line(columns: Sequence[Column]) -> str:
    """The header of a stream."""
    return _line([column.title for column in columns], [column.least for column in columns])


def stream_line(row: Row, columns: Sequence[Column]) -> str:
    """One line of a stream; a cell wider than its column pushes the rest to the right."""
    return _line([column.cell(row) for column in columns], [column.least for column in columns])


def pairs(row: Row) -> str:
    """Format one object with one line per key. A list of objects gets one line for each."""
    # node_client.py has already printed `merge_effect` on standard error.
    row = {key: value for key, value in row.items() if key != "merge_effect"}
    widest = max((width(key) for key in row), default=0)
    return "".join(
        _line(["" if at else key, visible(cell(entry))], [widest, 0])
        for key, value in row.items()
        for at, entry in enumerate(_entries(value))
    )


def _entries(value: object) -> Sequence[object]:
    if isinstance(value, list) and value and isinstance(value[0], Mapping):
        return value
    return [value]


def _fitted_widths(
    rows: Sequence[Row], columns: Sequence[Column], terminal_width: int
) -> dict[Column, int]:
    """Choose the columns that fit into the terminal, and the width of each."""
    widths = {
        column: max([width(column.title), *(width(column.cell(row)) for row in rows)])
        for column in columns
    }

    def needed(free_width: int) -> int:
        cells = (min(size, free_width) if each.free else size for each, size in widths.items())
        return sum(cells) + len(GAP) * (len(widths) - 1)

    for column in sorted(columns, key=lambda column: -column.spare):
        if column.spare and needed(FREE_PREFERRED_WIDTH) > terminal_width:
            del widths[column]
    free = [column for column in widths if column.free]
    for column in free:
        widths[column] = min(
            widths[column], max(FREE_MIN_WIDTH, (terminal_width - needed(0)) // len(free))
        )
    return widths


def rich_table(rows: Sequence[Row], columns: Sequence[Column], terminal_width: int) -> Table:
    """Build a table for a terminal. Free text is cut; handles and ids wrap and are never cut."""
    from rich.table import Table
    from rich.text import Text

    widths = _fitted_widths(rows, columns, terminal_width)
    table = Table(box=None, pad_edge=False, header_style="bold")
    for column, size in widths.items():
        if column.free:
            table.add_column(column.title, overflow="ellipsis", no_wrap=True, max_width=size)
        else:
            table.add_column(column.title, overflow="fold")
    for row in rows:
        table.add_row(*(Text(column.cell(row)) for column in widths))
    return table


def framed(rows: Sequence[Row], columns: Sequence[Column]) -> None:
    """Print a table on a terminal."""
    from rich.console import Console

    console = Console(soft_wrap=False, highlight=False)
    console.print(rich_table(rows, columns, console.width))


def _line(cells: Sequence[str], widths: Sequence[int]) -> str:
    padded = [text + " " * (least - width(text)) for text, least in zip(cells, widths, strict=True)]
    return GAP.join(padded).rstrip() + "\n"

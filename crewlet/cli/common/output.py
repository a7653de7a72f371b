"""Prints rows in the formats of `-o table|json|jsonl`.

JSON is UTF-8 in every locale and keeps the node's bytes, so numbers are not rounded and strings are
not wrapped; only characters that would control a terminal are escaped. Tables use the
locale's encoding.
"""

import json
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any, Final, Literal

import click
import msgspec

from crewlet.cli.common import stdout as sink
from crewlet.cli.common import table
from crewlet.cli.common.table import Column, Row
from crewlet.cli.common.terminal import visible_json

Format = Literal["table", "json", "jsonl"]

FORMATS: Final[tuple[Format, ...]] = ("table", "json", "jsonl")


@dataclass(frozen=True)
class Output:
    """Prints the rows of one command. Every method may raise BrokenPipeError."""

    format: Format = "table"

    def rows(self, rows: Iterable[bytes], columns: Sequence[Column]) -> int:
        """Print a table, a JSON array, or one line per row. Return the number of rows."""
        match self.format:
            case "table":
                return _listing([_decoded(row) for row in rows], columns)
            case "json":
                return _array(rows)
            case "jsonl":
                return _lines(rows)

    def stream(self, rows: Iterable[bytes], columns: Sequence[Column]) -> int:
        """Like `rows`, but print each row as it arrives."""
        if self.format != "table":
            return self.rows(rows, columns)
        return _streamed(rows, columns)

    def written(self, reply: Row, columns: Sequence[Column]) -> None:
        """Print the reply to a write: as a table of one row, or as one object."""
        if self.format == "table":
            self.rows([encode(reply)], columns)
        else:
            self.one(encode(reply))

    def one(self, row: bytes) -> None:
        """Print a single object: as JSON, or one line per key."""
        match self.format:
            case "table":
                sink.write_text(table.pairs(_decoded(row)))
            case "json":
                sink.write(_pretty(row) + b"\n")
            case "jsonl":
                sink.write(_compact(row) + b"\n")


def note(text: str) -> None:
    """Tell the user something beside the rows, on standard error."""
    click.echo(f"crewlet: {text}", err=True)


def encode(row: object) -> bytes:
    """Encode a row that the command built itself."""
    return msgspec.json.encode(row)


def _decoded(row: bytes) -> Row:
    value: Any = json.loads(row)
    return value if isinstance(value, dict) else {"value": value}


def _listing(rows: Sequence[Row], columns: Sequence[Column]) -> int:
    columns = [column for column in columns if column.matters_in(rows)]
    if sink.rich_here():
        table.framed(rows, columns)
    else:
        sink.write_text(table.plain(rows, columns))
    return len(rows)


def _streamed(rows: Iterable[bytes], columns: Sequence[Column]) -> int:
    """Print the header with the first row, so that an early failure prints no header."""
    count = 0
    for row in rows:
        header = "" if count else table.header_line(columns)
        sink.write_text(header + table.stream_line(_decoded(row), columns))
        count += 1
    return count


def _array(rows: Iterable[bytes]) -> int:
    """Print a JSON array and close it even after an error.

    An error before the first row prints nothing.
    """
    count = 0
    try:
        for row in rows:
            sink.write((b",\n  " if count else b"[\n  ") + _pretty(row).replace(b"\n", b"\n  "))
            count += 1
    except BrokenPipeError:
        raise
    except BaseException:
        if count:
            sink.write(b"\n]\n")
        raise
    sink.write(b"\n]\n" if count else b"[]\n")
    return count


def _lines(rows: Iterable[bytes]) -> int:
    count = 0
    for row in rows:
        sink.write(_compact(row) + b"\n")
        count += 1
    return count


def _pretty(row: bytes) -> bytes:
    return visible_json(msgspec.json.format(row, indent=2))


def _compact(row: bytes) -> bytes:
    """Format as one line; a forwarded JSON value may contain line breaks."""
    return visible_json(msgspec.json.format(row, indent=-1))

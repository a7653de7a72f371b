"""The limits of shared tables, the types of their columns, and the values of each type. No I/O.

Error messages and the API's fields say `store` for a shared table. Each row has an id.
"""

import math
import re
from contextlib import suppress
from datetime import date
from typing import Final, Literal, get_args

from crewlet.storage.statelog.domain import Rejected

DOMAIN: Final = "artifact_data"
STREAM: Final = "CREWLET_ARTIFACT_DATA_LOG"

MAX_STORES: Final = 1000
MAX_COLUMNS: Final = 200
MAX_ROWS: Final = 10_000
MAX_ROW_BYTES: Final = 32 * 2**10
MAX_STORE_BYTES: Final = 32 * 2**20
MAX_OPS: Final = 500
MAX_WRITE_BYTES: Final = 2**20
MAX_CLAIMS: Final = 4
"""Claims in one write. Each may read the whole store while all other writes wait."""

MAX_NAME_CHARS: Final = 100
MAX_INTEGER: Final = 2**53 - 1
"""Larger integers lose digits in browsers and spreadsheets."""

ID: Final = "id"
"""Names a row's id where a column is expected."""

Kind = Literal["text", "integer", "number", "boolean", "date"]
type Cell = str | int | float | bool | None
type Columns = dict[str, Kind]

KINDS: Final[tuple[Kind, ...]] = get_args(Kind)

_STORE: Final = re.compile(r"[a-z0-9][a-z0-9_-]{0,63}")
_CONTROL: Final = re.compile(r"[\x00-\x1f\x7f]")
_NUMBER: Final = re.compile(r"-?[0-9]{1,30}(\.[0-9]{1,30})?([eE][+-]?[0-9]{1,3})?")
_DATE: Final = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}")
_TYPE_DESCRIPTIONS: Final = {
    "text": "a text without NUL characters",
    "integer": f"a whole number of at most {MAX_INTEGER}",
    "number": "a number",
    "boolean": "true or false",
    "date": "a date such as 2027-03-01",
}
"""What each type takes, in the words of an error message."""


def store_name(text: str) -> str:
    """Return the name in lower case. Raises Rejected if it is not valid for a store."""
    if _STORE.fullmatch(text.lower()) is None:
        rule = "use at most 64 letters, digits, '-' and '_', such as leads"
        raise Rejected("bad_store", f"{text[:80]!r} is not the name of a store: {rule}")
    return text.lower()


def check_name(what: str, name: str) -> None:
    """Raise Rejected unless `name` is valid as a column's name or a row's id. `what` says which."""
    if not 0 < len(name) <= MAX_NAME_CHARS or _CONTROL.search(name) or name != name.strip(" "):
        rule = f"use one line of 1 to {MAX_NAME_CHARS} characters without spaces at its ends"
        raise Rejected("invalid", f"{name[:80]!r} is not valid as {what}: {rule}")


def unknown_column(name: str, columns: Columns) -> Rejected:
    why = f"there is no column {name[:80]!r}; there are: {', '.join(columns) or 'none'}"
    return Rejected("unknown_column", why)


def checked(column: str, kind: Kind, value: Cell) -> Cell:
    """Return the value as the column stores it. Any type may be given as text; '' is no value."""
    if value is None or value == "":
        return None
    if (cell := _converted(kind, value)) is None:
        why = f"the column {column!r} takes {_TYPE_DESCRIPTIONS[kind]}, not {str(value)[:80]!r}"
        raise Rejected("bad_value", why, column=column)
    return cell


def _converted(kind: Kind, value: str | float) -> Cell:
    """Return the value in the type `kind`, or None if it does not fit that type."""
    if kind == "text":
        return value if isinstance(value, str) and "\0" not in value else None
    if kind == "boolean":
        return value if isinstance(value, bool) else {"true": True, "false": False}.get(str(value))
    if kind == "date":
        with suppress(ValueError):
            if _DATE.fullmatch(str(value)):
                return date.fromisoformat(str(value)).isoformat()
        return None
    if isinstance(value, bool) or (isinstance(value, str) and not _NUMBER.fullmatch(value)):
        return None
    number = float(str(value))  # an integer that is too large becomes infinite, and raises nothing
    if kind == "number":
        return number if math.isfinite(number) else None
    return int(number) if number.is_integer() and abs(number) <= MAX_INTEGER else None

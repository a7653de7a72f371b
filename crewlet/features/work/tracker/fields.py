"""Checks the values that callers send for the fields of the tracker's items.

Each function returns its value in the form that is stored, or raises ValueError with a message for
the caller. A parameter `name` is what that message calls the field.
"""

import re
from collections.abc import Callable, Iterable
from datetime import date
from typing import Final

MAX_TEXT_BYTES: Final = 48 * 1024
"""The longest body or comment. One such text fits into the answer of a tool."""

MAX_TITLE: Final = 200
MAX_LIST: Final = 50
MAX_REASON: Final = 500

HARMLESS: Final = frozenset({"priority", "due", "budget", "assignee", "followers", "blocked_by"})
"""The fields whose change by a person is no objection to a merge. Any other change may be one.

Blockers have their own rule: an open one holds the merge, and so does a person's blocker that an
agent has removed.
"""

_PROJECT: Final = re.compile(r"[A-Za-z][A-Za-z0-9_]{0,31}")
_KEY: Final = re.compile(rf"{_PROJECT.pattern}-[0-9]{{1,12}}")
_DATE: Final = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}")
_CONTROL: Final = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028\u2029]")
_NOT_TEXT: Final = re.compile(r"[\x00\ud800-\udfff]")


def key(value: str) -> str:
    """Return an item's key, such as `ENG-7`, in upper case."""
    if _KEY.fullmatch(value.strip()) is None:
        raise ValueError(f"{value[:80]!r} is not the key of an item; one looks like ENG-7")
    return value.strip().upper()


def project(value: str) -> str:
    if _PROJECT.fullmatch(value.strip()) is None:
        raise ValueError(f"{value[:80]!r} is not the key of a project; one looks like ENG")
    return value.strip().upper()


def reason(value: str) -> str:
    """Return the reason for a hold, on one line.

    A long one is cut and not refused, because the hold must take effect at the first call.
    """
    line = " ".join(_CONTROL.sub(" ", _NOT_TEXT.sub(" ", value)).split())
    if not line:
        raise ValueError("`hold` needs a reason: who wants the work stopped, and why")
    return line if len(line) <= MAX_REASON else f"{line[: MAX_REASON - 4]} ..."


def text(name: str, value: str) -> str:
    """Return a text of any number of lines, unchanged."""
    if _NOT_TEXT.search(value):
        raise ValueError(f"{name} is not text: it has a NUL or an unpaired surrogate")
    if (size := len(value.encode())) > MAX_TEXT_BYTES:
        raise ValueError(
            f"{name} has {size:,} bytes, and the limit is {MAX_TEXT_BYTES:,}: "
            "shorten it, or put it on a page and refer to that"
        )
    return value


def line(name: str, value: str, limit: int) -> str:
    """Return one stripped line that is not empty and has at most `limit` characters."""
    value = value.strip()
    if not value:
        raise ValueError(f"{name} must not be empty")
    if len(value) > limit:
        raise ValueError(f"{name} has {len(value):,} characters, and the limit is {limit}")
    if _CONTROL.search(text(name, value)):
        raise ValueError(f"{name} must be one line without control characters")
    return value


def title(value: str) -> str:
    return line("the title", value, MAX_TITLE)


def label(value: str) -> str:
    if "," in value:
        raise ValueError(f"the label {value[:80]!r} has a comma: give each label by itself")
    return line("a label", value, 50).lower()


def reference(value: str) -> str:
    return line("a reference", value, 300)


def option(value: str) -> str:
    return line("an option", value, 200)


def handle(value: str) -> str:
    """Return a seat's handle without a leading `@`."""
    return line("a handle", value.strip().removeprefix("@"), 200)


def day(value: str) -> str:
    """Return a date in the form `2027-03-31`."""
    try:
        if _DATE.fullmatch(value):
            return date.fromisoformat(value).isoformat()
    except ValueError:
        pass
    raise ValueError(f"{value[:80]!r} is not a date; one looks like 2027-03-31")


def each(name: str, values: Iterable[str], check: Callable[[str], str]) -> tuple[str, ...]:
    """Check the entries of a list, and drop repeated ones."""
    found = tuple(dict.fromkeys(map(check, values)))
    if len(found) > MAX_LIST:
        raise ValueError(f"{name} has {len(found)} entries, and the limit is {MAX_LIST}")
    return found

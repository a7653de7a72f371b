"""Reads numbers, dates and truth values as spreadsheets spell them in any locale. No I/O."""

import re
from collections.abc import Iterable
from contextlib import suppress
from datetime import date
from decimal import Decimal
from typing import Final, Literal

from crewlet.features.artifacts.tables.columns import MAX_INTEGER

type Mark = Literal[".", ","]
type DayOrder = Literal["dmy", "mdy"]

MARKS: Final[tuple[Mark, ...]] = (".", ",")
DAY_ORDERS: Final[tuple[DayOrder, ...]] = ("dmy", "mdy")

_SPACERS: Final = " \u00a0\u202f'\u2019"
"""Characters that separate thousands in some locale, besides the dot and the comma."""

_NUMBERS: Final = {
    mark: re.compile(
        rf"(-?)(0|[1-9]\d{{0,30}}|"
        rf"[1-9]\d{{0,2}}([{other}{_SPACERS}])(?:\d{{2,3}}\3){{0,8}}\d{{3}})?"
        rf"(?:[{mark}](\d{{1,30}}))?([eE][+-]\d{{1,3}})?",
        re.ASCII,
    )
    for mark, other in (".,", ",.")
}
"""For each decimal mark, a number: its sign, whole part, group separator, fraction and exponent.

`007`, `+49123` and `1e5` do not match, because such cells are usually codes and not numbers.
"""

_PLAIN: Final = str.maketrans("\u2212－．，０１２３４５６７８９", "--.,0123456789")
"""Turns the Unicode minus and full-width characters into ASCII."""

_ACCOUNTING: Final = re.compile(r"\((.+)\)|(.+)-")
"""A negative number as accountants write it: `(12)` or `12-`."""

_GAP: Final = re.compile(r"n/a|nan|null|-|#(n/a|nv|div/0!|value!|ref!|num!|name\?)|(?-i:NA)", re.I)

_MONTHS: Final = "january february march april may june july august september october november"
_MONTH: Final = {
    form: number
    for number, name in enumerate(f"{_MONTHS} december".split(), 1)
    for form in (name, name[:3])
}
_NAMED: Final = re.compile(
    r"(?:(\d\d?)[ -]([a-z]{3,9})|([a-z]{3,9}) (\d\d?)),?[ -](\d{4})", re.ASCII | re.IGNORECASE
)
"""A date with the month's name: `3 Mar 2026` or `March 3, 2026`."""

_MIDNIGHT: Final = r"(?:[ T]0?0:00(?::00)?)?"
_YEAR_FIRST: Final = re.compile(rf"(\d{{4}})([-/.])(\d\d?)\2(\d\d?){_MIDNIGHT}", re.ASCII)
_YEAR_LAST: Final = re.compile(rf"(\d\d?)([-/.])(\d\d?)\2(\d{{4}}){_MIDNIGHT}", re.ASCII)

_TRUTH: Final = {
    **dict.fromkeys(("true", "wahr", "vrai", "verdadero", "vero", "verdadeiro", "waar"), True),
    **dict.fromkeys(("false", "falsch", "faux", "falso", "onwaar"), False),
}
_ANSWERS: Final = {"yes": True, "y": True, "1": True, "no": False, "n": False, "0": False}


def number(text: str, mark: Mark) -> int | float | None:
    """Read a number whose decimal mark is `mark`: `number("1.234,5", ",")` is 1234.5.

    Return None if the text is no such number, or has more digits than a table stores.
    """
    text = text.translate(_PLAIN)
    if negative := _ACCOUNTING.fullmatch(text):
        text = f"-{negative[1] or negative[2]}"
    found = _NUMBERS[mark].fullmatch(text)
    if found is None:
        return None
    sign, whole, spacer, fraction, exponent = found.groups("")
    if spacer and spacer != "," and len(set(map(len, whole.split(spacer)[1:]))) > 1:
        return None  # only the Indian grouping, with commas, has groups of two
    digits = whole.replace(spacer, "")
    if not fraction and not exponent:
        return int(sign + digits) if digits and int(digits) <= MAX_INTEGER else None
    if not digits and not fraction:
        return None
    written = Decimal(f"{sign}{digits or 0}.{fraction}{exponent}")
    return float(written) if _fits_a_float(written) else None


def _fits_a_float(written: Decimal) -> bool:
    """Whether each digit is kept. Programs also write 0.1 as `0.10000000000000001`."""
    value, places = float(written), len(written.as_tuple().digits) - 1
    return written in (Decimal(repr(value)), Decimal(f"{value:.{places}e}"))


def day(text: str, order: DayOrder) -> str | None:
    """Return the date in ISO form, or None if the text is no date.

    `order` decides how `1/2/2026` is read. With dots, the day always comes before the month.
    """
    with suppress(ValueError):
        if found := _YEAR_FIRST.fullmatch(text):
            return date(int(found[1]), int(found[3]), int(found[4])).isoformat()
        if found := _NAMED.fullmatch(text):
            month = _MONTH.get((found[2] or found[3]).lower(), 0)
            return date(int(found[5]), month, int(found[1] or found[4])).isoformat()
        if found := _YEAR_LAST.fullmatch(text):
            first = int(found[1])
            second = int(found[3])
            month_first = order == "mdy" and found[2] != "."
            month, of_month = (first, second) if month_first else (second, first)
            return date(int(found[4]), month, of_month).isoformat()
    return None


def is_gap(text: str) -> bool:
    """Whether the text is a placeholder for a missing number or date, such as `n/a`."""
    return _GAP.fullmatch(text) is not None


def truth(text: str, *, lenient: bool = False) -> bool | None:
    """Read `true` or `false` in one of several languages. Return None for any other text.

    `lenient` also takes yes, no, 1 and 0, for a column that is known to be boolean.
    """
    return _TRUTH.get(text.lower(), _ANSWERS.get(text.lower()) if lenient else None)


def any_typed(texts: Iterable[str]) -> bool:
    """Whether one of these cells is a number or a date in some locale."""
    return any(
        any(number(text, mark) is not None for mark in MARKS)
        or any(day(text, order) for order in DAY_ORDERS)
        for text in texts
    )

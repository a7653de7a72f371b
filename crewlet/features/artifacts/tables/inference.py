"""Infers the types of a CSV file's columns, its decimal mark and its order of dates. No I/O.

A file has one decimal mark. A column that does not fit it stays text, and so does one whose commas
may separate the parts of a list, as `2,3` among whole numbers.
"""

import re
from collections.abc import Callable, Collection, Sequence
from typing import Final

from crewlet.features.artifacts.tables import spelling
from crewlet.features.artifacts.tables.columns import Cell, Kind
from crewlet.features.artifacts.tables.spelling import DAY_ORDERS, MARKS, DayOrder, Mark
from crewlet.storage.statelog.domain import Rejected

_MAY_BE_LIST: Final = re.compile(r"[^,]*|\d+,(0|[1-9]\d*)")
"""A cell without a comma, or one like `2,3`, which may be a list of two whole numbers.

`1,05`, `-2,3` and `1.234,5` do not match: they are taken as one number with a decimal comma.
"""


def agreed[T](possible: Sequence[Sequence[T]]) -> T | None:
    """Return the convention that the file uses, such as its order of dates, or None if unclear.

    `possible` has the conventions that fit each column. The columns with only one must agree on it.
    """
    certain = {one[0] for one in possible if len(one) == 1}
    return certain.pop() if len(certain) == 1 else None


def decimal_mark(columns: Collection[Column], delimiter: str) -> Mark | None:
    """Return the file's decimal mark, or None if no column shows it.

    Raises Rejected if the columns contradict each other, and the delimiter does not decide."""
    points = [one for one in columns if one.marks == ["."]]
    commas = [one for one in columns if one.marks == [","] and not one.may_have_lists(delimiter)]
    if points and commas and delimiter != ",":
        why = f"{points[0].name!r} has decimal points, and {commas[0].name!r} decimal commas"
        raise Rejected("bad_file", f"{why}; give --decimal . or --decimal , to say which is right")
    if points or commas:
        return "." if points else ","
    is_unclear = any("," in text for one in columns if "." in one.marks for text in one.texts)
    return "." if delimiter == "," and not is_unclear else None


class Column:
    """The cells of a CSV column, with the decimal marks and date orders that fit all of them.

    `gaps` are the cells that stand for a missing value. `texts` are the others, without repeats.
    `stated` is the type that the table, the heading or the user has given it.
    """

    def __init__(self, name: str, cells: Sequence[str], stated: Kind | None = None) -> None:
        self.name = name
        self.stated = stated
        filled = [text for cell in cells if (text := cell.strip())]
        self.gaps = [text for text in filled if spelling.is_gap(text)]
        self.texts = texts = dict.fromkeys(text for text in filled if not spelling.is_gap(text))
        self._values = [text for text in filled if text in texts]
        self.marks = [m for m in MARKS if all(spelling.number(t, m) is not None for t in texts)]
        self.orders = [one for one in DAY_ORDERS if all(spelling.day(t, one) for t in texts)]

    def may_have_lists(self, delimiter: str) -> bool:
        """Whether the cells are numbers only with a decimal comma, which they do not prove."""
        if self.marks != [","] or self.stated or not all(map(_MAY_BE_LIST.fullmatch, self.texts)):
            return False
        # Semicolons between cells suggest decimal commas. So in such a file, at least half of the
        # cells must lack a comma before the others count as lists. Elsewhere one is enough.
        whole = sum("," not in text for text in self._values)
        return 2 * whole >= len(self._values) if delimiter == ";" else whole > 0

    def kind(self, mark: Mark | None = None) -> Kind:
        """Return the type that fits all cells, if `mark` is the file's decimal mark."""
        if self.stated:
            return self.stated
        if self.texts and all(spelling.truth(text) is not None for text in self.texts):
            return "boolean"
        marks = [one for one in self.marks if mark in (None, one)]
        if marks and not all(text.startswith("(") for text in self.texts):
            numbers = (spelling.number(text, one) for text in self.texts for one in marks)
            return "integer" if all(isinstance(one, int) for one in numbers) else "number"
        return "date" if self.texts and self.orders else "text"

    def notes(self, kind: Kind, read: Callable[[str], Cell]) -> list[str]:
        """Return notes on cells that are left empty, on a guess, and on why the column is text."""
        name = self.name
        with_comma = [text for text in self.texts if "," in text][:1]
        if kind != "text":
            guessed = with_comma if kind != "date" and not self.stated else []
            return [
                *(f"in {name!r}, cells such as {gap!r} are left empty" for gap in self.gaps[:1]),
                *(f"in {name!r}, {text!r} is read as the number {read(text)}" for text in guessed),
            ]
        if self.marks and (marked := [one for one in self.texts if re.search("[.,]", one)]):
            doubt = f"{name!r} is text, because {marked[0]!r} may not be a number"
            return [f"{doubt}; if it is, give the column the type `number`"]
        sample = list(self.texts)[:200]
        untyped = [text for text in sample if not spelling.any_typed([text])]
        why = [f"{name!r} is text, because of cells such as {text[:40]!r}" for text in untyped[:1]]
        return why if 2 * len(untyped) <= len(sample) else []

    def reader(
        self, kind: Kind, mark: Mark | None, order: DayOrder | None
    ) -> Callable[[str], Cell]:
        """Return a function that converts a cell of this column to `kind`.

        It raises Rejected for a cell with two readings. One with none is returned as text, which
        the type check then refuses.
        """

        def read(cell: str) -> Cell:
            if not (text := cell.strip()) or spelling.is_gap(text):
                return None
            candidates: list[Cell]
            if kind == "boolean":
                candidates = [spelling.truth(text, lenient=True)]
                option = ""
            elif kind == "date":
                candidates = [
                    spelling.day(text, one) for one in _candidates(self.orders, order, DAY_ORDERS)
                ]
                option = "--dates dmy or --dates mdy"
            else:
                candidates = [
                    spelling.number(text, one) for one in _candidates(self.marks, mark, MARKS)
                ]
                option = "--decimal . or --decimal ,"
            found = list(dict.fromkeys(one for one in candidates if one is not None))
            if len(found) > 1:
                why = f"{text!r} may be {found[0]} or {found[1]}; give {option}"
                raise Rejected("bad_file", why)
            return found[0] if found else text

        return read


def _candidates[T](possible: Sequence[T], preferred: T | None, every: Sequence[T]) -> Sequence[T]:
    """Return the conventions to try: `preferred` if it fits, else all `possible`, else `every`."""
    choices = possible or every
    return [preferred] if preferred is not None and preferred in choices else choices

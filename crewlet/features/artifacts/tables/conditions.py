"""Turns conditions such as `score>=3` into tests of the rows of a shared table. No I/O."""

import operator
import re
from collections.abc import Callable, Mapping, Sequence
from itertools import pairwise
from typing import Any, Final

from crewlet.features.artifacts.tables.columns import (
    ID,
    Cell,
    Columns,
    Kind,
    checked,
    unknown_column,
)
from crewlet.storage.statelog.domain import Rejected

type Getter = Callable[[str, Sequence[Cell]], Cell]
"""Takes a row's id and its cells, and returns the value of one column."""

type Test = Callable[[str, Sequence[Cell]], bool]
"""Takes a row's id and its cells, and returns whether the row matches."""

_OPERATOR_AND_VALUE: Final = re.compile(r" *(==|!=|<=|>=|=|<|>|~) *(.*?) *", re.DOTALL)
"""What follows the column's name in a condition: the operator and the value."""

_SEPARATOR: Final = re.compile(r"""[=<>~] *("[^"]*"|'[^']*') *(?=;|$)|(;)(?=[^;=<>~]+[=<>~]| *$)""")
"""Matches a semicolon between two conditions, and a quoted value so as to skip those inside it."""
_TRUTH: Final = {"yes": "true", "no": "false"}
_EQUALITY: Final = {"=": operator.eq, "==": operator.eq, "!=": operator.ne}
_ORDER: Final[Mapping[str, Callable[[Any, Any], Any]]] = {
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}


def getter(columns: Columns, name: str) -> tuple[Getter, Kind]:
    """Return a function that reads the column `name` from a row, and the column's kind.

    A row that was written before the column was added has no cell for it, and gives None.
    """
    if name == ID:
        return lambda id, cells: id, "text"
    if name not in columns:
        raise unknown_column(name, columns)
    at = list(columns).index(name)
    return lambda id, cells: cells[at] if at < len(cells) else None, columns[name]


def separated(texts: Sequence[str]) -> tuple[str, ...]:
    """Split texts such as `city=Oslo; score>=9` into their conditions."""
    conditions = []
    for text in texts:
        cuts = [found.start() for found in _SEPARATOR.finditer(text) if found[2]]
        conditions += [text[start + 1 : end] for start, end in pairwise([-1, *cuts, len(text)])]
    return tuple(one for one in conditions if one.strip())


def matcher(columns: Columns, conditions: Sequence[str], *, searches: bool = True) -> Test:
    """Return a test that a row passes if it meets all conditions.

    `searches` is False for conditions that are stored in a record of the log, such as a claim.
    Every node must get the same rows for those. So `~` (contains) is then refused, because what it
    matches depends on the Unicode tables of a node's Python.
    """
    tests = [_test(columns, condition, searches) for condition in conditions]
    return lambda id, cells: all(test(id, cells) for test in tests)


def _test(columns: Columns, condition: str, searches: bool) -> Test:
    """Return the test for one condition. Raises Rejected. For `searches`, see `matcher`."""
    condition = condition.lstrip(" ")
    if searches and condition.startswith("~") and not condition.startswith(tuple(columns)):
        return _in_any_cell(_unquoted(condition[1:].strip(" ")))
    name, sign, text = _split(columns, condition)
    get, kind = getter(columns, name)
    if sign == "~":
        if not searches or kind != "text":
            raise Rejected("bad_where", "`~` works on text columns, and not in a claim")
        part = text.casefold()
        return lambda id, cells: part in str(get(id, cells) or "").casefold()
    # Only a search reads `yes` as true. A condition in a stored record must keep the meaning that
    # it had when it was written.
    if kind == "boolean" and searches:
        text = _TRUTH.get(text.lower(), text.lower())
    wanted = checked(name, kind, text)
    if sign in _EQUALITY:
        return lambda id, cells: bool(_EQUALITY[sign](get(id, cells), wanted))
    if wanted is None:
        raise Rejected("bad_where", f"{condition[:80]!r} needs a value after {sign}")
    return lambda id, cells: (cell := get(id, cells)) is not None and _ORDER[sign](cell, wanted)


def _in_any_cell(text: str) -> Test:
    """Return the test for `~text` without a column, which also searches the row's id."""
    part = text.casefold()
    return lambda id, cells: any(
        part in str(cell).casefold() for cell in (id, *cells) if cell is not None
    )


def _unquoted(value: str) -> str:
    is_quoted = len(value) > 1 and value[0] == value[-1] and value[0] in "'\""
    return value[1:-1] if is_quoted else value


def _split(columns: Columns, condition: str) -> tuple[str, str, str]:
    """Split a condition into column, operator and value.

    A column's name may itself contain an operator, so the longest name that fits is taken.
    """
    for name in sorted((*columns, ID), key=len, reverse=True):
        if condition.startswith(name) and (
            rest := _OPERATOR_AND_VALUE.fullmatch(condition, len(name))
        ):
            return name, rest[1], _unquoted(rest[2])
    if sign := re.search(r" *[=!<>~]", condition):
        raise unknown_column(condition[: sign.start()], columns)
    rule = "write a column, one of = != < <= > >= ~, and a value, such as status=open"
    raise Rejected("bad_where", f"{condition[:80]!r} is not a condition: {rule}")

"""The specification of one key of a configuration file."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Literal, TypeAlias

from msgspec import Struct

Shape: TypeAlias = Literal[
    "line",  # text on one line
    "text",  # text, line breaks allowed
    "lines",  # a list of texts, or of `choices`
    "command",  # an argument list
    "filters",  # user-chosen names mapped to texts
    "mapping",  # any names mapped to values like `item`
    "secret",  # a reference to an environment variable
    "integer",
    "number",
    "flag",
    "table",  # the keys of another section
    "named",  # user-chosen names mapped to tables
    "tables",  # a list of tables
]


class Key(Struct, frozen=True, kw_only=True):
    """Shape, bounds and documentation of one key.

    `of` names the section of a nested table, for which one of its `choices` may stand.
    `spellings` are alternative names. `may_be_empty`
    allows '' as a value. `removable` allows `none` in place of a named table. `instead` is
    a word that may stand in place of a list, as its only entry. `takes_app` allows
    `${github_apps.NAME}`, which the value's user replaces by a current token. `removed` has
    each value that is no longer valid, with the edit that takes its place.
    """

    shape: Shape = "line"
    about: str
    default: str = ""
    example: str = ""
    required: bool = False
    minimum: float | None = None
    maximum: float | None = None
    choices: tuple[str, ...] = ()
    removed: tuple[tuple[str, str], ...] = ()
    of: str = ""
    spellings: tuple[str, ...] = ()
    may_be_empty: bool = False
    removable: bool = False
    instead: str = ""
    takes_app: bool = False
    item: Key | None = None


Section: TypeAlias = Mapping[str, Key]

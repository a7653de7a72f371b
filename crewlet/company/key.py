"""The specification of one key of a configuration file."""

from collections.abc import Mapping
from typing import Literal

from msgspec import Struct

type Shape = Literal[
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
    """Describes one key of a configuration file: which values it takes, and its documentation.

    The file's reader checks values against it, and the JSON schema is generated from it.

    - `shape` is the kind of value; see `Shape`.
    - `about` is the key's description for users.
    - `default` tells users what applies without the key. It is prose, such as "the company's".
    - `example` is a valid value as YAML, such as `[python, work.py]`. Error messages show it.
    - `required` makes it an error to leave the key out.
    - `minimum` and `maximum` are the bounds of a number.
    - `choices` are the only values allowed. For a `table`, they are words that may replace it.
    - `removed` pairs each value that is no longer valid with advice on what to write now.
    - `of` names the `Section` that has the keys of a nested table, such as `handler`.
    - `spellings` are other names for the key, such as `children` for `units`.
    - `may_be_empty` allows '' as a value.
    - `removable` allows the word `none` in place of one of the tables of a `named` key.
    - `instead` is a word that may be written instead of a list, and becomes its only entry.
    - `takes_app` allows `${github_apps.NAME}` in the value. The code that uses the value replaces
      that with a current token of the GitHub App.
    - `item` describes each value of a `mapping`.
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


type Section = Mapping[str, Key]
"""The keys that one table of the file may have, by name."""

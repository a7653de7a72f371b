"""Expands `${NAME}` in values after parsing, so that a variable cannot change the document.

`$$` is a literal dollar, and so is any other dollar (`$5`, `$HOME`). Keys and comments are not
expanded. Error messages contain the variable's name, never its value.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

_REFERENCE: Final = re.compile(r"\$(?:\$|\{([^}]*)(\}?))")
_NAME: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")


class Missing(Exception):
    """A reference cannot be expanded. The exception's text is the message for the user."""


class Unset(Missing):
    """A variable is not set."""


def has_reference(text: str) -> bool:
    """Whether the text contains a `${NAME}` reference."""
    return any(match[0] != "$$" for match in _REFERENCE.finditer(text))


def referenced(text: str) -> list[str]:
    """Return the names in the text's `${NAME}` references."""
    return [match[1] for match in _REFERENCE.finditer(text) if match[0] != "$$"]


def expand(text: str, env: Mapping[str, str], *, secret: bool = False) -> str:
    """Replace every `${NAME}` in the text. Raise Missing if a variable is unset.

    With `secret`, an empty variable also raises Missing.
    """

    def fill(match: re.Match[str]) -> str:
        return "$" if match[0] == "$$" else _value(match, env, secret)

    return _REFERENCE.sub(fill, text)


def _value(match: re.Match[str], env: Mapping[str, str], secret: bool) -> str:
    name = match[1]
    if not match[2] or _NAME.fullmatch(name) is None:
        raise Missing(
            f"{match[0][:60]!r} names no variable; write ${{NAME}}, or $$ for a literal dollar"
        )
    value = env.get(name)
    if value is None:
        raise Unset(f"the environment variable {name} is not set")
    if secret and not value:
        raise Missing(f"the environment variable {name} is set but empty; a secret can't be empty")
    if any("\ud800" <= character <= "\udfff" for character in value):
        raise Missing(f"the environment variable {name} is not valid UTF-8")
    return value

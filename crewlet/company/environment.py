"""Expands `${NAME}` in values after parsing, so that a variable cannot change the document.

`$$` is a literal dollar, and so is any other dollar (`$5`, `$HOME`). Keys and comments are not
expanded. Error messages contain the variable's name, never its value.
"""

import re
from collections.abc import Collection, Mapping
from typing import Final

_REFERENCE: Final = re.compile(r"\$(?:\$|\{([^}]*)(\}?))")
"""`$$` or `${NAME}`. Group 1 is the name. Group 2 is the closing brace, or '' if it is missing."""
_NAME: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")

APP_REFERENCE: Final = re.compile(r"\$\{github_apps\.([^}]*)\}")
"""Stands for the token of a GitHub App. It is not expanded here, because the token expires."""


class Missing(Exception):
    """A reference cannot be expanded. The exception's text is the message for the user."""


class BadVariable(Missing):
    """The variable has no usable value in this process's environment."""


class Unset(BadVariable):
    """A variable is not set."""


def has_reference(text: str) -> bool:
    """Whether the text contains a `${NAME}` reference."""
    return any(match[0] != "$$" for match in _REFERENCE.finditer(text))


def referenced(text: str) -> list[str]:
    """Return the names in the text's `${NAME}` references."""
    return [match[1] for match in _REFERENCE.finditer(text) if match[0] != "$$"]


def expand(
    text: str, env: Mapping[str, str], *, secret: bool = False, apps: Collection[str] | None = None
) -> str:
    """Replace every `${NAME}` in the text. Raise Missing if a variable is unset.

    With `secret`, an empty variable also raises Missing. `apps` has the names of the GitHub Apps,
    if the text may refer to one.
    """

    def fill(match: re.Match[str]) -> str:
        if app := APP_REFERENCE.fullmatch(match[0]):
            return _checked_app(app, apps)
        return "$" if match[0] == "$$" else _value(match, env, secret)

    return _REFERENCE.sub(fill, text)


def _checked_app(match: re.Match[str], apps: Collection[str] | None) -> str:
    """Return a reference to an app's token unchanged. Raise Missing if it is not valid here."""
    if apps is None:
        raise Missing(
            "an app's token is renewed, so it fits only into `tokens.github`, a workspace's "
            "`token` and a tool server's `headers`"
        )
    if match[1] not in apps:
        raise Missing(f"{match[1][:63]!r} names nothing in `github_apps`")
    return match[0]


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
        raise BadVariable(
            f"the environment variable {name} is set but empty; a secret can't be empty"
        )
    if any("\ud800" <= character <= "\udfff" for character in value):
        raise BadVariable(f"the environment variable {name} is not valid UTF-8")
    return value

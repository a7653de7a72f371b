"""A wrapper that keeps a secret out of logs, errors, reprs and encoders."""

import hmac
from collections.abc import Mapping
from typing import NoReturn

from msgspec import Struct, structs


class Secret:
    """Text that only `reveal()` returns; `str`, `repr` and formatting give `***`.

    It is deliberately not a msgspec type, so a struct that holds one cannot be encoded by accident.
    """

    __slots__ = ("_text", "variable")

    def __init__(self, text: str, variable: str = "") -> None:
        self.variable = variable
        """The first environment variable that it came from, so that an error can name it."""
        self._text = text

    def reveal(self) -> str:
        """Return the text, for signing or verifying. Never print it."""
        return self._text

    def __repr__(self) -> str:
        return "***"

    def __bool__(self) -> bool:
        return bool(self._text)

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Secret):
            return NotImplemented
        return hmac.compare_digest(self._text.encode(), other._text.encode())

    def __hash__(self) -> int:
        return hash((Secret, self._text))

    def __copy__(self) -> Secret:
        return self

    def __deepcopy__(self, memo: object) -> Secret:
        return self

    def __reduce__(self) -> NoReturn:
        raise TypeError("a secret cannot be pickled: the bytes would contain it in clear text")


class Masked(Secret):
    """Text that may contain a secret, such as a header. It is hidden, but is no secret itself."""

    __slots__ = ()


async def as_written(value: Secret) -> str:
    """Return a secret's text as it is. It is the default for a function that may renew a token."""
    return value.reveal()


def secrets_in(*values: object) -> list[str]:
    """Return the text of each `Secret` in the values, at any depth of structs and collections."""
    texts = []
    for value in values:
        if not value or isinstance(value, str | Masked):
            continue
        if isinstance(value, Secret):
            texts.append(value.reveal())
        elif isinstance(value, Struct):
            texts += secrets_in(*structs.astuple(value))
        elif isinstance(value, tuple | list | set | frozenset):
            texts += secrets_in(*value)
        elif isinstance(value, Mapping):
            texts += secrets_in(*value.values())
    return texts

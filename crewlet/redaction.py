"""Removes known secrets from text that goes into logs and failure reasons.

A handler's exception or stderr may quote a key, for example inside a URL.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from typing import Final

HIDDEN: Final = "***"

MIN_LENGTH: Final = 8
"""Shorter values are left alone: they would also match ordinary words and numbers."""

_SECRET_NAME: Final = re.compile(r"(SECRET|TOKEN|PASSWORD|PASSWD|(^|_|API)KEY)$")

_registered: set[str] = set()


def register(secrets: Iterable[str]) -> None:
    """Hide these values for the life of the process, because a replaced key may still be valid."""
    _registered.update(secrets)


def known_secrets() -> list[str]:
    """The registered values and those of variables named like a secret, longest first."""
    named = {os.environ.get(name, "") for name in os.environ if _SECRET_NAME.search(name)}
    found = {value.strip() for value in named | _registered}
    return sorted((value for value in found if len(value) >= MIN_LENGTH), key=len, reverse=True)


def redacted(text: str, secrets: Iterable[str] | None = None) -> str:
    """Replace each of `secrets` (by default the known ones) in the text."""
    for secret in known_secrets() if secrets is None else secrets:
        text = text.replace(secret, HIDDEN)
    return text

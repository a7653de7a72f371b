"""The list of the node's secrets, and their removal from text.

A handler's exception, stderr or answer may quote a key, for example inside a URL.
"""

from __future__ import annotations

import os
import re
from collections import Counter
from collections.abc import Iterable
from typing import Final

HIDDEN: Final = "***"

MIN_LENGTH: Final = 8
"""Shorter values are left alone: they would also match ordinary words and numbers."""

OWN_VARIABLE: Final = re.compile(r"CREWLET_.*(SECRET|TOKEN|PASSWORD|CREDENTIALS?|KEY)")
"""Names of crewlet's own secret variables."""

OWN_TOKEN: Final = re.compile(r"crewlet_([a-z0-9][a-z0-9_-]{0,62})_[0-9a-f]{64}")
"""A token, a session or the code of a login link. The node has only their digests, so it knows
them by their shape."""

_SECRET_NAME: Final = re.compile(r"(SECRET|TOKEN|PASSWORD|PASSWD|(^|_|API)KEY|TOKEN_BEDROCK)$")
_WORD: Final = re.compile(r"[A-Za-z][a-z]{,19}")

KEPT_RENEWED: Final = 32
"""How many values of one renewed secret stay hidden. Older ones have expired."""

_registered: set[str] = set()
_renewed: dict[str, list[str]] = {}
_changes: Counter[str] = Counter()


def register(secrets: Iterable[str]) -> None:
    """Withhold these values from children and hide them in text.

    That lasts for the life of the process, because a replaced key may still be valid.
    """
    _registered.update(secrets)
    _changes["registered"] += 1


def register_renewed(name: str, secrets: Iterable[str]) -> None:
    """Like `register`, for the latest values of a secret that is replaced again and again."""
    latest = [secret for secret in secrets if secret]
    values = [*(one for one in _renewed.get(name, ()) if one not in latest), *latest]
    _renewed[name] = values[-KEPT_RENEWED:]
    _registered.difference_update(values[:-KEPT_RENEWED])
    register(latest)


def registrations() -> int:
    """A number that changes whenever a secret is registered."""
    return _changes["registered"]


def is_secret_name(name: str) -> bool:
    return _SECRET_NAME.search(name) is not None


def node_secrets() -> set[str]:
    """The secrets that the node itself uses: the registered ones and crewlet's own variables."""
    own = {os.environ.get(name, "") for name in os.environ if OWN_VARIABLE.fullmatch(name)}
    return (own | _registered) - {""}


def known_secrets() -> list[str]:
    """The registered values and those of variables named like a secret, longest first."""
    named = {os.environ.get(name, "") for name in os.environ if _SECRET_NAME.search(name)}
    found = {value.strip() for value in named | _registered}
    # If a shorter secret inside a longer one went first, the rest of the longer would show.
    return sorted((value for value in found if len(value) >= MIN_LENGTH), key=len, reverse=True)


def redacted(text: str, secrets: Iterable[str] | None = None) -> str:
    """Replace each of `secrets` (by default the known ones), and crewlet's own tokens."""
    if not text:
        return text
    for secret in known_secrets() if secrets is None else secrets:
        text = text.replace(secret, HIDDEN)
    return OWN_TOKEN.sub(HIDDEN, text) if "crewlet_" in text else text


def redacted_for_storage(text: str) -> str:
    """Like `redacted`, for text that is stored and so cannot be restored.

    A plain word stays if only a variable's name suggests it, as in POSTGRES_PASSWORD=postgres.
    """
    if len(text) < MIN_LENGTH:
        return text
    known = known_secrets()
    return redacted(text, (one for one in known if one in _registered or not _WORD.fullmatch(one)))

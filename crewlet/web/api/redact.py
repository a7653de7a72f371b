"""Removes the secrets that this process knows from JSON answers.

Pages and work items are treated differently, because clients edit them and write them back. Only
the node's own secrets and crewlet's tokens are masked there. The answer then has `masked: true`,
and a write that would store the mask is refused.
"""

import re
from collections.abc import Mapping
from typing import Any, Final

import msgspec

from actors.admin import Caller, Refused
from crewlet.common.redaction import HIDDEN, OWN_TOKEN, known_secrets, node_secrets, redacted
from crewlet.framework.people import includes, is_local

_TRACEBACK: Final = re.compile(rb'(?<=[{,]"traceback":")(?:[^"\\]++|\\.)++')
_TOKEN: Final = re.compile(OWN_TOKEN.pattern.encode())


def as_shown_to(caller: Caller, body: bytes) -> bytes:
    """Empty the tracebacks for a viewer, because they have the handler's code and paths.

    Searching the encoded JSON is safe: a quote inside a text is escaped, so it cannot match.
    """
    if is_local(caller) or includes(caller.role, "operator"):
        return body
    return _TRACEBACK.sub(b"", body)


def without_secrets(body: bytes) -> bytes:
    """Replace secrets within strings only, so that the answer stays JSON."""
    found = _secrets_in(body)
    return msgspec.json.encode(_cleaned(msgspec.json.decode(body), found)) if found else body


def masked_document(body: bytes) -> bytes:
    """Return an answer about pages or items. It has `masked: true` if a secret was replaced."""
    if not (found := _own_secrets_in(body)):
        return body
    return msgspec.json.encode({**_cleaned(msgspec.json.decode(body), found), "masked": True})


def fields_with_mask(change: Mapping[str, object]) -> list[str]:
    """Return the names of the fields whose new value contains the mask of a secret."""
    return [name for name, value in change.items() if HIDDEN in str(value)]


def refuse_mask(fields: list[str], stored: Mapping[str, object]) -> None:
    """Raise Refused if one of the fields holds a secret, which the client has read as the mask."""
    for name in fields:
        if _own_secrets_in(msgspec.json.encode(stored.get(name))):
            why = (
                f"`{name}` holds a secret that the API shows as {HIDDEN}, and this write would "
                f"store the mask; write it without {HIDDEN}, or use the command line"
            )
            raise Refused("masked", why, exit=3)


def _secrets_in(body: bytes) -> list[str]:
    known = [one for one in known_secrets() if _escaped(one) in body]
    token = _TOKEN.search(body)  # one is enough: `redacted` finds the others
    return [*known, token[0].decode()] if token else known


def _own_secrets_in(body: bytes) -> list[str]:
    """Return the secrets in a body that the node itself uses, or that are crewlet's tokens."""
    own = {one.strip() for one in node_secrets()}
    return [one for one in _secrets_in(body) if one in own or OWN_TOKEN.fullmatch(one)]


def _escaped(secret: str) -> bytes:
    # A value from the environment may hold bytes that are not UTF-8.
    return msgspec.json.encode(secret.encode(errors="replace").decode())[1:-1]


def _cleaned(value: Any, secrets: list[str]) -> Any:
    if isinstance(value, str):
        return redacted(value, secrets)
    if isinstance(value, list):
        return [_cleaned(item, secrets) for item in value]
    if isinstance(value, dict):
        return {redacted(key, secrets): _cleaned(item, secrets) for key, item in value.items()}
    return value


def redacted_json(text: str) -> str:
    """Replace secrets in a text that may hold JSON strings, and may be cut anywhere."""
    secrets = known_secrets()
    return redacted(text, [*(_escaped(one).decode() for one in secrets), *secrets])

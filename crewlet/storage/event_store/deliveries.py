"""The body of a webhook as the store keeps it: the provider's bytes, with secrets masked."""

import re
from codecs import BOM_UTF8
from typing import Final

from crewlet.events.bodies import RawWebhook

_ENDINGS: Final = (b"token", b"secret", b"password", b"api_key", b"private_key", b"response_url")
"""How the name of a secret field ends. A `response_url` lets its holder post to a chat."""

_NAME: Final = b"(?:" + b"|".join(_ENDINGS) + b")"
_JSON: Final = re.compile(rb"(" + _NAME + rb'"\s{0,9}:\s{0,9}")(?:[^"\\]|\\.)++', re.IGNORECASE)
"""A secret in JSON, as in `"api_token": "abc"`. Group 1 is what precedes the value."""

_FORM: Final = re.compile(rb"(" + _NAME + rb"=)[^&]++", re.IGNORECASE)
"""A secret in a form, as in `token=abc`."""

_PAYLOAD: Final = re.compile(rb"(?:^|&)payload=[^&]++")
_JSON_IN_FORM: Final = re.compile(
    rb"(" + _NAME + rb"%22(?:%20|\+){0,9}(?:%3A|:)(?:%20|\+){0,9}%22)"
    rb"(?:%5C%..|(?!%22)[^&])++",
    re.IGNORECASE,
)
"""The same as `_JSON`, for JSON that is URL-encoded in a form: `%22` is a double quote."""


def masked(body: bytes) -> bytes:
    """Replace the values of secret fields with `***`. All other bytes stay as they are."""
    lower = body.lower()
    if not any(ending in lower for ending in _ENDINGS):
        return body
    if body.removeprefix(BOM_UTF8).lstrip()[:1] in (b"{", b"["):
        return _JSON.sub(rb"\1***", body)
    # Only `payload` holds JSON. In other fields of a form, the same pattern is a person's text.
    body = _PAYLOAD.sub(lambda field: _JSON_IN_FORM.sub(rb"\1***", field[0]), body)
    return _FORM.sub(rb"\1***", body)


def attachment(raw: RawWebhook) -> dict[str, object]:
    """Return the fields that a stored `inbound_delivery` has beyond the published one."""
    kept = RawWebhook.of(raw.vendor, raw.delivery, raw.headers, masked(raw.body))
    content = {"base64": kept.base64} if kept.base64 else {"text": kept.text}
    return {"headers": raw.headers, **content}

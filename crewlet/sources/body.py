"""Decode webhook bodies (JSON and forms), read headers, and define the pseudo-headers.

A pseudo-header starts with a colon. The node sets it; HTTP does not allow a sender to.
"""

import re
from codecs import BOM_UTF8
from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import unquote_to_bytes

import msgspec

from crewlet.errors import CrewletError

FORM: Final = "application/x-www-form-urlencoded"

_MAX_FIELDS: Final = 64

_ESCAPE: Final = re.compile(
    rb"\\\\|\\ud[89ab][0-9a-f]{2}\\ud[c-f][0-9a-f]{2}|(?P<half>\\ud[89a-f][0-9a-f]{2})", re.I
)
"""JSON escapes. Only the group `half` is replaced: half of a UTF-16 pair, without the other.

An escaped backslash and a whole pair are matched so that they are skipped.
"""
_CUT_CHARACTER: Final = re.compile(
    rb"(?:[\xc2-\xdf]|[\xe0-\xef][\x80-\xbf]?|[\xf0-\xf4][\x80-\xbf]{0,2})"
    rb'(?="|\.\.\.|\xe2\x80\xa6|\Z)'
)
"""An incomplete UTF-8 character where a sender has cut a text: before a quote or an ellipsis.

Such bytes anywhere else mean that the body has another encoding, so they stay an error.
"""

RECEIVED: Final = ":received"
"""Arrival time in seconds since 1970, for vendors that sign a timestamp."""

RULE: Final = ":rule"
"""The rule of a generic source from the company file, as JSON, without its secret."""

PATH_EVENT: Final = ":event"
"""The EVENT of /webhooks/VENDOR/EVENT, for vendors that name the event only in the URL."""

URL_PROOF: Final = ":token"
"""The `token` parameter of the URL, for vendors that do not sign. Never stored."""

DELIVERY: Final = ":delivery"
"""The vendor's delivery id, set where the body is first decoded. Never stored as a header."""


class Unreadable(CrewletError):
    """The body does not match its content type. The edge answers 400; a retry will not help."""

    code = "unreadable"
    blame = "caller"


def header(headers: Mapping[str, str], wanted: str) -> str:
    """Return a header's value, ignoring the case of its name, or ''."""
    exact = headers.get(wanted)
    if isinstance(exact, str):
        return exact
    folded = wanted.lower()
    return next((value for key, value in headers.items() if key.lower() == folded), "")


def decode(headers: Mapping[str, str], body: bytes, form_field: str = "payload") -> Any:
    """Decode a JSON body, or the JSON in `form_field` of a form. Raises only Unreadable.

    A body without a content type is treated as JSON.
    """
    kind = header(headers, "Content-Type").split(";", 1)[0].strip().lower()
    if kind == FORM:
        return _json(field_of(body, form_field))
    if kind and kind != "application/json" and not kind.endswith("+json"):
        raise Unreadable(
            f"the content type {kind[:80]!r} is neither application/json nor {FORM}; "
            "choose one of the two in the hook's settings"
        )
    return _json(body)


def _json(data: bytes) -> Any:
    try:
        return loads(data.removeprefix(BOM_UTF8))  # .NET and PowerShell send one
    except RecursionError:  # not a DecodeError; raised above about 1,000 nesting levels
        raise Unreadable("the body is not readable JSON: it is nested too deep") from None
    except (msgspec.MsgspecError, ValueError) as error:
        raise Unreadable(f"the body is not readable JSON: {error}") from None


def loads(data: bytes | str) -> Any:
    """Decode JSON. A character that the sender has cut in half becomes U+FFFD."""
    try:
        return msgspec.json.decode(data)
    except msgspec.DecodeError, UnicodeError:
        raw = data.encode() if isinstance(data, str) else data
        repaired = _ESCAPE.sub(lambda match: rb"\ufffd" if match["half"] else match[0], raw)
        return msgspec.json.decode(_replace_cut_characters(repaired))


def _replace_cut_characters(data: bytes) -> bytes:
    return _CUT_CHARACTER.sub("\ufffd".encode(), data)


def field_of(body: bytes, wanted: str) -> bytes:
    """Return the first form field with this name."""
    pairs = body.split(b"&", _MAX_FIELDS)
    for pair in pairs[:_MAX_FIELDS]:
        key, _, value = pair.partition(b"=")
        if key == wanted.encode():
            return unquote_to_bytes(value.replace(b"+", b" "))
    raise Unreadable(
        f"the form has no field {wanted!r}; a plain JSON body needs the content type "
        "application/json"
    )


def is_form(headers: Mapping[str, str]) -> bool:
    """Return whether the content type is a URL-encoded form."""
    return header(headers, "Content-Type").split(";", 1)[0].strip().lower() == FORM


def decode_form(body: bytes) -> dict[str, str]:
    """Decode a form, keeping the first field of each name. Raises only Unreadable."""
    pairs = body.split(b"&", _MAX_FIELDS)[:_MAX_FIELDS]
    fields: dict[str, str] = {}
    for pair in filter(None, pairs):
        key, _, value = pair.partition(b"=")
        fields.setdefault(_text(key), _text(value))
    if not fields:
        raise Unreadable("the form has no fields; a JSON body needs content type application/json")
    return fields


def _text(quoted: bytes) -> str:
    try:
        return _replace_cut_characters(unquote_to_bytes(quoted.replace(b"+", b" "))).decode()
    except UnicodeDecodeError:
        raise Unreadable("the form is not valid UTF-8") from None

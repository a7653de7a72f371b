"""Cursors: a position in a listing, as an opaque text that every node can read."""

import hashlib
from base64 import urlsafe_b64decode, urlsafe_b64encode
from contextlib import suppress
from typing import Final

import msgspec

from actors.admin import Refused
from crewlet.storage.event_store.rows import Key

CHECK_BYTES: Final = 6
"""The checksum detects a damaged cursor. It is not a secret: a cursor grants no access."""

END_OF_TIME_US: Final = 2**62


def cursor_of(listing: str, key: Key | None) -> str:
    """Return the cursor that continues `listing` below `key`; empty for None."""
    if key is None:
        return ""
    body = msgspec.json.encode(key)
    check = hashlib.blake2b(listing.encode() + body, digest_size=CHECK_BYTES).digest()
    return urlsafe_b64encode(body + check).decode().rstrip("=")


def key_of(listing: str, cursor: str) -> Key | None:
    """Return the position of a cursor; None for an empty one. Raises Refused if it is invalid."""
    if not cursor:
        return None
    with suppress(ValueError, msgspec.MsgspecError):
        key = msgspec.json.decode(urlsafe_b64decode(cursor + "==")[:-CHECK_BYTES], type=Key)
        if cursor_of(listing, key) == cursor and abs(key.microseconds) < END_OF_TIME_US:
            return key
    text = f"this is not a cursor of {listing}: copy it whole from the previous page, or omit it"
    raise Refused("bad_cursor", text, exit=2)

"""Recognises the images that model providers accept. No I/O."""

import base64
import re
import struct
from typing import Final

from crewlet.turns.contract.tool import Image

MAX_IMAGES: Final = 4
"""The most images in one tool result. Their bytes are bounded by the size limit of a message."""

MAX_SIDE: Final = 8000
"""The most pixels of a side. Anthropic refuses a larger image, such as a long screenshot."""

_SIGNATURES: Final = {
    "image/png": re.compile(rb"\x89PNG\r\n\x1a\n"),
    "image/jpeg": re.compile(rb"\xff\xd8\xff"),
    "image/gif": re.compile(rb"GIF8[79]a"),
    "image/webp": re.compile(rb"RIFF....WEBP", re.DOTALL),
}


def image_of(data: bytes) -> Image:
    """Return the image with the type that its bytes show, because providers refuse a wrong one.

    Raises ValueError if a provider would not accept the image.
    """
    kind = next((kind for kind, start in _SIGNATURES.items() if start.match(data)), None)
    if kind is None:
        raise ValueError("it is not PNG, JPEG, GIF or WebP")
    try:
        sides = _sides(kind, data)
    except struct.error:
        raise ValueError("it is incomplete") from None
    if max(sides, default=0) > MAX_SIDE:
        raise ValueError(f"a side has {max(sides)} pixels, and the limit is {MAX_SIDE}")
    return Image(kind, base64.b64encode(data).decode())


def _sides(kind: str, data: bytes) -> tuple[int, ...]:
    """Return the width and the height, or nothing if the header is not understood."""
    if kind == "image/png" and data[12:16] == b"IHDR":
        return struct.unpack_from(">II", data, 16)
    if kind == "image/gif":
        return struct.unpack_from("<HH", data, 6)
    at = 2  # A JPEG is a series of segments, each with a marker and a length, after two bytes.
    while kind == "image/jpeg" and data[at : at + 1] == b"\xff":
        marker, length = struct.unpack_from(">BH", data, at + 1)
        if marker in (0xC0, 0xC1, 0xC2):  # the start of a frame
            return struct.unpack_from(">HH", data, at + 5)
        at += 2 + length
    return ()

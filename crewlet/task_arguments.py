"""Refuses the arguments of a task that would be lost or garbled on the way to its seat."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import Final

import msgspec

from crewlet.errors import NodeRefused

NAME: Final = r"^[\w:.@-]*(?!\n)$"
MAX_NAME: Final = 200
"""The form and the length of a conversation's name."""

MAX_ID: Final = 200


def check_task(
    handle: object,
    text: object,
    *,
    sender: object,
    conversation: object,
    id: object,
    outsider: object = False,
) -> None:
    """Raise NodeRefused for a wrong argument of `send` or `request`.

    `text` may be any JSON value. `sender` may be None, or a value that JSON writes as a string,
    such as a UUID."""
    if not isinstance(handle, str):
        raise NodeRefused(f"a seat's handle is a str, not {type(handle).__name__}")
    _encoded("handle", str(handle))
    _encoded("text", text)
    if sender is not None and not _encoded("sender", sender).startswith(b'"'):
        raise _wrong_type("sender", sender)
    if not _is_name(conversation):
        raise NodeRefused(f"a conversation's name has up to {MAX_NAME} letters, digits and _:.@-")
    if id is not None and not _is_id(id):
        raise NodeRefused(f"a task's id is a text of 1 to {MAX_ID} printable characters")
    if not isinstance(outsider, bool):
        raise NodeRefused(f"`outsider` is True or False, not {type(outsider).__name__}")


def seconds(name: str, value: float) -> float:
    """Return the time limit in the argument `name`. Raises ValueError."""
    with suppress(TypeError, ArithmeticError):
        if value > 0:
            return float(value)
    raise ValueError(f"the time limit {name}={value!r} must be a positive number of seconds")


def _encoded(name: str, value: object) -> bytes:
    if isinstance(value, bytes | bytearray | memoryview):  # the seat would read base64
        raise NodeRefused(f"a task's {name} is a str, not bytes: decode it")
    try:
        return msgspec.json.encode(value)
    except UnicodeEncodeError:
        raise NodeRefused(f"a task's {name} has a lone surrogate, which is not UTF-8") from None
    except (TypeError, RecursionError):
        raise _wrong_type(name, value) from None


def _wrong_type(name: str, value: object) -> NodeRefused:
    return NodeRefused(f"a task's {name} is a str, not {type(value).__name__}: convert it")


def _is_name(name: object) -> bool:
    return isinstance(name, str) and len(name) <= MAX_NAME and re.match(NAME, name) is not None


def _is_id(id: object) -> bool:
    return isinstance(id, str) and 0 < len(id) <= MAX_ID and id.isprintable()

"""Refuses the arguments of a task that would be lost or garbled on the way to its seat."""

import re
import reprlib
from contextlib import suppress
from typing import Final, cast

import msgspec

from crewlet.common.json_values import Changed, NotJson, as_json, with_sorted_sets
from crewlet.errors import NodeRefused

NAME: Final = r"^[\w:.@-]*(?!\n)$"
MAX_NAME: Final = 200
"""The form and the length of a conversation's name."""

MAX_ID: Final = 200

MAX_SIGNAL_BYTES: Final = 1024 * 1024
"""The limit of a step's value, which a signal becomes."""

LONGEST_STREAM_S: Final = 10 * 365 * 24 * 3600
"""The time limit of a stream that should have none. JSON cannot express infinity."""

MAX_WAIT_S: Final = 30 * 24 * 3600
"""The longest `delay_s`, and the longest `expires_s`."""

_SECONDS: Final = f"a number of seconds from 0 to {MAX_WAIT_S} (30 days)"

MAX_DELAYED: Final = 20_000
MAX_DELAYED_BYTES: Final = 64 * 1024
"""How many delayed tasks a company may have, and the size of each. The scheduler reads them all
when it starts."""

LISTABLE_STATES: Final = ("waiting", "running", "delayed", "failed")
"""The states by which a list of tasks can be filtered."""
MAX_PAGE: Final = 1000

MAX_EXCHANGES: Final = 200
"""The most tasks on a page of `history`."""

NO_CURSOR: Final = "`before` is the `before` of the previous page, or empty"


def check_task(
    handle: object,
    *,
    sender: object,
    conversation: object,
    id: object,
    outsider: object = False,
    delay_s: object = 0,
    expires_s: object = None,
) -> None:
    """Raise NodeRefused for a wrong argument of `send` or `request`.

    `task_text` checks the text. `sender` may be None, or a value that JSON writes as a string,
    such as a UUID."""
    check_handle(handle)
    if sender is not None and not _encoded("sender", sender).startswith(b'"'):
        raise _wrong_type("sender", sender)
    if conversation != "":
        check_conversation(conversation)
    if id is not None:
        check_id(id)
    if not isinstance(outsider, bool):
        raise NodeRefused(f"`outsider` is True or False, not {type(outsider).__name__}")
    check_delay(delay_s)
    if expires_s is not None and not (_is_wait(expires_s) and expires_s):
        raise NodeRefused(f"expires_s={reprlib.repr(expires_s)} must be {_SECONDS}, and not 0")


def check_delay(delay_s: object) -> None:
    if not _is_wait(delay_s):
        raise NodeRefused(f"delay_s={reprlib.repr(delay_s)} must be {_SECONDS}")


def check_page(state: object, limit: object, after: object) -> None:
    """Raise NodeRefused for a wrong argument of `tasks`."""
    if state is not None and state not in LISTABLE_STATES:
        raise NodeRefused(
            f"state={reprlib.repr(state)} must be one of {', '.join(LISTABLE_STATES)}"
        )
    _check_limit(limit, MAX_PAGE)
    if after != "":
        check_id(after)


def check_history(conversation: object, limit: object, before: object) -> None:
    """Raise NodeRefused for a wrong argument of `history`."""
    check_conversation(conversation)
    _check_limit(limit, MAX_EXCHANGES)
    if not isinstance(before, str) or not re.fullmatch(r"[\w-]{0,1000}", before, re.ASCII):
        raise NodeRefused(NO_CURSOR)


def check_conversation(name: object) -> None:
    if not name or not _is_name(name):
        raise NodeRefused(f"a conversation's name has up to {MAX_NAME} letters, digits and _:.@-")


def _check_limit(limit: object, most: int) -> None:
    if isinstance(limit, bool) or not isinstance(limit, int) or not 1 <= limit <= most:
        raise NodeRefused(f"limit={reprlib.repr(limit)} must be a number from 1 to {most}")


def task_text(value: object) -> str:
    """Return a task's text: a str as it is, and other data as JSON. Raises NodeRefused.

    A value that JSON writes as a string, such as a UUID, gives that string without quotes.
    """
    if value is None:
        raise NodeRefused("a task's text is None: give a str, or data that JSON can hold")
    encoded = _encoded("text", value)
    if type(value) is str:
        return value
    with suppress(Exception):  # copying runs the value's own code
        if (ordered := with_sorted_sets(value)) is not value:  # a repeat must have the same text
            encoded = as_json(ordered)
    return msgspec.json.decode(encoded, type=str) if encoded[:1] == b'"' else encoded.decode()


def check_handle(handle: object) -> None:
    if not isinstance(handle, str):
        raise NodeRefused(f"a seat's handle is a str, not {type(handle).__name__}")
    _encoded("handle", str(handle))


def check_id(id: object) -> None:
    if not _is_id(id):
        rule = f"a task's id is a text of 1 to {MAX_ID} printable characters"
        raise NodeRefused(f"{rule}, not {reprlib.repr(id)}")


def checked_signal(name: object, value: object) -> bytes:
    """Return a signal's value as JSON. Raises NodeRefused, which never quotes the value."""
    if not _is_id(name):
        rule = f"a signal's name is a text of 1 to {MAX_ID} printable characters"
        raise NodeRefused(f"{rule}, not {reprlib.repr(name)}")
    if isinstance(value, bytes | bytearray | memoryview):  # the handler would read base64
        raise NodeRefused("a signal's value is a str or data, not bytes: decode it")
    try:
        data = as_json(value)
    except NotJson as error:
        raise NodeRefused(f"the signal {name!r} has {error}") from None
    if data == b"null":
        raise NodeRefused("a signal's value cannot be None, which means a time-out: send True")
    if len(data) > MAX_SIGNAL_BYTES:
        limit = f"the limit is {MAX_SIGNAL_BYTES}: store it elsewhere, and send a reference"
        raise NodeRefused(f"the signal {name!r} has {len(data)} bytes of JSON, and {limit}")
    return data


def checked_cursor(after: object) -> str:
    """Return the cursor `after` of a task's stream. Raises NodeRefused if it is not a str.

    A malformed one is replaced by `0`, with which the stream sends all text so far.
    """
    if not isinstance(after, str):
        raise NodeRefused(f"`after` is the `cursor` of a piece, not {type(after).__name__}")
    return after if re.fullmatch(r"[0-9a-f.]{0,64}", after) else "0"


def seconds(name: str, value: float) -> float:
    """Return `value` as a time limit. Raises ValueError, naming the argument, unless it is > 0."""
    with suppress(TypeError, ArithmeticError):
        if value > 0:
            return float(value)
    raise ValueError(f"the time limit {name}={value!r} must be a positive number of seconds")


def _encoded(name: str, value: object) -> bytes:
    """Return the argument `name` as JSON. Raises NodeRefused if it cannot be encoded."""
    if isinstance(value, bytes | bytearray | memoryview):  # the seat would read base64
        raise NodeRefused(f"a task's {name} is a str, not bytes: decode it")
    try:
        return as_json(value)
    except Changed as error:
        raise NodeRefused(f"a task's {name} is {error}") from None
    except NotJson:
        raise _wrong_type(name, value) from None


def _wrong_type(name: str, value: object) -> NodeRefused:
    return NodeRefused(f"a task's {name} is a str, not {type(value).__name__}: convert it")


def _is_wait(value: object) -> bool:
    is_number = isinstance(value, int | float) and not isinstance(value, bool)
    return is_number and 0 <= cast(float, value) <= MAX_WAIT_S


def _is_name(name: object) -> bool:
    return isinstance(name, str) and len(name) <= MAX_NAME and re.match(NAME, name) is not None


def _is_id(id: object) -> bool:
    return isinstance(id, str) and 0 < len(id) <= MAX_ID and id.isprintable()

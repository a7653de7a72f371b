"""Subscriptions that survive reconnects, and the headers of NATS messages."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

import structlog
from msgspec import Struct
from nats.aio.msg import Msg

log = structlog.get_logger(__name__)

NO_HEADERS: Final[Mapping[str, str]] = {}

_BLANK: Final = " \t\r\n\v\f"
_VERSION: Final = len("NATS/1.0")


class NatsMessage(Struct, frozen=True):
    """A message from the server. `reply` is empty if no reply is wanted. A status of the server is
    in the headers `Status` and `Description`."""

    subject: str
    reply: str
    data: bytes
    headers: Mapping[str, str] = NO_HEADERS


Deliver = Callable[[NatsMessage], None]


class Route:
    """A subscription that outlives reconnects: `deliver` is called inside the read loop."""

    __slots__ = ("deliver", "open", "sid", "subject")

    def __init__(self, subject: str, deliver: Deliver) -> None:
        self.subject = subject
        self.deliver = deliver
        self.sid = 0
        self.open = True

    def take(self, message: NatsMessage) -> None:
        """Deliver a message and log any exception, which would end nats-py's read loop for good."""
        try:
            self.deliver(message)
        except Exception:
            log.exception("broker_delivery_failed", subject=message.subject)

    def put_nowait(self, message: Msg) -> None:
        """Called by nats-py in place of its queue."""
        headers = message.headers or NO_HEADERS
        self.take(NatsMessage(message.subject, message.reply, message.data, headers))


def status(message: NatsMessage) -> str:
    """The status of a message without a body (`404`, `503`); empty for a real one."""
    return "" if message.data else message.headers.get("Status", "")


def read_headers(block: bytes) -> dict[str, str]:
    """Parse a header block as nats-py does: the last value of a name wins, and malformed lines are
    skipped."""
    first, *lines = block.decode("utf-8", "replace").split("\r\n")
    headers = {}
    if first := first[_VERSION:].strip(_BLANK):
        code, _, words = first.partition(" ")
        if code.isdigit():
            headers["Status"] = code
        if words:
            headers["Description"] = words
    for line in lines:
        name, colon, value = line.partition(":")
        name = name.strip(_BLANK)
        if colon and name.isascii() and " " not in name:
            headers[name] = value.strip(_BLANK)
    return headers


def header_block(headers: Mapping[str, str]) -> bytes:
    lines = ["NATS/1.0"]
    for name, value in headers.items():
        if "\r" in value or "\n" in value or "\0" in value:
            raise ValueError(f"a line break in the header {name}")
        lines.append(f"{name}: {value}")
    return "\r\n".join([*lines, "", ""]).encode()

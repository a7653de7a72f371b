"""Subscriptions that survive reconnects, and the headers of NATS messages."""

from collections.abc import Callable, Mapping
from typing import Final

import structlog
from msgspec import Struct
from nats.aio.msg import Msg

log = structlog.get_logger(__name__)

NO_HEADERS: Final[Mapping[str, str]] = {}

_BLANK: Final = " \t\r\n\v\f"
_VERSION_LENGTH: Final = len("NATS/1.0")


class NatsMessage(Struct, frozen=True):
    """A message from the server. `reply` is empty if no reply is wanted. A status of the server is
    in the headers `Status` and `Description`."""

    subject: str
    reply: str
    data: bytes
    headers: Mapping[str, str] = NO_HEADERS


Deliver = Callable[[NatsMessage], None]


class Subscriber:
    """A NATS subscription that outlives reconnects.

    `deliver` is called inside the connection's read loop. `sid` is the subscription's id in the
    NATS protocol, and `open` is False once the subscription was dropped.
    """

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
        """Deliver a message from nats-py, which takes this object for a subscription's queue."""
        headers = message.headers or NO_HEADERS
        self.take(NatsMessage(message.subject, message.reply, message.data, headers))


def status(message: NatsMessage) -> str:
    """The code of a status message from the server (`404`, `503`); empty for any other message."""
    return "" if message.data else message.headers.get("Status", "")


def read_headers(block: bytes) -> dict[str, str]:
    """Parse a header block as nats-py does: the last value of a name wins, and malformed lines are
    skipped."""
    first, *lines = block.decode("utf-8", "replace").split("\r\n")
    headers = {}
    if first := first[_VERSION_LENGTH:].strip(_BLANK):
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

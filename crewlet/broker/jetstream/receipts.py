"""The receipt of a delivery: JetStream's ack subject, which also identifies the message."""

from datetime import UTC, datetime, timedelta
from typing import Final

from msgspec import Struct

_PREFIX = "$JS.ACK."

HAND_BACK: Final = b"-NAK"
"""Sent to a receipt, this requeues its message."""


class Receipt(Struct, frozen=True):
    """What an ack subject says about its delivery.

    - `count` is how often the message was delivered, from 1.
    - `sequence` is the message's position in the stream.
    - `turn` is JetStream's consumer sequence, which numbers the consumer's deliveries of all
      messages. It has nothing to do with an agent's turn.
    """

    count: int
    sequence: int
    turn: int


def is_receipt(subject: str) -> bool:
    return subject.startswith(_PREFIX)


def read(subject: str) -> Receipt | None:
    """Parse an ack subject; None for an unknown form."""
    tokens = subject.split(".")
    # $JS.ACK.stream.consumer.count.sequence.turn.time.pending, or since 2.11 with a domain and
    # an account before the stream, and perhaps one more token at the end.
    first = 4 if len(tokens) == 9 else 6 if len(tokens) >= 11 else 0
    if not first:
        return None
    try:
        return Receipt(int(tokens[first]), int(tokens[first + 1]), int(tokens[first + 2]))
    except ValueError:
        return None


def stored_at(subject: str) -> datetime:
    """When the stream stored the message of a receipt that `read` accepts."""
    tokens = subject.split(".")
    nanoseconds = int(tokens[7 if len(tokens) == 9 else 9])
    return datetime.fromtimestamp(0, UTC) + timedelta(microseconds=nanoseconds // 1000)


def time_and_pending(subject: str) -> tuple[int, int]:
    """The time of storing, in microseconds since 1970, and the number of messages behind it."""
    tokens = subject.split(".")
    first = 7 if len(tokens) == 9 else 9
    return int(tokens[first]) // 1000, int(tokens[first + 1])


def to(stream: str, consumer: str) -> str:
    """The prefix of a consumer's receipts."""
    return f"{_PREFIX}{stream}.{consumer}."


def write(stream: str, consumer: str, sequence: int, turn: int) -> str:
    """Build a receipt for a message that another client was handed. The server reads only the two
    sequences and keeps the count itself."""
    return f"{_PREFIX}{stream}.{consumer}.1.{sequence}.{turn}.0.0"

"""The fixed reasons of a `notification_skipped` event. Programs match on these strings."""

from typing import Final

UNREADABLE_PAYLOAD: Final = "unreadable payload"


SOURCE_DISCONNECTED: Final = "source disconnected"


NO_PARSER: Final = "no parser for this source"


PARSER_REFUSED: Final = "parser refused"


NO_SEAT: Final = "no seat matches this recipient"


GATE_REFUSED: Final = "routing gate refused"


RATE_LIMITED: Final = "rate limit exceeded"


RECIPIENT_IS_HUMAN: Final = "recipient is human"


ALREADY_ACCEPTED: Final = "delivery already accepted"


CONVERSATION_UNKNOWN: Final = "conversation unknown"


QUESTION_OF_ANOTHER: Final = "question of another seat"


PHRASES: Final = (
    UNREADABLE_PAYLOAD,
    SOURCE_DISCONNECTED,
    NO_PARSER,
    PARSER_REFUSED,
    NO_SEAT,
    GATE_REFUSED,
    RATE_LIMITED,
    RECIPIENT_IS_HUMAN,
    ALREADY_ACCEPTED,
    CONVERSATION_UNKNOWN,
    QUESTION_OF_ANOTHER,
)


__all__ = [
    "ALREADY_ACCEPTED",
    "CONVERSATION_UNKNOWN",
    "GATE_REFUSED",
    "NO_PARSER",
    "NO_SEAT",
    "PARSER_REFUSED",
    "PHRASES",
    "QUESTION_OF_ANOTHER",
    "RATE_LIMITED",
    "RECIPIENT_IS_HUMAN",
    "SOURCE_DISCONNECTED",
    "UNREADABLE_PAYLOAD",
    "accepted_before",
]


def accepted_before(delivery: str) -> str:
    """Return the skip detail for a repeated delivery, including how to run it again."""
    return (
        f"delivery {delivery} was accepted before and does not wake a seat again; "
        "if its turn ended as a dead letter, `crewlet dlq replay` runs it again"
    )

"""Gives a turn only three attempts at a failure that is likely to recur and costs money.

An example is a request that the model's provider calls invalid. A seat's own `retry.attempts`
counts instead, if the company file sets it.
"""

from typing import Final

from crewlet.agents.services import agents_of
from crewlet.turns.contract.turn import Nak, Turn

FEW_ATTEMPTS: Final = 3


def has_own_attempts(turn: Turn) -> bool:
    """Whether the file sets `retry.attempts` for the seat, which then counts instead."""
    agents = agents_of(turn)
    seat = None if agents is None else agents.company().seat(turn.seat.handle)
    return seat is not None and seat.sets_attempts


def after_invalid_request(turn: Turn, reason: str) -> Nak:
    """Fail the turn, and retry it only a few times.

    A retry sends the same request. It helps only if a router then picks another server.
    """
    return Nak(reason, retry=turn.attempt < FEW_ATTEMPTS or has_own_attempts(turn))

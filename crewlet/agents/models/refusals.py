"""Notices that a vendor refuses every conversation of an agent program. This module does no I/O.

Then the account or the set-up is probably at fault, and the messages should not become dead letters
one by one. The model loop tests that with a request of its own. A program makes its requests
itself, so here the refusals of different conversations are compared instead.
"""

import re
from typing import Final

from crewlet.agents.models.errors import error_inside
from crewlet.turns.contract.turn import Ack, Nak, Outcome, Suspend, Unavailable

RETRY_AFTER_S: Final = 30.0

_REFUSED: Final = re.compile(r"\b4\d\d\b|invalid_request|FAILED_PRECONDITION|INVALID_ARGUMENT")
_VARYING: Final = re.compile(r"[\w-]*\d[\w-]*")
"""A word with a digit, such as a request id. Such words are ignored when errors are compared."""


class RepeatedRefusals:
    """Treats the same refusal for two conversations, with no success between, as an outage.

    If the messages were at fault after all, crewlet.turns.outages.poison finds that out.
    """

    def __init__(self) -> None:
        self._words = self._first = ""  # the latest refusal, and the first conversation to get it
        self._is_general = False  # whether a second conversation has got that refusal

    def judged(self, outcome: Outcome, conversation: str) -> Outcome:
        """Return the turn's outcome, or Unavailable if another conversation got the same Nak."""
        if isinstance(outcome, Ack | Suspend):
            self._words = ""
        if not isinstance(outcome, Nak) or not _REFUSED.search(outcome.reason):
            return outcome
        if not outcome.retry or error_inside(outcome.reason).cause == "conversation":
            return outcome
        if (words := _VARYING.sub("", outcome.reason)) != self._words:
            self._words = words
            self._first = conversation
            self._is_general = False
        self._is_general |= conversation != self._first
        if not self._is_general:
            return outcome
        return Unavailable(f"{outcome.reason}; other messages get the same", RETRY_AFTER_S)

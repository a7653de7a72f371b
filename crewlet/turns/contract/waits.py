"""Implements the part of `turn.wait`, `turn.sleep` and `turn.consult` that needs no node.

A wait is a step whose value comes from outside the handler. If that value is not there yet, the
wait ends the attempt with `Waiting`, and a later attempt starts at the handler's first line.
"""

import reprlib
from collections.abc import Mapping
from typing import Final

from msgspec import Struct

from crewlet.common.task_status import Wait, WaitKind
from crewlet.errors import AskRefused

MAX_WAIT_S: Final = 365 * 24 * 3600
"""The longest sleep, and the longest `timeout_s` of a wait."""

MAX_QUESTIONS: Final = 1000
"""The most colleagues of one `consult`."""


NOT_ITS_WAIT: Final = "the handler has ended with a wait that was not its turn's"
"""The outcome's reason if `Waiting` leaves a handler. The end of its steps replaces it."""


class Waiting(BaseException):
    """Ends an attempt whose task must wait. Like a cancellation, `except Exception` lets it by."""


class ConsultRefused(AskRefused):
    """A question of `turn.consult` may not be asked. If uncaught, it fails the task at once."""


class WaitRequest(Struct, frozen=True):
    """One call of a wait. `seconds` is its time limit, and `questions` are by colleague."""

    kind: WaitKind
    name: str
    seconds: float | None = None
    questions: Mapping[str, str] = {}


class OpenWait(Struct, frozen=True):
    """A wait, and the keys of the rows that it lacks. For a consult, one for each colleague."""

    wait: Wait
    keys: tuple[str, ...]


def wanted_signal(name: str, timeout_s: object) -> WaitRequest:
    """Check the arguments of `Turn.wait`. Raises ValueError."""
    return WaitRequest(
        "signal", name, None if timeout_s is None else _seconds("timeout_s", timeout_s)
    )


def wanted_sleep(name: str, seconds: object) -> WaitRequest:
    """Check the arguments of `Turn.sleep`. Raises ValueError."""
    return WaitRequest("sleep", name, _seconds("seconds", seconds))


def wanted_answers(name: str, questions: object) -> WaitRequest:
    """Check the arguments of `Turn.consult`. Raises TypeError or ValueError."""
    if not isinstance(questions, Mapping) or not all(
        isinstance(text, str) for pair in questions.items() for text in pair
    ):
        raise TypeError('`consult` takes a dict of texts by handle, such as {"qa": "Is it ready?"}')
    if len(questions) > MAX_QUESTIONS:
        raise ValueError(f"`consult` asks at most {MAX_QUESTIONS} colleagues, not {len(questions)}")
    return WaitRequest("consult", name, questions=dict(questions))


def _seconds(argument: str, value: object) -> float:
    if isinstance(value, int | float) and not isinstance(value, bool) and 0 <= value <= MAX_WAIT_S:
        return float(value)
    rule = f"a number of seconds from 0 to {MAX_WAIT_S} (a year)"
    raise ValueError(f"{argument}={reprlib.repr(value)} must be {rule}")


def wait_run_id(event_id: str) -> str:
    """Return the id of the run in which the handler waits that was called for this event."""
    return f"wait-{event_id}"

"""Runs a user's invariants on every record."""

from __future__ import annotations

import traceback
from asyncio import CancelledError
from collections.abc import Callable, Mapping
from functools import partial
from typing import TypeAlias, cast

from actors.simulation.fleet import Fleet
from actors.simulation.history import Record, format_record

Invariant: TypeAlias = Callable[[Record], str | None]
"""Called with each record. Reports a violation by returning a sentence or by a failed assertion.
The last record is `over`, for checks of the final state."""


class Invariants:
    """The invariants of one run, by name.

    Any other exception is kept in `error` and ends the run. It cannot propagate, because records
    are written inside turns and broker calls, whose code would catch it.
    """

    def __init__(self, named: Mapping[str, Invariant]) -> None:
        self._named = named
        self.error: BaseException | None = None

    def listen(self, fleet: Fleet) -> None:
        for name, invariant in self._named.items():
            fleet.history.hear_all(partial(self._ask, fleet, name, invariant))

    def _ask(self, fleet: Fleet, name: str, invariant: Invariant, record: Record) -> None:
        if self.error is not None:
            return
        try:
            sentence = _judged(name, invariant, record)
        except KeyboardInterrupt, SystemExit, CancelledError:
            raise
        except BaseException as error:  # what `pytest.fail` raises is no Exception
            error.add_note(
                f"in the invariant {name!r}, on seed {fleet.plan.seed}: {format_record(record)}"
            )
            self.error = error
            fleet.world.stop()
            return
        if sentence:
            fleet.fail(name, sentence)


def _judged(name: str, invariant: Invariant, record: Record) -> str | None:
    """Return the invariant's violation, if any. Raises TypeError for another return type."""
    try:
        sentence = cast(object, invariant(record))
    except AssertionError as error:
        return str(error) or _line(error)
    if sentence is not None and not isinstance(sentence, str):
        raise TypeError(f"{name!r} has to say None or a sentence, not {sentence!r}")
    return sentence


def _line(error: AssertionError) -> str:
    """The source line of an assertion that has no message."""
    frame = traceback.extract_tb(error.__traceback__)[-1]
    return frame.line or f"{frame.name} failed an assertion"

"""Runs a user's invariants on every record."""

import traceback
from asyncio import CancelledError
from collections.abc import Callable, Mapping
from functools import partial
from typing import cast

from actors.simulation.history import History, Record, format_record

type Invariant = Callable[[Record], str | None]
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

    def listen(
        self,
        history: History,
        run: str,
        fail: Callable[[str, str], object],
        stop: Callable[[], None] = lambda: None,
    ) -> None:
        """Call `fail(name, sentence)` for each violation, and `stop` after an `error`.

        `run` names the run in that error, such as `seed 7`.
        """
        self._run, self._fail, self._stop = run, fail, stop
        for name, invariant in self._named.items():
            history.hear_all(partial(self._check, name, invariant))

    def _check(self, name: str, invariant: Invariant, record: Record) -> None:
        if self.error is not None:
            return
        try:
            sentence = _violation(name, invariant, record)
        except KeyboardInterrupt, SystemExit, CancelledError:
            raise
        except BaseException as error:  # what `pytest.fail` raises is no Exception
            error.add_note(f"in the invariant {name!r}, on {self._run}: {format_record(record)}")
            self.error = error
            self._stop()
            return
        if sentence:
            self._fail(name, sentence)


def check_invariants(invariants: object) -> Mapping[str, Invariant]:
    """Return a user's argument `invariants`. Raises ValueError if it is wrong."""
    if not isinstance(invariants, Mapping):
        raise ValueError("invariants must be a mapping of names to functions")
    for name, invariant in invariants.items():
        if not callable(invariant):
            raise ValueError(
                f"the invariant {name!r} must be a function of a record: {invariant!r}"
            )
    return invariants


def _violation(name: str, invariant: Invariant, record: Record) -> str | None:
    """Return the invariant's violation, if any. Raises TypeError for another return type."""
    try:
        sentence = cast(object, invariant(record))
    except AssertionError as error:
        return str(error) or _source_line(error)
    if sentence is not None and not isinstance(sentence, str):
        raise TypeError(f"{name!r} has to say None or a sentence, not {sentence!r}")
    return sentence


def _source_line(error: AssertionError) -> str:
    """The source line of an assertion that has no message."""
    frame = traceback.extract_tb(error.__traceback__)[-1]
    return frame.line or f"{frame.name} failed an assertion"

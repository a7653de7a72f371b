"""Compares how tasks end under faults with how equal tasks end in a run without any."""

import reprlib
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Final

from msgspec import Struct

SAME_RESULT: Final = "same result"
"""The name of the violation."""

_PARTS: Final = {"state": "endings", "answer": "answers", "steps": "steps"}
"""The compared fields of an Ending, with their names in a report."""

_SHORT: Final = reprlib.Repr(maxstring=200, maxtuple=20)


class Case(Struct, frozen=True):
    """All that a task is given. `signals` has the JSON of each value, by name.

    `result` is what a worker reports for each run with which the handler suspends.
    """

    seat: str
    text: str
    signals: tuple[tuple[str, bytes], ...] = ()
    result: str = ""


class TaskEnd(Struct, frozen=True):
    """How the task `id` has ended. `steps` are the sorted names of its finished steps."""

    id: str
    case: Case
    state: str
    answer: str = ""
    steps: tuple[str, ...] = ()


def without_ids(answer: str, *ids: str) -> str:
    """Return the answer with a placeholder for its task's ids, which no two tasks share."""
    for id in ids:
        answer = answer.replace(id, "ID")
    return answer


class Reference:
    """The endings of a run without faults.

    An answer may hold a time or a counter. So a part is compared only for a seat whose equal tasks
    have all agreed in it.
    """

    def __init__(self, endings: Iterable[TaskEnd]) -> None:
        self._by_case: dict[Case, list[TaskEnd]] = defaultdict(list)
        for ending in endings:
            self._by_case[ending.case].append(ending)
        self._repeated = {case.seat for case, equal in self._by_case.items() if len(equal) > 1}
        self._varying = {
            (case.seat, part)
            for case, equal in self._by_case.items()
            for part in _PARTS
            if len({getattr(one, part) for one in equal}) > 1
        }
        self._unmatched: set[str] = set()
        self.compared = 0

    def differences(self, endings: Iterable[TaskEnd]) -> Iterator[str]:
        """Yield a sentence for each task that has not ended as its equals did."""
        for ending in endings:
            seat = ending.case.seat
            if ending.case not in self._by_case or seat not in self._repeated:
                self._unmatched.add(seat)
                continue
            expected = self._by_case[ending.case][0]
            parts = [part for part in _PARTS if (seat, part) not in self._varying]
            self.compared += bool(parts)
            for part in parts:
                if (actual := getattr(ending, part)) != (without_faults := getattr(expected, part)):
                    yield (
                        f"{ending.id} of {seat} has the {part} {_SHORT.repr(actual)}, "
                        f"and without faults {_SHORT.repr(without_faults)}; "
                        "if that is intended, pass `compare=False` or `--no-compare`"
                    )
                    break

    @property
    def unchecked(self) -> list[str]:
        """What `differences` has left out so far."""
        varying = (
            f"the {_PARTS[part]} of {seat}: they differ between equal tasks even without faults"
            for seat, part in sorted(self._varying)
        )
        unmatched = (
            f"some results of {seat}: too few equal tasks have ended in the run without faults"
            for seat in sorted(self._unmatched)
        )
        return [*varying, *unmatched]

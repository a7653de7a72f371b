"""Compares how tasks end under faults with how equal tasks end in a run without any."""

import reprlib
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Final

from msgspec import Struct

SAME_RESULT: Final = "same result"
"""The name of the violation."""

_FIELDS: Final = {"state": "endings", "answer": "answers", "steps": "steps"}
"""The compared fields of a `TaskEnd`, with their names in a report."""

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

    An answer may hold a time or a counter, and so differ without any fault. Therefore a field is
    compared only if, in this run, the seat has had tasks with an equal `Case`, and all such tasks
    have agreed in that field.
    """

    def __init__(self, endings: Iterable[TaskEnd]) -> None:
        self._by_case: dict[Case, list[TaskEnd]] = defaultdict(list)
        for ending in endings:
            self._by_case[ending.case].append(ending)
        self._seats_with_repeats = {
            case.seat for case, equal in self._by_case.items() if len(equal) > 1
        }
        self._varying_fields = {
            (case.seat, field)
            for case, equal in self._by_case.items()
            for field in _FIELDS
            if len({getattr(one, field) for one in equal}) > 1
        }
        self._unmatched_seats: set[str] = set()
        self.compared = 0  # the number of tasks that `differences` has compared

    def differences(self, endings: Iterable[TaskEnd]) -> Iterator[str]:
        """Yield a sentence for each task that has not ended as its equals did."""
        for ending in endings:
            seat = ending.case.seat
            if ending.case not in self._by_case or seat not in self._seats_with_repeats:
                self._unmatched_seats.add(seat)
                continue
            expected = self._by_case[ending.case][0]
            fields = [field for field in _FIELDS if (seat, field) not in self._varying_fields]
            self.compared += bool(fields)
            for field in fields:
                actual, without_faults = getattr(ending, field), getattr(expected, field)
                if actual != without_faults:
                    yield (
                        f"{ending.id} of {seat} has the {field} {_SHORT.repr(actual)}, "
                        f"and without faults {_SHORT.repr(without_faults)}; "
                        "if that is intended, pass `compare=False` or `--no-compare`"
                    )
                    break

    @property
    def unchecked(self) -> list[str]:
        """What `differences` has left out so far."""
        varying = (
            f"the {_FIELDS[field]} of {seat}: they differ between equal tasks even without faults"
            for seat, field in sorted(self._varying_fields)
        )
        unmatched = (
            f"some results of {seat}: too few equal tasks have ended in the run without faults"
            for seat in sorted(self._unmatched_seats)
        )
        return [*varying, *unmatched]

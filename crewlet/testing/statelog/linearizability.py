"""A linearizability checker for registers and counters, after Wing, Gong and Lowe.

For each object it searches for an order of the calls that respects real time and explains every
result. It depends on nothing but the history, so it also checks runs of real processes.
"""

import math
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from msgspec import Struct

from crewlet.testing.statelog.history import Call, Scalar, operations

MAX_STATES: Final = 2_000_000
"""Search states per object. Their number can double with each `unknown` write."""

type _State = tuple[int, int, Scalar, int]
"""Index of the first unordered call, bit mask of the ordered calls from that index on, the object's
value, and bit mask of the `unknown` writes that took effect."""


class Undecided(RuntimeError):
    """The search reached its limit, so the history is neither accepted nor refuted."""


class NotLinearizable(Struct, frozen=True):
    """The longest valid order leaves `key` at `value`, and none of the calls in `stuck` fits."""

    key: str
    value: Scalar
    stuck: tuple[Call, ...]

    def __str__(self) -> str:
        calls = "; ".join(map(str, self.stuck))
        return f"{self.key} is {self.value!r} in the longest valid order, which excludes: {calls}"


def check(
    calls: Iterable[Call], *, initial: Scalar = None, max_states: int = MAX_STATES
) -> list[NotLinearizable]:
    """Return one finding per object whose calls are not linearizable. Raises Undecided."""
    findings = (
        _Search(key, its_calls).run(initial, max_states)
        for key, its_calls in sorted(operations(calls).items())
    )
    return [one for one in findings if one is not None]


def after(call: Call, value: Scalar) -> tuple[Scalar, ...]:
    """The values that the object can have after a call; none if the call cannot happen now."""
    if call.action == "read":
        return (value,) if call.value == value else ()
    matches = call.action != "swap" or call.expected == value
    if call.outcome == "rejected":
        return () if matches else (value,)
    new = int(value or 0) + int(call.value or 0) if call.action == "add" else call.value
    effect = (new,) if matches else ()
    return (value, *effect) if call.outcome == "pending" else effect


class _Search:
    """A depth-first search for a valid order of one object's calls.

    All `_known` calls, whose outcome is known, must be in the order. An `unknown` write may or may
    not have happened, and is used only if no order works without it.
    """

    def __init__(self, key: str, calls: Sequence[Call]) -> None:
        ordered = sorted(calls, key=lambda call: call.began)
        self._key = key
        self._known = [call for call in ordered if call.outcome != "unknown"]
        self._unknown = [call for call in ordered if call.outcome == "unknown"]

    def run(self, initial: Scalar, max_states: int) -> NotLinearizable | None:
        stack: list[_State] = [(0, 0, initial, 0)]
        seen: dict[tuple[int, int, Scalar], list[int]] = {}
        longest = -1
        furthest = stack[0]
        while stack:
            first, mask, value, used = state = stack.pop()
            if first == len(self._known):
                return None
            # Skip this state if it was reached before with a subset of these unknown writes.
            # The search from there has covered every order that could follow from here.
            visits = seen.setdefault((first, mask, value), [])
            if any(earlier & ~used == 0 for earlier in visits):
                continue
            visits.append(used)
            if (max_states := max_states - 1) < 0:
                raise Undecided(
                    f"too many orders for {self._key}, which has {len(self._unknown)} unknown "
                    "writes; repeat them under their operation ids, or use more objects"
                )
            if first + mask.bit_count() > longest:
                longest = first + mask.bit_count()
                furthest = state
            stack.extend(reversed(list(self._successors(state))))
        ready, _ = self._ready(furthest[0], furthest[1])
        return NotLinearizable(self._key, furthest[2], tuple(self._known[at] for at in ready))

    def _ready(self, first: int, mask: int) -> tuple[list[int], float]:
        """Return the indexes of the calls that may come next, and the earliest of their end times.

        A call that began after that time cannot be next, because another had ended before it.
        """
        ready = []
        limit = math.inf
        for at in range(first, len(self._known)):
            if self._known[at].began > limit:
                break
            if not mask >> (at - first) & 1:
                ready.append(at)
                limit = min(limit, self._known[at].ended)
        return ready, limit

    def _successors(self, state: _State) -> Iterator[_State]:
        """Yield the states after each call that may come next, in the order to try them."""
        first, mask, value, used = state
        ready, limit = self._ready(first, mask)
        for at in ready:
            call = self._known[at]
            # A call that only observes loses nothing by coming as early as it fits.
            if (call.action == "read" or call.outcome == "rejected") and after(call, value):
                yield (*_mark_ordered(first, mask, at), value, used)
                return
        for at in ready:
            for new in after(self._known[at], value):
                yield (*_mark_ordered(first, mask, at), new, used)
        tried = set()
        for at, call in enumerate(self._unknown):
            if call.began > limit:
                break
            effect = (call.action, call.value, call.expected)
            if not used >> at & 1 and effect not in tried:
                tried.add(effect)
                for new in after(call, value):
                    yield first, mask, new, used | 1 << at


def _mark_ordered(first: int, mask: int, at: int) -> tuple[int, int]:
    """Mark the call `at` as ordered, and move `first` past all ordered calls."""
    mask |= 1 << (at - first)
    while mask & 1:
        first = first + 1
        mask = mask >> 1
    return first, mask

"""The history of calls on replicated objects, as their callers saw it."""

import math
from collections.abc import Iterable
from typing import Literal

from msgspec import Struct, structs

type Scalar = int | str | None

type Outcome = Literal["done", "rejected", "refused", "pending", "unknown"]


class Call(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One call on the object `key`. All times of a history come from one clock.

    `action` is `read`, `set` (to `value`), `add` (of `value`) or `swap` (from `expected` to
    `value`). The `value` of a read is what it returned. The outcomes are:

    - `done`: the call took effect once between `began` and `ended`.
    - `rejected`: a swap found another value than `expected`.
    - `refused`: the call had no effect and observed nothing.
    - `pending`: the write took effect before `ended`, or never does.
    - `unknown`: the write takes effect at any time after `began`, or never.

    Calls with the same `op_id` are attempts of one write."""

    key: str
    action: Literal["read", "set", "add", "swap"]
    value: Scalar = None
    expected: Scalar = None
    began: float
    ended: float = math.inf
    outcome: Outcome = "done"
    op_id: str = ""
    node: str = ""

    def __str__(self) -> str:
        change = f"{self.expected!r} to {self.value!r}" if self.action == "swap" else self.value
        where = f" on {self.node}" if self.node else ""
        return (
            f"{self.action} {self.key} {change}{where} "
            f"from {self.began:g} to {self.ended:g}: {self.outcome}"
        )


def operations(calls: Iterable[Call]) -> dict[str, list[Call]]:
    """Group the calls by object, with one call for all attempts of a write and no refusals."""
    attempts: dict[str, list[Call]] = {}
    by_key: dict[str, list[Call]] = {}
    for call in calls:
        if call.outcome == "refused" or (call.action == "read" and call.outcome != "done"):
            continue
        if call.op_id:
            attempts.setdefault(call.op_id, []).append(call)
        else:
            by_key.setdefault(call.key, []).append(call)
    for same in attempts.values():
        by_key.setdefault(same[0].key, []).append(_merged(same))
    return by_key


def _merged(attempts: list[Call]) -> Call:
    """Merge the attempts of one write into a single call.

    It begins with the first attempt, because any of them may be the one that took effect. Its
    outcome is the first of `done`, `unknown`, `pending` and `rejected` that any attempt has. So a
    rejection does not close an attempt that is still open.
    """
    began = min(one.began for one in attempts)
    for outcome, pick in (("done", min), ("unknown", max), ("pending", max), ("rejected", min)):
        if matching := [one for one in attempts if one.outcome == outcome]:
            return structs.replace(pick(matching, key=lambda one: one.ended), began=began)
    raise ValueError(f"{attempts[0].outcome!r} is not an outcome")

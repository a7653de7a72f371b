"""Supervision rules: what happens to an actor whose handler raised."""

from random import Random
from typing import Final, Literal

from msgspec import Struct

type Action = Literal["restart", "resume", "stop", "escalate"]
type Scope = Literal["one_for_one", "all_for_one"]


class Supervision(Struct, frozen=True):
    """The failure rule that a parent passes to `spawn`.

    `on_failure` is one of:

    - restart: start a new incarnation with the same address and mailbox. The backoff starts at
      `backoff_s` and doubles with each restart in the window, up to `backoff_cap_s`. Seeded jitter
      shortens it by up to half.
    - resume: the same incarnation continues with the next message. After a failed start, it stops.
    - stop: the actor stops.
    - escalate: the actor stops, and its parent fails for the same reason.

    `when_exceeded` applies after more than `most` restarts within `within_s` seconds. `scope` says
    whether a restart or stop also applies to the siblings.
    """

    on_failure: Action = "restart"
    scope: Scope = "one_for_one"
    most: int = 5
    within_s: float = 60.0
    backoff_s: float = 0.1
    backoff_cap_s: float = 30.0
    when_exceeded: Literal["stop", "escalate"] = "stop"


RESTART: Final = Supervision()
"""The default: restart with backoff, stop after the sixth failure in a minute."""


class Intensity:
    """Counts one actor's restarts within the last `within_s` seconds (Erlang's "intensity")."""

    __slots__ = ("_times",)

    def __init__(self) -> None:
        self._times: list[float] = []

    def admit(self, rule: Supervision, now: float) -> bool:
        """Count one more restart at `now`; False if the rule does not allow it."""
        self._times = [t for t in self._times if now - t < rule.within_s]
        if len(self._times) >= rule.most:
            return False
        self._times.append(now)
        return True

    def backoff(self, rule: Supervision, chance: Random) -> float:
        """Seconds to wait before the restart that was admitted last."""
        doublings = min(max(len(self._times) - 1, 0), 63)
        return min(rule.backoff_cap_s, rule.backoff_s * 2.0**doublings) * (
            0.5 + 0.5 * chance.random()
        )

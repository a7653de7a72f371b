"""Pure rules for a provider outage: when to probe next, and when a failure starts a new outage.

During an outage the seat is on hold: it runs no turn until its next try. Each failure doubles the
wait. A message becomes a dead letter after 25 deliveries, and a try that uses none of them is
`free`. The wait between free tries is capped at ten minutes. The wait between other tries is not:
with that cap, they would use all 25 deliveries in four hours.

A wrong set-up and an exhausted budget are outages too. The name of the hold tells the three apart.
"""

import hashlib
from datetime import datetime, timedelta
from typing import Final

from msgspec import Struct, structs

from crewlet.common.remedies import Remedy

PROVIDER: Final = "provider"
"""The name of the hold during a provider outage."""

SETUP: Final = "setup"
"""The name of the hold while the seat's set-up is wrong."""

BUDGET: Final = "budget"
"""The name of the hold while a budget does not admit the seat's next call."""

HOLDS: Final = (PROVIDER, SETUP, BUDGET)

FIRST_WAIT_S: Final = 5.0
"""The wait after the first failure. Doubled 14 times, it is about a day."""

LONGEST_FREE_S: Final = 600.0
"""The longest wait between two probes that cost no delivery."""

LONGEST_SETUP_S: Final = 60.0
"""The longest wait between two free tries with a wrong set-up.

It is short, because an operator who has mended the set-up waits for the next try.
"""

LONGEST_ASKED_S: Final = 24 * 3600.0
"""The longest `Retry-After` that is honoured, so that a wrong value cannot disable a seat."""

JITTER: Final = 0.1
"""A wait grows by up to this fraction, so that the seats of a provider do not retry at once."""

STALE_S: Final = 3600.0
"""A failure this long after the planned probe starts a new outage. With one hour, a day costs at
most 24 deliveries even if every failure starts a new outage."""

MAX_DOUBLINGS: Final = 20
"""Caps the wait at about two months."""


class Outage(Struct, frozen=True, kw_only=True):
    """Why one seat cannot run turns since the time `since`, and when it tries again.

    - `at` is the time of the last failure, and `reason` is its text.
    - `wait_s` is the wait from `at` to the next try.
    - `spent` counts the failed turns.
    - `probes` counts the failed probes since the last turn. A probe tests the provider without
      running a turn.
    - `hold` is one of `HOLDS`, and says what kind of outage this is.
    - `fix` says how to correct a wrong set-up.
    - `budget` names the budget that holds the seat, if one does.
    """

    since: datetime
    reason: str
    at: datetime
    wait_s: float
    spent: int = 1
    probes: int = 0
    hold: str = PROVIDER
    fix: str = ""
    remedies: tuple[Remedy, ...] = ()
    budget: str = ""

    @property
    def next_at(self) -> datetime:
        """The time of the next probe."""
        return self.at + timedelta(seconds=self.wait_s)


def failed(
    previous: Outage | None,
    *,
    at: datetime,
    reason: str,
    retry_after_s: float,
    draw: float,
    hold: str = PROVIDER,
    free: bool = False,
) -> Outage:
    """Start an outage after a failed turn, or extend `previous`.

    `draw` (0 to 1) scales the jitter. `free` means that the turn used no delivery.
    """
    if previous is None or previous.hold != hold or _is_stale(previous, at):
        previous = Outage(since=at, reason=reason, at=at, wait_s=0.0, spent=0, hold=hold)
    spent = previous.spent + 1
    backoff_s = _doubled_wait_s(spent)
    if free:
        backoff_s = min(backoff_s, LONGEST_SETUP_S if hold == SETUP else LONGEST_FREE_S)
    wait_s = _wait_s(backoff_s, retry_after_s, draw)
    return structs.replace(previous, reason=reason, at=at, wait_s=wait_s, spent=spent, probes=0)


def probed(
    previous: Outage, *, at: datetime, reason: str, retry_after_s: float, draw: float
) -> Outage:
    """Extend the outage after a failed free probe."""
    probes = previous.probes + 1
    backoff_s = min(LONGEST_FREE_S, _doubled_wait_s(previous.spent + probes))
    wait_s = _wait_s(backoff_s, retry_after_s, draw)
    return structs.replace(previous, reason=reason, at=at, wait_s=wait_s, probes=probes)


def draw_of(handle: str, previous: Outage | None) -> float:
    """The jitter draw for a seat's next wait. It differs between seats and is deterministic."""
    nth = f"{previous.spent}/{previous.probes}" if previous else "0/0"
    digest = hashlib.sha256(f"{handle}:{nth}".encode()).digest()
    return int.from_bytes(digest[:4], "big") / 2**32


def _is_stale(previous: Outage, at: datetime) -> bool:
    return (at - previous.next_at).total_seconds() > max(STALE_S, previous.wait_s)


def _doubled_wait_s(nth: int) -> float:
    return float(FIRST_WAIT_S * 2.0 ** min(nth - 1, MAX_DOUBLINGS))


def _wait_s(backoff_s: float, retry_after_s: float, draw: float) -> float:
    """The longer of the backoff and `retry_after_s`, plus jitter."""
    capped_retry_after_s = min(LONGEST_ASKED_S, max(0.0, retry_after_s))
    return max(backoff_s, capped_retry_after_s) * (1.0 + JITTER * draw)

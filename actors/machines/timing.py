"""Lease timing: the durations and the constraints between them."""

from collections.abc import Mapping
from math import isfinite
from typing import Final

from msgspec import Struct

LONGEST_TTL_S: Final = 3600.0
"""Upper limit of every lease duration. A longer TTL in a row is capped to this."""

TTL: Final = "ttl"
"""Key for the owner's TTL in a session's row. Other nodes wait for the longer of that and their own
TTL, so that nodes with different settings never end a session too early."""


class Timing(Struct, frozen=True, kw_only=True):
    """Lease durations in seconds.

    - `ttl_s`: other nodes may end a session that they have not seen renewed for this long.
    - `renew_s`: interval between renewals.
    - `margin_s`: deducted by the owner for clock drift and replies in transit.
    - `confirm_s`: a new turn needs an applied renewal that was sent within this time.
    - `sweep_s`: interval of the full placement check, which runs even without changes.
    - `stand_back_s`: how long a free seat is reserved for its preferred node.

    The default `ttl_s - margin_s` outlasts a broker election, measured at up to 11.4 s.
    """

    ttl_s: float = 20.0
    renew_s: float = 5.0
    margin_s: float = 3.0
    confirm_s: float = 6.0
    sweep_s: float = 5.0
    stand_back_s: float = 2.0

    @property
    def valid_s(self) -> float:
        """How long the owner may act on a renewal, counted from when it was sent."""
        return self.ttl_s - self.margin_s

    def __post_init__(self) -> None:
        numbers = (self.ttl_s, self.renew_s, self.margin_s, self.sweep_s, self.stand_back_s)
        if not all(0 < number <= LONGEST_TTL_S for number in numbers):
            raise ValueError(
                f"every lease duration must be above zero and at most {LONGEST_TTL_S:g} s"
            )
        if not self.renew_s < self.confirm_s <= self.valid_s:
            raise ValueError(
                f"renew_s {self.renew_s:g} < confirm_s {self.confirm_s:g} <= ttl_s - margin_s "
                f"{self.valid_s:g} does not hold"
            )
        if 2 * self.renew_s >= self.valid_s:
            raise ValueError(
                f"ttl_s - margin_s is {self.valid_s:g}: it must outlast two renewals of "
                f"{self.renew_s:g} s, or one that is lost ends the session"
            )


def patience_s(about: Mapping[str, str], own_ttl_s: float) -> float:
    """Return how long another node's session must go unrenewed before this node may end it.

    `about` is the free-form part of that session's row, in which its owner states its `TTL`.
    """
    try:
        stated = float(about.get(TTL, "0"))
    except ValueError:
        stated = 0.0
    return max(own_ttl_s, min(stated, LONGEST_TTL_S)) if isfinite(stated) else own_ttl_s


def scaled(
    ttl_s: float | None = None, renew_s: float | None = None, margin_s: float | None = None
) -> Timing:
    """Return the default timing scaled to `ttl_s`. `confirm_s` scales with `renew_s`."""
    default = Timing()
    ttl_s = default.ttl_s if ttl_s is None else ttl_s
    factor = ttl_s / default.ttl_s
    renew_s = default.renew_s * factor if renew_s is None else renew_s
    return Timing(
        ttl_s=ttl_s,
        renew_s=renew_s,
        margin_s=default.margin_s * factor if margin_s is None else margin_s,
        confirm_s=renew_s * default.confirm_s / default.renew_s,
        sweep_s=default.sweep_s * factor,
        stand_back_s=default.stand_back_s * factor,
    )

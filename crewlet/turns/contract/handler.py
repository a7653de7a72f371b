"""The handler protocol, its specification, and the helpers that all handlers share."""

from collections.abc import Awaitable, Callable
from typing import Protocol

import structlog

from crewlet.turns.contract.turn import Outcome, Turn, Unavailable

log = structlog.get_logger()

type OnOverdue = Callable[[str, str], None]
"""Called with (turn_id, reason) if handler code still runs after its outcome was decided."""


class Handler(Protocol):
    """Runs the turns of a seat.

    A call returns only after the user's code has ended, so two turns of a seat never overlap. It
    returns an outcome and raises only `asyncio.CancelledError`, or `TurnStopped` after an
    operator's stop.

    Optional: `async def available(self) -> Unavailable | None` checks the service that the handler
    needs. The node calls it during a provider outage, so it should be cheap.

    Optional: `provider: str` names that service. If other seats succeed with the same provider, the
    node concludes that it is up and that a failing message is at fault.
    """

    async def __call__(self, turn: Turn) -> Outcome: ...


type Probe = Callable[[], Awaitable[Unavailable | None]]
"""Returns None if the service appears to be available."""


def probe_of(handler: Handler) -> Probe | None:
    """Return the handler's availability probe, or None."""
    probe = getattr(handler, "available", None)
    return probe if callable(probe) else None


def provider_of(handler: Handler) -> str:
    """Return the name of the service that the handler needs, or ''."""
    name = getattr(handler, "provider", "")
    return name if isinstance(name, str) else ""


def ignore_overdue(turn_id: str, reason: str) -> None:
    """The default `OnOverdue`: does nothing."""


def tell_overdue(on_overdue: OnOverdue, turn: Turn, reason: str) -> None:
    """Log an overdue turn and call the listener. An error of the listener is only logged."""
    log.warning("handler_overdue", turn_id=turn.turn_id, seat=turn.seat.handle, reason=reason)
    try:
        on_overdue(turn.turn_id, reason)
    except Exception:
        log.exception("overdue_listener_failed", turn_id=turn.turn_id)


def allowed_s(turn: Turn, timeout_s: float) -> float:
    """Return the shorter of the handler's and the turn's timeout; 0 if neither has one."""
    return min((one for one in (timeout_s, turn.timeout_s) if one > 0), default=0.0)


def bound(timeout_s: float) -> float | None:
    """Convert a timeout for asyncio: 0 becomes None."""
    return timeout_s if timeout_s > 0 else None

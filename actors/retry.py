"""Retry helpers: with backoff until the broker accepts a call, or a fixed number of times.

Only transient errors are retried. A call that the broker can never accept (the client has stopped,
the message is too large) is logged and given up.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Final

import structlog

from actors.machines.retry_policy import Backoff
from actors.ports import BrokerError, Unavailable

FIRST_BACKOFF_S: Final = 0.2
LONGEST_BACKOFF_S: Final = 5.0


log = structlog.get_logger(__name__)


def always() -> bool:
    return True


def is_brief(error: BaseException | None) -> bool:
    """Whether the error, or one that caused it, fits a cluster's election (`Unavailable`)."""
    if error is None:
        return False
    return getattr(error, "is_brief", False) is True or is_brief(error.__cause__)


def level_of(error: BaseException | None, otherwise: int = logging.WARNING) -> int:
    """The log level for a failure that loses nothing. An election needs no person."""
    return logging.INFO if is_brief(error) else otherwise


async def retry_until_accepted[T](
    call: Callable[[], Awaitable[T]], what: str, wanted: Callable[[], bool] = always
) -> T | None:
    """Repeat `call` while the broker is unavailable, and return its result.

    Return None after a permanent error, or once `wanted()` is false. `what` names the call in logs.
    """
    waits = Backoff(FIRST_BACKOFF_S, LONGEST_BACKOFF_S).waits()
    while wanted():
        try:
            return await call()
        except Unavailable as error:
            log.log(level_of(error), "broker_call_retried", call=what, error=str(error))
        except BrokerError as error:
            log.error("broker_call_given_up", call=what, error=repr(error)[:200])
            return None
        await asyncio.sleep(next(waits))
    return None


async def retry_until_answered[T](
    call: Callable[[], Awaitable[T]],
    unknown: type[Exception] | tuple[type[Exception], ...],
    *,
    tries: int,
    pause_s: float,
    on_retry: Callable[[Exception], object] | None = None,
) -> T:
    """Repeat `call` while it raises `unknown`, at most `tries` times and `pause_s` apart.

    The error of the last try is raised. `on_retry` gets each earlier one, before the pause.
    """
    for _ in range(tries - 1):
        try:
            return await call()
        except unknown as error:
            if on_retry is not None:
                on_retry(error)
        await asyncio.sleep(pause_s)
    return await call()

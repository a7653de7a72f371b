"""Runs a node's periodic background work, and keeps it running after any error.

A plain loop ends silently at the first error that it does not catch. A `Chore` says what one round
does and how often. `Chores` runs the chores of one node, backs off after a failure, and knows which
of them keep failing, for an alarm. docs/internals/adding.md has an example.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from contextlib import AsyncExitStack, suppress
from dataclasses import KW_ONLY, dataclass, field
from datetime import datetime
from typing import Final

import structlog
from msgspec import Struct

from actors.admin import Refused
from actors.ports import BrokerError, Clock
from actors.retry import is_brief
from actors.tasks import cancel_and_wait
from crewlet.common.redaction import redacted
from crewlet.errors import CrewletError

FORESEEN: Final = (BrokerError, CrewletError, OSError, Refused)
"""Errors of an outage, which usually end by themselves. Any other error is taken for a bug."""

FIRST_RETRY_S: Final = 1.0
LONGEST_RETRY_S: Final = 60.0
"""The longest wait after a failed round, also for a chore with a longer period."""

FAILING_AFTER_ROUNDS: Final = 3
"""Failed rounds in a row that make a chore count as failing."""

OUTAGE_S: Final = 300.0
"""How long a foreseen error must last before the chore counts as failing."""

RECOVERED_S: Final = 60.0
"""How long an endless round must run to count as a success."""

MAX_DOUBLINGS: Final = 16
MAX_ERROR_CHARS: Final = 300

log = structlog.get_logger(__name__)


@dataclass
class Chore:
    """Background work that calls `round` again and again.

    `every_s` is the wait between two rounds, or a function that returns it. With None, only `wake`
    begins the next round.
    """

    name: str
    round: Callable[[], Awaitable[object]]
    every_s: float | Callable[[], float | None] | None
    _: KW_ONLY
    first_s: float = 0.0
    """The wait before the first round."""
    wake: asyncio.Event = field(default_factory=asyncio.Event)
    """Set it to end a wait early. If it is set during a round, another round follows."""
    linger_s: float = 0.0
    """The wait after a wake, so that one round serves a burst of them."""
    runs_until_cancelled: bool = False
    """For a round that has no end of its own, such as one that follows a watch."""
    ends_on_success: bool = False


class Failure(Struct, frozen=True, kw_only=True):
    """The failed rounds of a chore since its last success. `error` is that of the latest."""

    chore: str
    error: str
    is_foreseen: bool
    rounds: int
    since: datetime


@dataclass(eq=False)
class _Run:
    chore: Chore
    failure: Failure | None = None
    warned: str = ""
    """The error of `failure` that has had its warning."""
    round_began: float | None = None
    """When the running round began, by the monotonic clock. None between two rounds."""


class Chores:
    """The chores that run on one node."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._runs: dict[_Run, None] = {}

    def running(self) -> list[Chore]:
        return [run.chore for run in self._runs]

    def failing(self) -> list[Failure]:
        """Return the failures that have lasted long enough for an alarm."""
        failures = filter(None, map(self._failure_of, self._runs))
        return [one for one in failures if self._has_lasted(one)]

    def start(self, chore: Chore, owner: AsyncExitStack) -> None:
        """Run the chore in the background, until `owner` is closed."""
        owner.push_async_callback(cancel_and_wait, self.create_task(chore))

    def create_task(self, chore: Chore) -> asyncio.Task[None]:
        """Run the chore in the background, for an owner that keeps and cancels the task itself."""
        return asyncio.create_task(self.run(chore), name=chore.name)

    async def run(self, chore: Chore) -> None:
        """Run the chore until the calling task is cancelled."""
        run = _Run(chore)
        self._runs[run] = None
        try:
            if chore.first_s:
                await _wait(chore, chore.first_s)
            while True:
                await self._try_round(run)
                period_s = chore.every_s() if callable(chore.every_s) else chore.every_s
                if run.failure is not None:
                    await _back_off(chore, run.failure, period_s)
                elif chore.ends_on_success:
                    return
                else:
                    await _wait(chore, period_s)
        finally:
            del self._runs[run]

    async def _try_round(self, run: _Run) -> None:
        chore = run.chore
        chore.wake.clear()
        run.round_began = self._clock.monotonic()
        try:
            await chore.round()
        except (Exception, asyncio.CancelledError) as error:
            # A round that awaits a cancelled future is cancelled too, though the chore is not.
            if _is_stopping():
                raise
            run.failure = self._failed(run, error)
        else:
            if run.failure is not None:
                log.info("chore_recovered", chore=chore.name, failed_rounds=run.failure.rounds)
            run.failure = None
        run.round_began = None

    def _failed(self, run: _Run, error: BaseException) -> Failure:
        """Count a failed round. An error is logged once, however often it is repeated."""
        before = self._failure_of(run)
        while isinstance(error, BaseExceptionGroup):  # from a TaskGroup
            error = error.exceptions[0]
        failure = Failure(
            chore=run.chore.name,
            error=redacted(f"{type(error).__name__}: {error}")[:MAX_ERROR_CHARS],
            is_foreseen=isinstance(error, FORESEEN),
            rounds=1 if before is None else before.rounds + 1,
            since=self._clock.now() if before is None else before.since,
        )
        if before is None:
            run.warned = ""
        if run.warned == failure.error or is_brief(error):
            return failure
        run.warned = failure.error
        if failure.is_foreseen:
            log.warning("chore_postponed", chore=failure.chore, error=failure.error)
        else:
            log.error("chore_failed", chore=failure.chore, error=failure.error, exc_info=error)
        return failure

    def _failure_of(self, run: _Run) -> Failure | None:
        """Return the chore's current failure, or None.

        An endless round never returns, so it counts as a success once it has run for RECOVERED_S.
        """
        if run.chore.runs_until_cancelled and run.round_began is not None:
            has_recovered = self._clock.monotonic() - run.round_began >= RECOVERED_S
            return None if has_recovered else run.failure
        return run.failure

    def _has_lasted(self, failure: Failure) -> bool:
        lasted_s = (self._clock.now() - failure.since).total_seconds()
        return failure.rounds >= FAILING_AFTER_ROUNDS and (
            not failure.is_foreseen or lasted_s >= OUTAGE_S
        )


async def try_each(actions: Iterable[Callable[[], Awaitable[object]]]) -> None:
    """Run each action, also after one has failed, and then raise the first error.

    A round uses it for its items, so that one bad item does not keep the others waiting.
    """
    first: Exception | None = None
    for action in actions:
        try:
            await action()
        except Exception as error:
            if _is_stopping():
                raise
            first = first or error
    if first is not None:
        raise first


async def _back_off(chore: Chore, failure: Failure, period_s: float | None) -> None:
    """Wait after a failed round: for the usual period in an outage, doubling it after a bug."""
    doublings = 0 if failure.is_foreseen else min(failure.rounds - 1, MAX_DOUBLINGS)
    wait_s = min((period_s or FIRST_RETRY_S) * 2**doublings, LONGEST_RETRY_S)
    # No wake ends this pause, or a round that wakes its own chore and then fails would spin.
    pause_s = min(wait_s, FIRST_RETRY_S)
    await asyncio.sleep(pause_s)
    await _wait(chore, wait_s - pause_s)


async def _wait(chore: Chore, wait_s: float | None) -> None:
    with suppress(TimeoutError):
        async with asyncio.timeout(wait_s):
            await chore.wake.wait()
        await asyncio.sleep(chore.linger_s)


def _is_stopping() -> bool:
    task = asyncio.current_task()
    return task is not None and task.cancelling() > 0

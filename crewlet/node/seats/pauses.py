"""Stores seat pauses and applies them as holds on the node that runs the seat.

`seat pause` writes the store and sets the hold on the node that executes it. `PauseWatch` covers a
seat that is on another node, or whose pause changed while it was being attached. A watch can lag
behind the command, so it reads the row again before it acts.
"""

import asyncio
from collections.abc import Callable
from datetime import datetime
from typing import Final

import structlog
from msgspec import Struct, structs

from actors.consumer.seat import INBOX
from actors.machines import signals
from actors.machines.signals import Hold, Lift
from actors.ports import Clock
from actors.retry import level_of
from actors.runtime import SeatRuntime
from crewlet.broker.coordination.store import PAUSES, Entry, Store
from crewlet.broker.coordination.table import StoreTable
from crewlet.broker.queue import Publisher
from crewlet.common.chores import Chore
from crewlet.errors import StoreUnavailable
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import SeatPaused, SeatResumed
from crewlet.turns.running import TurnRegistry
from crewlet.turns.stops import save_stops

PAUSED: Final = "paused"
"""The hold name of a paused seat."""

RETRY_S: Final = 5.0
"""Backoff after the store or a seat did not answer."""

log = structlog.get_logger(__name__)


class SeatHolds:
    """Sets and lifts holds on a seat's inbox. Implements `crewlet.turns.pending.HoldControl`.

    Both methods return False if the seat is not on this node.
    """

    def __init__(self, runtime: Callable[[], SeatRuntime]) -> None:
        self._runtime = runtime

    async def hold(self, handle: str, name: str) -> bool:
        return await self._runtime().brake(handle, INBOX, signals.Hold(name)) is not None

    async def lift(self, handle: str, name: str) -> bool:
        return await self._runtime().brake(handle, INBOX, signals.Lift(name)) is not None


class Pause(Struct, frozen=True):
    """The last pause or resume of a seat: by whom and when.

    `stopped_by` is the user who also stopped the running turn, or empty. `by_seat` and
    `stopped_by_seat` are those users' own seats, if they have any."""

    paused: bool
    by: str
    at: datetime
    stopped_by: str = ""
    reason: str = ""
    stopped_by_seat: str = ""
    by_seat: str = ""


LATEST: Final = StoreTable(PAUSES, "paused.{handle}", Pause, until="for good", erasure="no_text")

Change = Callable[[Pause | None], Pause | None]
"""Maps the stored value to the new one; None if nothing changes."""


class Pauses:
    """Reads and changes the pauses in the store."""

    def __init__(self, store: Store, queue: Publisher, clock: Clock) -> None:
        self._store = store
        self._queue = queue
        self._clock = clock

    async def pause(
        self, handle: str, by: str, *, stop_running: bool = False, reason: str = "", seat: str = ""
    ) -> bool:
        """Pause a seat, and return whether that changed anything.

        `by` is the user, and `seat` is their own seat, if any. A second pause keeps the first one's
        author and time. It is safe to repeat after StoreUnavailable.
        """

        def paused(stored: Pause | None) -> Pause | None:
            new = Pause(True, by, self._clock.now(), by_seat=seat)
            pause = stored if stored and stored.paused else new
            pause = structs.replace(pause, reason=reason or pause.reason)
            if stop_running and not pause.stopped_by:
                pause = structs.replace(pause, stopped_by=by, stopped_by_seat=seat)
            return pause

        return await self._change(handle, by, paused, seat)

    async def resume(self, handle: str, by: str, *, seat: str = "") -> bool:
        """Resume a seat; return whether that changed it. Safe to repeat after StoreUnavailable."""

        def resumed(stored: Pause | None) -> Pause | None:
            if stored is None or not stored.paused:
                return None
            return Pause(False, by, self._clock.now())

        return await self._change(handle, by, resumed, seat)

    async def of(self, handle: str) -> Pause | None:
        """Return the pause of a seat; None if it is not paused."""
        pause = await LATEST.get(self._store, handle)
        return pause if pause is not None and pause.paused else None

    async def is_paused(self, handle: str) -> bool:
        return await self.of(handle) is not None

    async def holds_of(self, handle: str) -> tuple[str, ...]:
        """Return the pause as holds for `SeatSpec.holds`. `PauseWatch` applies later changes.

        On StoreUnavailable the caller must not attach the inbox, because the seat may be paused."""
        return (PAUSED,) if await self.of(handle) is not None else ()

    async def all(self) -> frozenset[str]:
        """Return the handles of all paused seats, and of those whose row is unreadable."""
        rows = await LATEST.by_key(self._store)
        return frozenset(handle for handle, row in rows.items() if not row or row.value.paused)

    async def _change(self, handle: str, by: str, change: Change, seat: str = "") -> bool:
        """Write conditionally, so that only one of two equal changes publishes an event."""
        updated = await LATEST.change(self._store, handle, change, None)
        if updated.written and updated.value is not None:
            await self._publish(handle, by, seat, updated.value, updated.before)
        return updated.written

    async def _publish(
        self, handle: str, by: str, seat: str, pause: Pause, before: Pause | None
    ) -> None:
        kind: str
        body: SeatPaused | SeatResumed
        if pause.paused:
            stops = bool(pause.stopped_by)
            summary = f"{by} paused {handle}" + (" and stopped its turn" if stops else "")
            kind = types.SEAT_PAUSED
            body = SeatPaused(
                actor=by,
                agent_role=handle,
                summary=f"{summary}: {pause.reason}" if pause.reason else summary,
                stop_running=stops,
                reason=pause.reason,
                actor_seat=seat,
            )
        else:
            assert before is not None, "only a paused seat is resumed"
            kind = types.SEAT_RESUMED
            body = SeatResumed(
                actor=by,
                agent_role=handle,
                summary=f"{by} resumed {handle}",
                actor_seat=seat,
                paused_by=before.by,
                paused_at=before.at,
                reason=before.reason,
            )
        event = Event.new(kind, at=self._clock.now(), trace=Trace.current(), body=body)
        await self._queue.record(event)


class PauseWatch:
    """Watches the pauses in the store and applies the changes one at a time.

    It starts before the node's seats, so that it misses no change."""

    def __init__(
        self, store: Store, pauses: Pauses, turns: TurnRegistry, runtime: Callable[[], SeatRuntime]
    ) -> None:
        self._store = store
        self._pauses = pauses
        self._turns = turns
        self._runtime = runtime
        self._changed: asyncio.Queue[str] = asyncio.Queue()
        # The seats whose last change may not have reached them, because they were not on this node.
        self._absent: set[str] = set()
        self.chore = Chore("pauses", self._follow, RETRY_S, runs_until_cancelled=True)

    def established(self, handle: str) -> None:
        """Apply again a change that arrived before the seat was established on this node."""
        if handle in self._absent:
            self._changed.put_nowait(handle)

    async def _follow(self) -> None:
        """Apply each change of a pause, until cancelled.

        A new watch first reports all existing rows, so nothing is missed after a restart of this
        loop.
        """
        watch = await self._store.watch(PAUSES, f"{PAUSED}.", self._on_entry)
        loop = asyncio.get_running_loop()
        try:
            while True:
                handle = await self._changed.get()
                if not await self._apply(handle):
                    loop.call_later(RETRY_S, self._changed.put_nowait, handle)
        finally:
            await watch.close()

    def _on_entry(self, entry: Entry) -> None:
        if row := LATEST.if_readable(self._store, entry):
            self._changed.put_nowait(row.key)

    async def _apply(self, handle: str) -> bool:
        """Apply the stored pause if the seat is on this node. False means: try again later."""
        self._absent.add(handle)  # the seat may be established while this waits
        try:
            pause = await self._pauses.of(handle)
            signal = Lift(PAUSED) if pause is None else Hold(PAUSED)
            before = await self._runtime().brake(handle, INBOX, signal)
        except (StoreUnavailable, TimeoutError) as error:
            log.log(level_of(error), "pause_not_applied", seat=handle, error=str(error))
            return False
        if before is not None:  # the seat is on this node
            self._absent.discard(handle)
        if pause is None:
            self._turns.allow_seat(handle)
        elif before is not None and pause.stopped_by:
            self._turns.stop_seat(handle, pause.stopped_by, pause.reason, pause.stopped_by_seat)
            try:
                await save_stops(self._store, handle, self._turns.all_of(handle))
            except StoreUnavailable as error:
                log.log(level_of(error), "pause_not_applied", seat=handle, error=str(error))
                return False
        return True

"""Cleans up after agent programs that run detached from the node, so that none runs unwatched.

A *runner* is the process that keeps such a program alive. It is ended if its run has no stored row,
or before a new turn uses its checkout. A *place* is where a seat runs one program at a time, and
names the folder with that run's files.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Final

import psutil
import structlog

from crewlet import topics
from crewlet.agents.programs.folder_names import HOMES, run_folder_name, seat_at
from crewlet.agents.programs.run_folder import LOSSES, RUNS, RunFolder
from crewlet.common.chores import Chore, try_each
from crewlet.errors import NodeRefused, SeatBlocked
from crewlet.events import Trace
from crewlet.features.coding.runners.erasure import CheckoutEraser
from crewlet.features.coding.runners.homes import delete_unused_homes
from crewlet.framework.feature import Host, Parts
from crewlet.turns.context import adopted_by
from crewlet.turns.contract.turn import Turn
from crewlet.turns.hooks import TurnHooks
from crewlet.turns.notes.inbox import NoteOutcomes
from crewlet.turns.runs.state_machine import Run

SWEEP_S: Final = 5.0
SWEEP_HOMES_S: Final = 3600.0

log = structlog.get_logger(__name__)


async def setup(host: Host) -> Parts:
    if host.data is None:
        return Parts()
    runners = host.runs.programs.machines = Runners(host, host.data)
    chores = (
        Chore("runs", runners.sweep_runs, SWEEP_S),
        Chore("homes", runners.sweep_homes, SWEEP_HOMES_S),
    )
    eraser = CheckoutEraser(host, host.data.resolve(), runners.sweep_runs)
    return Parts(hooks=TurnHooks(enter=(runners.enter,)), chores=chores, erasers=(eraser,))


class Runners:
    """The runners on one node that has a data folder. Implements `Machines`."""

    def __init__(self, host: Host, data: Path) -> None:
        self._host = host
        self._data = data.resolve()
        self._known = {path.name.partition(".")[0] for path in (self._data / RUNS).glob("*")}
        """The places that may have a run's folder.

        Turns at any other place need no look at the disk.
        """
        self._clearing = asyncio.Lock()
        self._users: dict[str, str] = {}  # the last turn of each place

    def enter(self, turn: Turn) -> AbstractAsyncContextManager[None] | None:
        """Return a context that first ends any earlier program at the turn's place, or None."""
        handle = turn.seat.handle
        company = self._host.company()
        seat = company.seat(handle)
        place = run_folder_name(turn)
        if (handler := seat and company.handler_of(seat)) and handler.program:
            self._known.add(place)
        return self._alone(turn, place) if place in self._known else None

    @asynccontextmanager
    async def _alone(self, turn: Turn, place: str) -> AsyncIterator[None]:
        """End an earlier program before the turn's checkout is prepared."""
        folder = RunFolder(self._data, place)
        self._users[place] = turn.turn_id
        if adopted_by(turn) is not None:
            turn.checkpoint()  # an operator may have stopped the run
        else:
            try:
                async with self._clearing:
                    self._expire_notes(folder)
                    await folder.clear()
            except OSError as error:
                fix = f"check the disk and the folder {folder.path}"
                raise SeatBlocked(f"cannot clear an earlier run ({error})", fix=fix) from None
        yield

    async def clear(self, handle: str, place: str = "") -> None:
        """End the program at this place, and delete its files. A failure is only logged."""
        self._expire_notes(folder := RunFolder(self._data, place or handle))
        try:
            await folder.clear()
        except OSError as error:
            log.warning("run_folder_not_deleted", seat=handle, error=str(error))

    def _expire_notes(self, folder: RunFolder) -> None:
        """Report the notes that people sent to a run and that it never read as undelivered."""
        host = self._host
        handle = seat_at(folder.path.name)
        left = folder.unread()
        if left.notes:
            seat = host.company().seat(handle)
            trace = Trace.joined(left.traceparent)
            whose = handle, seat.agent_id if seat else "", left.turn_id, trace
            for note in left.notes:
                # This publishes that the note was not delivered, in any phase or round.
                NoteOutcomes(host.queue, host.clock, *whose)(note, False, "", 0)
            folder.save_notes("", "", ())

    async def is_serving(self, node: str) -> bool:
        return (await self._host.fleet.states()).get(node) == "serving"

    async def send(self, handle: str, node: str) -> None:
        """Move the seat to `node`, unless that is refused."""
        with suppress(NodeRefused):
            await self._host.fleet.move(handle, node)

    async def sweep_homes(self) -> None:
        if any((self._data / HOMES).glob("*")):
            await asyncio.to_thread(delete_unused_homes, self._data, self._host.clock)

    async def sweep_runs(self) -> None:
        await try_each(partial(self._sweep, place) for place in sorted(self._known))

    async def _sweep(self, place: str) -> None:
        """Check on a run that no turn is reading, as after its seat has moved or was paused.

        If the run is over or lost, it is ended and its folder is cleared.
        """
        host = self._host
        folder = RunFolder(self._data, place)
        handle = seat_at(place)
        if self._is_used(place):
            return
        if not folder.path.exists():
            self._expire_notes(folder)
            if place != handle:
                self._known.discard(place)
                self._users.pop(place, None)
            return
        turns = host.turns.tally(handle).turns
        rows = (run for run in await host.runs.all(handle) if not run.over)
        live = (run for run in rows if run.process and (run.process.folder or handle) == place)
        run = next((run for run in live if run.origin.node == host.node_id), None)
        async with self._clearing:
            # If the seat has had a turn during the reads above, they are out of date.
            if self._is_used(place) or host.turns.tally(handle).turns != turns:
                return
            if run is not None and await host.runs.programs.end_if_over(run):
                run = None
            if run is not None and (why := await self._why_lost(run, folder)):
                await host.runs.programs.end(run, f"lost: {why}", failed=True)
                run = None
            if run is None:
                await self.clear(handle, place)

    def _is_used(self, place: str) -> bool:
        return self._host.turns.is_running(self._users.get(place, ""))

    async def _why_lost(self, run: Run, folder: RunFolder) -> str:
        """Return why the run can never get its turn's result, or '' if it still can.

        A program that has ended by itself is not lost. It keeps its result until its turn comes.
        """
        assert run.process is not None
        inboxes = await self._host.broker.list(topics.inbox(run.handle))
        if inboxes and not any(inbox.waiting + inbox.in_flight for inbox in inboxes):
            return "its messages have left the inbox"
        if run.process.stopped_by:
            await folder.stop()  # its turn ends as stopped when the seat goes on
            return ""
        pid = run.process.pid
        is_gone = not folder.has_runner() or (pid and not psutil.pid_exists(pid))
        return LOSSES.get(folder.cause(), "") if is_gone else ""

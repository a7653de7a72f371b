"""Cleans up after agent programs that run detached from the node, so that none runs unwatched.

A program such as Claude Code can outlive the node's process, so it is watched by a process of its
own, the runner. The run's files are in a `RunFolder`, in which only one program runs at a time. The
runner is ended if its run has no stored row, or before a new turn uses its checkout.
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

SWEEP_RUNS_S: Final = 5.0
SWEEP_HOMES_S: Final = 3600.0

log = structlog.get_logger(__name__)


async def setup(host: Host) -> Parts:
    if host.data is None:
        return Parts()
    runners = host.runs.programs.machines = Runners(host, host.data)
    chores = (
        Chore("runs", runners.sweep_runs, SWEEP_RUNS_S),
        Chore("homes", runners.sweep_homes, SWEEP_HOMES_S),
    )
    eraser = CheckoutEraser(host, host.data.resolve(), runners.sweep_runs)
    return Parts(hooks=TurnHooks(enter=(runners.enter,)), chores=chores, erasers=(eraser,))


class Runners:
    """The runners on one node that has a data folder. Implements `Machines`."""

    def __init__(self, host: Host, data: Path) -> None:
        self._host = host
        self._data = data.resolve()
        self._folder_names = {path.name.partition(".")[0] for path in (self._data / RUNS).glob("*")}
        """The names of the run folders that may exist.

        A turn whose folder is not among them need not check the disk.
        """
        self._clear_lock = asyncio.Lock()
        self._last_turn_ids: dict[str, str] = {}  # by the run folder's name

    def enter(self, turn: Turn) -> AbstractAsyncContextManager[None] | None:
        """Return a context that first ends any earlier program in the turn's folder, or None."""
        handle = turn.seat.handle
        company = self._host.company()
        seat = company.seat(handle)
        folder_name = run_folder_name(turn)
        if (handler := seat and company.handler_of(seat)) and handler.program:
            self._folder_names.add(folder_name)
        return (
            self._after_earlier_program(turn, folder_name)
            if folder_name in self._folder_names
            else None
        )

    @asynccontextmanager
    async def _after_earlier_program(self, turn: Turn, folder_name: str) -> AsyncIterator[None]:
        """End an earlier program before the turn's checkout is prepared."""
        folder = RunFolder(self._data, folder_name)
        self._last_turn_ids[folder_name] = turn.turn_id
        if adopted_by(turn) is not None:
            turn.checkpoint()  # an operator may have stopped the run
        else:
            try:
                async with self._clear_lock:
                    self._expire_notes(folder)
                    await folder.clear()
            except OSError as error:
                fix = f"check the disk and the folder {folder.path}"
                raise SeatBlocked(f"cannot clear an earlier run ({error})", fix=fix) from None
        yield

    async def clear(self, handle: str, folder_name: str = "") -> None:
        """End the program in this run folder, and delete its files. A failure is only logged."""
        self._expire_notes(folder := RunFolder(self._data, folder_name or handle))
        try:
            await folder.clear()
        except OSError as error:
            log.warning("run_folder_not_deleted", seat=handle, error=str(error))

    def _expire_notes(self, folder: RunFolder) -> None:
        """Report the notes that people sent to a run and that it never read as undelivered."""
        host = self._host
        handle = seat_at(folder.path.name)
        unread = folder.unread()
        if unread.notes:
            seat = host.company().seat(handle)
            trace = Trace.joined(unread.traceparent)
            seat_and_turn = handle, seat.agent_id if seat else "", unread.turn_id, trace
            for note in unread.notes:
                # This publishes that the note was not delivered, in any phase or round.
                NoteOutcomes(host.queue, host.clock, *seat_and_turn)(note, False, "", 0)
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
        await try_each(
            partial(self._sweep, folder_name) for folder_name in sorted(self._folder_names)
        )

    async def _sweep(self, folder_name: str) -> None:
        """Check on a run that no turn is reading, as after its seat has moved or was paused.

        If the run is over or lost, it is ended and its folder is cleared.
        """
        host = self._host
        folder = RunFolder(self._data, folder_name)
        handle = seat_at(folder_name)
        if self._is_in_use(folder_name):
            return
        if not folder.path.exists():
            self._expire_notes(folder)
            if folder_name != handle:
                self._folder_names.discard(folder_name)
                self._last_turn_ids.pop(folder_name, None)
            return
        turns = host.turns.tally(handle).turns
        rows = (run for run in await host.runs.all(handle) if not run.over)
        live = (
            run for run in rows if run.process and (run.process.folder or handle) == folder_name
        )
        run = next((run for run in live if run.origin.node == host.node_id), None)
        async with self._clear_lock:
            # If the seat has had a turn during the reads above, they are out of date.
            if self._is_in_use(folder_name) or host.turns.tally(handle).turns != turns:
                return
            if run is not None and await host.runs.programs.end_if_over(run):
                run = None
            if run is not None and (why := await self._why_lost(run, folder)):
                await host.runs.programs.end(run, f"lost: {why}", failed=True)
                run = None
            if run is None:
                await self.clear(handle, folder_name)

    def _is_in_use(self, folder_name: str) -> bool:
        return self._host.turns.is_running(self._last_turn_ids.get(folder_name, ""))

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

"""Plays the hundred days in steps of twelve hours, and checks the node after each."""

import asyncio
import os
import signal
import time
from collections import Counter
from contextlib import suppress
from datetime import UTC, date, datetime, timedelta
from pathlib import Path
from random import Random

from crewlet import Node
from crewlet.broker.coordination.store import LEDGER, TASKS
from crewlet.company import NodeIdentity, NodeSettings, parse_company
from crewlet.errors import StoreUnavailable
from crewlet.events.ids import named_id
from crewlet.node.tasks.cancels import CANCELS
from crewlet.node.timer_rows import TIMERS
from crewlet.turns.ledger.store import begun_key, ledger_key
from crewlet.turns.messages.cancelled import CANCELLED
from tests.weeks import leftovers
from tests.weeks.books import Books, End, Task
from tests.weeks.clock import SteppedClock, days

COMPANY = """
name: Weeks
roles:
  - name: desk
  - name: shelf
  - name: vault
  - name: clerk
  - name: office
    schedules:
      - {name: daily, cron: 0 9 * * *, text: daily}
      - {name: monthly, cron: 0 9 25 * *, text: monthly}
  - name: annex
"""
SEATS = ("desk", "shelf", "vault", "annex")

START = datetime(2027, 3, 1, 21, 1, tzinfo=UTC)
STEP = days(0.5)
"""So each second step lands a minute after the time of the schedules."""

DAYS = 100

PLOT = {
    1: "interrupt",
    2: "pause",
    4.5: "restart",
    9: "restart",
    11: "resume",
    12: "kill",
    15: "restart",
    18: "pause",
    20: "stop",
    30: "start",
    31: "resume",
    32: "kill",
    35.5: "restart",
    39: "remove_seat",
    50: "lose_scheduler",
    60: "regain_scheduler",
    66: "kill",
    68: "restart",
    75: "return_seat",
    80: "finish_leftovers",
    92: "restart",
    DAYS: "open_vault",
}

MONTHLY = [date(2027, 3, 31), date(2027, 4, 30), date(2027, 5, 25)]
"""The node is off at the first time, and has no scheduler at the second."""

HOUR = timedelta(hours=1)

DELAYS = (days(0), days(0), *(days(n) + off for n in (0.5, 1, 3, 9, 16) for off in (-HOUR, HOUR)))
EXPIRIES = (None, None, None, HOUR / 2, days(2) + 2 * HOUR, days(12) + 2 * HOUR)
"""No task falls due or expires within half an hour of a step, so each has one right end."""

SENDS = 6
CANCEL_CHANCE = {"desk": 0.06, "shelf": 0.06, "vault": 0.005, "annex": 0.02}
"""In each step. Tasks of the last two seats must also wait for months."""

WITHIN_S = 60.0

ROWS_WITHIN_S = 15.0
"""The server ages during a wait, so a long one would excuse rows that last too long."""

ENDS = {
    "done": ("done", ""),
    "cancelled": ("failed", "cancelled"),
    "expired": ("failed", "expired before it began"),
}


class Story:
    """`seen` counts the cases that have occurred."""

    def __init__(self, data: Path, clock: SteppedClock, seed: int) -> None:
        self.books = Books()
        self.seen: Counter[str] = Counter()
        self._leftovers = leftovers.Leftovers()
        self._data = data
        self._clock = clock
        self._chance = Random(seed)
        self._node: Node | None = None
        self._day = 0.0
        self._was_killed = False

    async def play(self) -> None:
        await self.start()
        try:
            await self._pause("vault")
            for step in range(1, int(days(DAYS) / STEP) + 1):
                await self._clock.step_to(START + step * STEP)
                self._day = step * STEP / days(1)
                await self._half_day()
        except BaseException as error:
            error.add_note(f"on day {self._day:g}")
            raise
        finally:
            await self.stop()
        assert not self.books.wrongs
        assert set(self.books.fires.values()) == {1}
        assert [day for name, day in self.books.fires if name == "monthly"] == MONTHLY
        self._leftovers.check_end()

    async def _half_day(self) -> None:
        if self._node is not None:
            await self._settle()
            await self._send_some()
            await self._cancel_some()
            await self._settle()
        if turn := PLOT.get(self._day):
            await getattr(self, turn)()
        if self._node is not None:
            await self._settle()
            await self._check_list()
            await self._leftovers.check(self._node)
            await self._check_rows()

    # -- the plot -----------------------------------------------------------------------

    async def start(self) -> None:
        text = COMPANY.replace("- name: annex", "") if self.books.removed else COMPANY
        roles = ("data", "ingress", "seats") if self.books.unscheduled_since else ()
        node = Node(
            parse_company(text),
            turn=self._turn,
            settings=NodeSettings(node=NodeIdentity(roles=roles)),
            data=self._data,
            clock=self._clock,
            web=False,
            apply=True,
        )
        node.features.append(self._leftovers.feature)
        await node.start()
        self._node = node
        self._was_killed = False

    async def stop(self) -> None:
        if self._node is not None:
            await self._node.stop()
        self._node = None

    async def restart(self) -> None:
        await self.stop()
        await self.start()

    async def pause(self) -> None:
        await self._pause("shelf")

    async def _pause(self, seat: str) -> None:
        await self._node.pauses.pause(seat, "ada")
        self.books.paused.add(seat)
        await self.restart()  # the seat is then held for certain, before its next task is due

    async def resume(self, seat: str = "shelf") -> None:
        self.books.paused.remove(seat)
        await self._node.pauses.resume(seat, "ada")

    async def open_vault(self) -> None:
        await self.resume("vault")

    async def interrupt(self) -> None:
        await self._leftovers.leave(self._node)
        await self.restart()

    async def finish_leftovers(self) -> None:
        await self._leftovers.finish(self._node)

    async def remove_seat(self) -> None:
        """It gets tasks for each end first, whatever the seed."""
        for number, expiry in enumerate(EXPIRIES * 3):
            await self._send("annex", f"last-{number}", days(1) + HOUR, expiry)
        await self.stop()
        self.books.removed.add("annex")
        await self.start()

    async def return_seat(self) -> None:
        self.books.removed.clear()
        await self.restart()

    async def lose_scheduler(self) -> None:
        self.books.unscheduled_since = self._clock.now()
        await self.restart()

    async def regain_scheduler(self) -> None:
        """The second start comes while the late tasks are being released."""
        self.books.unscheduled_since = None
        await self.restart()
        await self.restart()

    async def kill(self) -> None:
        """Straight after cancels of old timers, whose removal the server may not have stored."""
        for task in self.books.delayed(self._clock.now())[:4]:
            await self._cancel(task)
        broker = self._node.broker
        pid = broker.server_pid
        os.kill(pid, signal.SIGKILL)
        self._was_killed = True

        async def is_back() -> bool:
            if broker.server_pid in (None, pid):
                return False
            return await broker.store.get(TASKS, "none") is None

        await self._until(is_back, "the broker did not return")

    # -- the callers and the handler ----------------------------------------------------

    async def _turn(self, turn):
        if turn.seat.handle == leftovers.SEAT:
            return await self._leftovers.turn(turn)
        now = self._clock.now()
        for event in turn.events:
            if turn.seat.handle == "office":
                self.books.fires[event.body, now.date()] += 1
            else:
                self.books.note_run(event.body, now)
        return "ok"

    async def _send_some(self) -> None:
        now = self._clock.now()
        seats = [seat for seat in SEATS if seat not in self.books.removed]
        free = [(seat, id) for seat, id in self.books.free_ids(now) if seat in seats]
        again = self._chance.sample(free, min(len(free), SENDS // 2))
        self.seen["id used again"] += len(again)
        for seat, id in again:
            await self._send_any(seat, id)
        for _ in range(SENDS - len(again)):
            await self._send_any(self._chance.choice(seats), f"id-{len(self.books.tasks)}")
        last = next(reversed(self.books.tasks.values()))
        await self._node.send(last.seat, last.text, id=last.id)

    async def _send_any(self, seat: str, id: str) -> None:
        await self._send(seat, id, self._chance.choice(DELAYS), self._chance.choice(EXPIRIES))

    async def _send(self, seat: str, id: str, delay: timedelta, expiry: timedelta | None) -> None:
        due_at = self._clock.now() + delay
        text = f"task {len(self.books.tasks)}"
        task = Task(seat, id, text, bool(delay), due_at, expiry and due_at + expiry)
        self.books.tasks[task.text] = task
        expires_s = expiry and expiry.total_seconds()
        await self._node.send(
            seat, task.text, id=id, delay_s=delay.total_seconds(), expires_s=expires_s
        )

    def _cancellable(self) -> list[Task]:
        """The open tasks that cannot begin now. Oldest first."""
        now = self._clock.now()
        return [task for task in self.books.open() if self.books.end_due(task, now) is None]

    async def _cancel_some(self) -> None:
        for task in self._cancellable():
            if self._chance.random() < CANCEL_CHANCE[task.seat]:
                await self._cancel(task)

    async def _cancel(self, task: Task) -> None:
        status = await self._node.cancel(task.seat, task.id)
        assert (status.state, status.reason, status.note) == (*ENDS["cancelled"], ""), task
        self._end(task, "cancelled")

    def _end(self, task: Task, end: End) -> None:
        task.end = end
        self.seen[end] += 1
        self.seen[f"{end} on a paused seat"] += task.seat in self.books.paused
        self.seen[f"{end} a week late"] += task.due_at + days(7) < self._clock.now()
        self.seen[f"{end} a month late"] += task.due_at + days(31) < self._clock.now()
        self.seen[f"{end} on a removed seat"] += task.seat in self.books.removed
        self.seen[f"{end} without a scheduler"] += self.books.unscheduled_since is not None

    # -- checks -------------------------------------------------------------------------

    async def _settle(self) -> None:
        """Wait for all that is due."""
        now = self._clock.now()
        for task in self.books.open():
            if end := self.books.end_due(task, now):
                await self._await_end(task, end)
        self.books.note_left(now)

        async def has_fired() -> bool:
            names = ("daily", "monthly") if now.date() in MONTHLY else ("daily",)
            return all(self.books.fires[name, now.date()] for name in names)

        if self.books.unscheduled_since is None:
            await self._until(has_fired, "the schedule did not fire")

    async def _await_end(self, task: Task, end: End) -> None:
        async def has_ended() -> bool:
            return (await self._node.status(task.seat, task.id)).has_ended

        await self._until(has_ended, f"{task} is lost")
        status = await self._node.status(task.seat, task.id)
        assert (status.state, status.reason) == ENDS[end], task
        assert task.runs == (end == "done"), task
        self._end(task, end)

    async def _check_list(self) -> None:
        """After a kill of the broker, a deleted timer may be listed until the next start."""
        now = self._clock.now()
        wanted = {(task.seat, task.id) for task in self.books.delayed(now)}

        async def wrong() -> set[tuple[str, str]]:
            listed = {(row.handle, row.id) for row in await self._node.delayed()}
            return wanted - listed if self._was_killed else wanted ^ listed

        await self._until_none(wrong, "the list of delayed tasks is wrong about")

    async def _check_rows(self) -> None:
        """Tombstones count as rows."""
        now = self._clock.now()
        kept = _keys_of(self.books.kept_ids(now))
        allowed = dict.fromkeys((TIMERS, TASKS, CANCELS, LEDGER), kept)
        allowed[CANCELLED] = _keys_of(self.books.kept_ids(now, days(31)))
        store = self._node.broker.store
        ids = {(task.seat, task.id) for task in self.books.tasks.values()}
        ours = _keys_of(ids)
        # Only its owner deletes a seat's cancels, so a removed one keeps its last few.
        allowed[CANCELS] = kept | _keys_of({one for one in ids if one[0] in self.books.removed})

        async def outdated() -> set[str]:
            return {
                f"{bucket.name}.{key}"
                for bucket, keys in allowed.items()
                for key in await store.names(bucket, "")
                if (last := key.rpartition(".")[2]) in ours and last not in keys
            }

        await self._until_none(outdated, "tasks that ended long ago have the rows")
        assert len(await store.names(LEDGER, "office.")) <= 12, "fires keep their rows"

    async def _until_none(self, find, what: str) -> None:
        async def is_empty() -> bool:
            return not await find()

        try:
            await self._until(is_empty, what, ROWS_WITHIN_S)
        except AssertionError as error:
            error.add_note(str(sorted(await find())))
            raise

    async def _until(self, holds, what: str, within_s: float = WITHIN_S) -> None:
        """The clock makes no step meanwhile. A turn that should not have run ends the wait."""
        deadline = time.monotonic() + within_s
        while True:
            assert not self.books.wrongs, self.books.wrongs
            with suppress(StoreUnavailable):
                if await holds():
                    return
            assert time.monotonic() < deadline, what
            await asyncio.sleep(0.05)


def _keys_of(tasks: set[tuple[str, str]]) -> set[str]:
    """The last parts of the keys that these seats and ids have in the store."""
    events = [(seat, named_id(seat, id)) for seat, id in tasks]
    keys = [ledger_key(seat, one) for seat, id in events for one in (id, begun_key(id))]
    return {id for _, id in events} | {key.rpartition(".")[2] for key in keys}

"""Sends tasks for days, or opens their data later. It runs on the last release and on this code.

    python weeks_program.py write DAYS
    python weeks_program.py read DAYS_OFF [BACKUP]

The folder has the clock's steps, so that a later process dates the server's messages alike.
"""

import asyncio
import json
import subprocess
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path
from runpy import run_path

import pytest
from structlog.testing import capture_logs

from crewlet import Node
from crewlet.broker.coordination.store import LEASES, TOOL_LOGINS
from crewlet.company import parse_company

TIME = run_path(str(Path(__file__).parents[1] / "weeks/clock.py"))
COMPANY = "{name: Weeks, roles: [{name: desk}, {name: shelf}]}"
START = datetime(2027, 3, 1, tzinfo=UTC)
DAY_S = 86_400
STATE = Path("state.json")


class Desk:
    def __init__(self):
        self.clock = TIME["SteppedClock"](START)
        TIME["speed_up"](pytest.MonkeyPatch(), self.clock)
        self.ran = []
        company = parse_company(COMPANY)
        self.node = Node(company, turn=self._turn, data="data", clock=self.clock, web=False)

    async def _turn(self, turn):
        self.ran += [event.body for event in turn.events]
        return "done"

    async def on_day(self, number):
        await self.clock.step_to(START + timedelta(days=number))

    async def run_all_that_is_due(self, seat="desk"):
        """Timers act in the order of their times, so a new one comes after each that is due.

        With a longer delay, the rounding of its first row's TTL would add six hours."""
        await self.node.request(seat, "last", delay_s=1e-6, timeout_s=120)
        self.ran.remove("last")

    async def send(self, text, *, seat="desk", id=None, **days):
        times = {f"{name}_s": length * DAY_S for name, length in days.items()}
        await self.node.send(seat, text, id=id or text, **times)

    async def renewal(self):
        """It is dated after the clock's last step."""
        key = f"node.{self.node.node_id}"
        before = await self.node.broker.store.get(LEASES, key)
        while await self.node.broker.store.get(LEASES, key) == before:
            await asyncio.sleep(0.1)


def crewlet(*words):
    command = [sys.executable, "-m", "crewlet", *words, "--data", "data"]
    subprocess.run(command, check=True, stdout=sys.stderr)


async def write(days):
    desk = Desk()
    async with desk.node:
        await desk.node.pauses.pause("shelf", "ada")
        for day in range(days):
            await desk.send(f"soon {day}", delay=0.4)
            await desk.send(f"expiring {day}", expires=25)
            await desk.send(f"both {day}", delay=0.4, expires=0.5)
            await desk.send(f"next week {day}", delay=6.5)
            await desk.send(f"next month {day}", delay=27.5)
            await desk.send(f"held {day}", seat="shelf", delay=0.4)
            await desk.send(f"cancelled {day}", delay=29.5)
            await desk.run_all_that_is_due()
            await desk.on_day(day + 0.6)
            await desk.node.cancel("desk", f"cancelled {day}")
            await desk.run_all_that_is_due()
            await desk.on_day(day + 1)
        if days > 9:
            await desk.send("lost", id="soon 0", delay=1)
        await desk.renewal()
        await asyncio.to_thread(crewlet, "backup", "backup")
        await desk.node.broker.store.put(TOOL_LOGINS, "desk.server", b"{}")
        await asyncio.to_thread(crewlet, "backup", "backup with a login")
    clock = desk.clock
    steps = [one.isoformat() for one in clock._steps]
    offsets = [one.total_seconds() for one in clock._offsets]
    state = {"days": days, "steps": steps, "offsets": offsets, "stepped_s": clock._stepped_s}
    STATE.write_text(json.dumps(state))
    return desk.ran


async def read(state, days_off, backup):
    from crewlet.node.tasks.upgrade import scheduler

    # The clock's steps lie between two renewals, and would count as sleeps of the machine.
    scheduler.awake_until = max
    desk = Desk()
    desk.clock._steps = [datetime.fromisoformat(one) for one in state["steps"]]
    desk.clock._offsets = [timedelta(seconds=one) for one in state["offsets"]]
    desk.clock._stepped_s = state["stepped_s"]
    day = state["days"] + days_off
    await desk.on_day(day)
    if backup:
        await asyncio.to_thread(crewlet, "restore", backup)
    with capture_logs() as logs:
        await desk.node.start()
    try:
        await desk.run_all_that_is_due()
        listed = [row.id for row in await desk.node.delayed()]
        await desk.on_day(day + 8)
        await desk.run_all_that_is_due()
        await desk.node.pauses.resume("shelf", "ada")
        await desk.run_all_that_is_due("shelf")
        await desk.node.stop()
        await desk.node.start()
        desk.clock._offsets[-1] += timedelta(days=31)
        await desk.run_all_that_is_due()
        await desk.run_all_that_is_due("shelf")
    finally:
        await desk.node.stop()
    lost = [one["id"] for one in logs if one["event"] == "task_was_lost"]
    return {"ran": desk.ran, "listed": listed, "lost": lost}


if __name__ == "__main__":
    verb, number, *backup = sys.argv[1:]
    if verb == "write":
        result = asyncio.run(write(int(number)))
    else:
        result = asyncio.run(read(json.loads(STATE.read_text()), int(number), "".join(backup)))
    Path("result.json").write_text(json.dumps(result))

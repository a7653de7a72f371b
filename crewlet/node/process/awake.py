"""Keeps a laptop from falling asleep while the node has work."""

import asyncio
import subprocess
from collections.abc import Callable, Sequence
from datetime import datetime, timedelta
from pathlib import Path
from typing import Final

import structlog

from actors import syscalls
from actors.machines.retry_policy import Backoff
from crewlet.agents.processes.environment import child_environment
from crewlet.agents.stops.runaway import has_commands
from crewlet.node.node import Node
from crewlet.turns.outages.rules import SETUP, Outage
from crewlet.turns.running import SeatTally

LOOK_S: Final = 5.0
"""How often the node is polled for work. Polling adds no cost to a turn."""

IDLE_POLLS: Final = 6
"""The idle polls in a row after which the machine may sleep again.

Without this delay, a machine that is overdue for sleep would sleep between two turns.
"""

LONGEST_WAIT: Final = timedelta(hours=12)
"""The longest outage that keeps the machine awake: one night."""

log = structlog.get_logger(__name__)


def has_work(node: Node) -> bool:
    """Whether a turn or a command runs, or a seat will soon try again by itself."""
    if node.turns.all_running() or has_commands():  # a check may run outside any turn
        return True
    now = node.clock.now()
    return any(
        tries_again(node.outages.known(seat.handle), node.turns.tally(seat.handle), now)
        for seat in node.company.agents()
    )


def tries_again(outage: Outage | None, tally: SeatTally, now: datetime) -> bool:
    """Whether the seat will retry by itself. A wrong set-up does not count: it needs a person."""
    if outage is not None:
        return outage.hold != SETUP and max(now, outage.next_at) - outage.since < LONGEST_WAIT
    if not tally.failure or tally.last_turn is None:
        return False
    return (now - tally.last_turn).total_seconds() <= Backoff().longest_s


def inhibitors() -> list[list[str]]:
    """Return the commands that can prevent sleep, in the order to try them.

    Each runs `cat`, which ends when its input closes, and so also when the node is killed.
    """
    if syscalls.MACOS:
        return [["caffeinate", "-i", "cat"]]
    if not Path("/run/systemd/system").is_dir():
        return []
    # A process outside a login session may not be allowed to block sleep itself.
    about = ["--who=crewlet", "--why=An agent is working"]
    return [["systemd-inhibit", f"--what={what}", *about, "cat"] for what in ("idle:sleep", "idle")]


async def keep_awake(is_busy: Callable[[], object], commands: Sequence[Sequence[str]]) -> None:
    """Prevent sleep while `is_busy`. Runs until cancelled, or until every command has failed."""
    for command in commands:
        try:
            while True:
                await asyncio.sleep(LOOK_S)
                if is_busy():
                    await _inhibit(is_busy, command)
        except OSError as error:
            log.info("sleep_not_prevented", command=" ".join(command[:2]), error=str(error))


async def _inhibit(is_busy: Callable[[], object], command: Sequence[str]) -> None:
    """Run `command` until the node has been idle for IDLE_POLLS. Raises OSError if it fails."""
    child = await asyncio.create_subprocess_exec(
        *command,
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        env=child_environment("basic"),
        start_new_session=True,  # without a terminal, it cannot ask for a password
    )
    assert child.stdin is not None
    try:
        idle = 0
        while idle < IDLE_POLLS:
            await asyncio.sleep(LOOK_S)
            if child.returncode is not None:
                raise ChildProcessError(f"exit code {child.returncode}")
            idle = 0 if is_busy() else idle + 1
    finally:
        child.stdin.close()
        await child.wait()

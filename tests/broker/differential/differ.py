"""Runs a script on both brokers and reports the first difference."""

import asyncio
import itertools
import secrets
from collections.abc import Sequence
from typing import Any, Final, Protocol

from crewlet.testing import run_virtual
from tests.broker.differential.pace import Followed, Pace, Recorded
from tests.broker.differential.worlds import InMemory, Real, World

SHOWN: Final = 400
RUNS: Final = 4

_run = secrets.token_hex(3)
_numbers = itertools.count(1)


class Player(Protocol):
    """One run of a script."""

    @property
    def lines(self) -> list[Any]:
        """Each step and its observed result."""

    async def play(self, script: Any) -> None: ...


class Make(Protocol):
    """The constructor of a player."""

    def __call__(self, world: World, pace: Pace, prefix: str) -> Player: ...


class Bench:
    """A server and the event loop of its clients."""

    def __init__(self, runner: asyncio.Runner, real: Real) -> None:
        self.once: list[str] = []
        """Differences that did not repeat."""
        self._runner = runner
        self._real = real

    def difference(self, make: Make, script: Sequence[object]) -> str | None:
        """Describe the first difference between the two brokers, or return None.

        A briefly slow server can cause a difference at any step. One counts if another run has the
        same difference, or if none of `RUNS` runs is without one.
        """
        seen: list[str] = []
        while (found := self._played(make, script)) is not None:
            if found in seen or len(seen) + 1 == RUNS:
                return found
            seen.append(found)
        self.once += seen[:1]
        return None

    def _played(self, make: Make, script: Sequence[object]) -> str | None:
        prefix = f"d{_run}{next(_numbers)}"

        async def on_the_server() -> tuple[list[float], list[Any]]:
            pace = Recorded()
            player = make(self._real, pace, prefix)
            await player.play(script)
            return pace.times, player.lines

        times, wanted = self._runner.run(on_the_server())

        async def in_memory() -> list[Any]:
            player = make(InMemory(), Followed(times), prefix)
            await player.play(script)
            return player.lines

        return parted(wanted, run_virtual(in_memory))


def parted(wanted: list[Any], seen: list[Any]) -> str | None:
    """Format the first differing line and all lines before it."""
    for at, (one, two) in enumerate(itertools.zip_longest(wanted, seen)):
        if one != two:
            before = "\n".join(f"  {_shown(line)}" for line in wanted[:at])
            return f"\n{before}\njetstream {_shown(one)}\ntwin      {_shown(two)}"
    return None


def _shown(line: Any) -> str:
    return "nothing" if line is None else " | ".join(repr(part)[:SHOWN] for part in line)

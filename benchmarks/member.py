"""A node in a separate process, which a benchmark can measure, stop and kill.

Run as a script, it reads its `Order` from the first line of standard input, runs a node until the
input ends, and prints a line of JSON for each event of its seats. Times are of the monotonic clock,
which all processes of the machine share.
"""

import asyncio
import json
import os
import sys
import time
from asyncio.subprocess import PIPE, Process
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final
from unittest.mock import patch

import psutil
from msgspec import Struct

from actors.machines.timing import scaled
from benchmarks.mailboxes import company_of
from crewlet import Node, Turn, logs
from crewlet.broker.settings import StreamSettings
from crewlet.company import NodeSettings
from crewlet.company.node_file import ApiSettings, NodeIdentity
from crewlet.node import fleet_spec, parts
from crewlet.node.garbage import collected_seldom
from crewlet.node.process.event_loop import new_event_loop
from crewlet.topics import is_handle

COMMAND: Final = (sys.executable, "-m", "benchmarks.member")
BOOT_S: Final = 300.0
POLL_S: Final = 0.02


class Order(Struct, frozen=True):
    """The settings of a node. `data` is its folder. With a `secret` it accepts GitHub webhooks."""

    id: str
    url: str
    seats: int
    data: str
    ttl_s: float
    replicas: int = 1
    secret: str = ""


class Member:
    """The benchmark's handle on a node's process.

    `began` is when the node began to start, after the imports and the company file, and
    `cpu_before_s` the CPU time until then. `established` has the time at which each current seat
    was attached, `lost` counts lost leases, and `web` is the URL for webhooks.
    """

    def __init__(self, order: Order) -> None:
        self._order = order
        self.web = ""
        self._child: Process | None = None
        self._reading: asyncio.Task[None] | None = None
        self._started = False
        self.began = 0.0
        self.cpu_before_s = 0.0
        self.lost = 0
        self.established: dict[str, float] = {}

    @property
    def id(self) -> str:
        return self._order.id

    @property
    def process(self) -> psutil.Process:
        assert self._child is not None
        return psutil.Process(self._child.pid)

    async def start(self) -> None:
        """Returns when the node has started."""
        self._started = False
        self.established.clear()
        self._child = await asyncio.create_subprocess_exec(*COMMAND, stdin=PIPE, stdout=PIPE)
        assert self._child.stdin is not None
        # Not an argument: it contains the broker's password, and other users can read arguments.
        self._child.stdin.write(json.dumps(_as_object(self._order)).encode() + b"\n")
        self._reading = asyncio.create_task(self._read(self._child))
        await until(lambda: self._started or not self.running, BOOT_S)
        if not self.running:
            raise RuntimeError(f"the node {self.id} did not start")

    @property
    def running(self) -> bool:
        return self._reading is not None and not self._reading.done()

    def ask_to_stop(self) -> None:
        assert self._child is not None and self._child.stdin is not None
        self._child.stdin.close()

    def kill(self) -> float:
        """Send SIGKILL and return the time."""
        assert self._child is not None
        at = time.monotonic()
        self._child.kill()
        return at

    async def ended(self) -> None:
        if self._child is not None and self._reading is not None:
            await self._child.wait()
            await self._reading

    async def stop(self) -> None:
        """Drain and stop the node if it runs. Idempotent."""
        if self._child is not None and self._child.returncode is None:
            self.ask_to_stop()
        await self.ended()

    async def _read(self, child: Process) -> None:
        assert child.stdout is not None
        async for line in child.stdout:
            event: dict[str, Any] = json.loads(line)
            match event["what"]:
                case "seat_established":
                    self.established[event["handle"]] = event["at"]
                case "seat_released" | "seat_lost":
                    self.established.pop(event["handle"], None)
                    self.lost += event["what"] == "seat_lost"
                case "imported":
                    self.began, self.cpu_before_s = event["at"], event["cpu_s"]
                case "started":
                    self.web = event["web"]
                    self._started = True


async def until(there: Callable[[], bool], within_s: float) -> None:
    """Poll until the condition holds; TimeoutError after `within_s`."""
    async with asyncio.timeout(within_s):
        while not there():  # noqa: ASYNC110 - polls another process
            await asyncio.sleep(POLL_S)


def _as_object(order: Order) -> dict[str, object]:
    return {name: getattr(order, name) for name in order.__struct_fields__}


# -- the process itself -----------------------------------------------------------------------


class _Reporting(fleet_spec.FleetListener):
    """Prints the events of the node's seats."""

    def on_event(self, event: str, about: Mapping[str, object]) -> None:
        super().on_event(event, about)
        handle = str(about.get("handle", ""))
        if event.startswith("seat_") and is_handle(handle):  # a duty is no seat
            _print(event, handle=handle)


async def _run(order: Order) -> None:
    settings = NodeSettings(
        stream=StreamSettings(type="nats", url=order.url, replicas=order.replicas),
        api=ApiSettings(port=0),
        node=NodeIdentity(id=order.id),
        lease=scaled(order.ttl_s),
    )
    company = company_of(order.seats, order.secret)
    _print("imported", cpu_s=time.process_time())
    # Node has no hook for these events. `patch.object` fails if the name moves.
    patch.object(parts, "FleetListener", _Reporting).start()
    node = Node(
        company,
        turn=_nothing,
        settings=settings,
        data=Path(order.data),
        web=bool(order.secret),
        admin=False,
    )
    async with collected_seldom(), node:
        _print("started", web=node.url)
        await asyncio.to_thread(sys.stdin.read)


async def _nothing(turn: Turn) -> None:
    return None


def _print(what: str, **about: object) -> None:
    line = json.dumps({"what": what, "at": time.monotonic(), **about})
    os.write(1, f"{line}\n".encode())


if __name__ == "__main__":
    logs.configure()
    with asyncio.Runner(loop_factory=new_event_loop) as runner:  # as `crewlet up` does
        runner.run(_run(Order(**json.loads(sys.stdin.readline()))))

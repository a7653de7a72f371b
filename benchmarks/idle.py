"""What idle seats cost on one embedded server, with their three mailboxes attached.

CPU time is measured over whole minutes, because each fetch ends and starts again once a minute.
The worst minute is reported.
"""

import asyncio
import gc
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

import psutil

from actors.consumer.seat import SeatSpec
from actors.delivery import Ack, Outcome, Partition
from actors.ports import ConsumerSpec
from benchmarks.mailboxes import boxes_of
from benchmarks.place import open_place
from benchmarks.report import Report
from benchmarks.seats import run_seats
from crewlet.broker.queue.decode import read
from crewlet.node.seats.mailboxes import ensure_mailboxes


@dataclass(frozen=True)
class Size:
    """`spans` of `span_s` are measured, from `settle_s` after the start."""

    seats: int
    settle_s: float
    span_s: float
    spans: int


FULL: Final = Size(seats=3000, settle_s=5.0, span_s=60.0, spans=2)
QUICK: Final = Size(seats=300, settle_s=0.5, span_s=2.0, spans=1)


def run(*, quick: bool) -> Report:
    report = Report("idle")
    asyncio.run(measure(report, QUICK if quick else FULL))
    return report


async def measure(report: Report, size: Size) -> None:
    handles = [f"s{n}" for n in range(size.seats)]
    boxes = [box for handle in handles for box in boxes_of(handle)]
    subject = f"{size.seats} seats, {len(boxes)} mailboxes attached"
    async with open_place(sync="always") as place:
        server, client = psutil.Process(place.broker.server_pid), psutil.Process()
        before, server_before = _resident_kib(client), _resident_kib(server)
        await ensure_mailboxes(place.broker, boxes)
        runtime = await run_seats(place.broker, map(_seat, handles))
        await asyncio.sleep(size.settle_s)
        a_seat = (_resident_kib(client) - before) / size.seats
        server_a_seat = (_resident_kib(server) - server_before) / size.seats
        busy, server_busy = await _busy((client, server), size)
        await runtime.drain(5.0)
        await runtime.stop()
    span = f"cpu, worst of {size.spans} x {size.span_s:.0f} s"
    report.add(subject, f"client {span}", "%", busy)
    report.add(subject, f"server {span}", "%", server_busy)
    report.add(subject, "client memory", "KiB/seat", a_seat)
    report.add(subject, "server memory", "KiB/seat", server_a_seat)


def _seat(handle: str) -> SeatSpec:
    return SeatSpec(handle, *(ConsumerSpec(box, read, _nothing) for box in boxes_of(handle)))


async def _nothing(partition: Partition) -> Outcome:
    return Ack()


async def _busy(processes: Sequence[psutil.Process], size: Size) -> list[float]:
    """Per cent of one core that each process used in its worst span."""
    worst = [0.0 for _ in processes]
    for _ in range(size.spans):
        before = [_cpu_s(process) for process in processes]
        await asyncio.sleep(size.span_s)
        used = [_cpu_s(process) - was for process, was in zip(processes, before, strict=True)]
        worst = [max(was, now) for was, now in zip(worst, used, strict=True)]
    return [100 * seconds / size.span_s for seconds in worst]


def _cpu_s(process: psutil.Process) -> float:
    times = process.cpu_times()
    return float(times.user + times.system)


def _resident_kib(process: psutil.Process) -> float:
    gc.collect()
    return float(process.memory_info().rss) / 1024

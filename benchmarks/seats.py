"""Runs seats without a fleet, so that a measurement leaves out leases and placement."""

import asyncio
from collections.abc import Iterable
from itertools import batched
from typing import Final

from actors.consumer.seat import CONTROL, INBOX, REFLECT, SeatSpec
from actors.machines.signals import Hold
from actors.ports import LeasingBroker
from actors.runtime import NodeSpec, SeatRuntime

AT_ONCE: Final = 16
"""Seats that attach concurrently: as many as a broker handles without queueing."""


async def run_seats(
    broker: LeasingBroker, seats: Iterable[SeatSpec], epoch: int = 1
) -> SeatRuntime:
    """Start a runtime, and attach the mailboxes of these seats to it."""
    runtime = SeatRuntime(NodeSpec(broker, epoch=epoch))
    await runtime.start()
    for some in batched(seats, AT_ONCE, strict=False):
        await asyncio.gather(*(_attach(runtime, seat) for seat in some))
    return runtime


async def _attach(runtime: SeatRuntime, seat: SeatSpec) -> None:
    boxes = {INBOX: seat.inbox, CONTROL: seat.control, REFLECT: seat.reflect}
    await runtime.consumer(seat.handle, *boxes)
    for hold in seat.holds:
        await runtime.brake(seat.handle, INBOX, Hold(hold))
    for name, spec in boxes.items():
        await runtime.attach(seat.handle, name, spec)

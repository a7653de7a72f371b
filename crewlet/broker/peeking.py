"""Reads the messages that wait behind a delivered one, without handing them out."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Sequence
from typing import Protocol, runtime_checkable

from actors.delivery import Delivery, Mailbox
from crewlet.broker.port import CompanyBroker, Waiting


@runtime_checkable
class PeeksFurther(Protocol):
    """An optional part of `CompanyBroker`."""

    async def peek_after(self, mailbox: Mailbox, position: int, most: int) -> Sequence[Waiting]:
        """Like `peek`, for the messages after a position."""


async def waiting_behind(
    broker: CompanyBroker, delivery: Delivery, most: int
) -> AsyncGenerator[Waiting, None]:
    """Yield the oldest first. A broker without `peek_after` shows only what one `peek` has."""
    position = delivery.position
    if not isinstance(broker, PeeksFurther):
        for one in await broker.peek(delivery.mailbox, most):
            if one.position > position:
                yield one
        return
    count = 0
    # Pages start small, because each message costs a request and most searches end early.
    while page := await broker.peek_after(delivery.mailbox, position, min(count + 1, most - count)):
        for one in page:
            yield one
        count += len(page)
        position = page[-1].position

"""Reads the messages that wait in a mailbox, without handing them out."""

from collections.abc import AsyncGenerator, Sequence
from typing import Protocol, runtime_checkable

from actors.delivery import Delivery, Mailbox
from crewlet.broker.port import CompanyBroker, Waiting


@runtime_checkable
class PeeksFurther(Protocol):
    """An optional part of `CompanyBroker`."""

    async def peek_after(self, mailbox: Mailbox, position: int, most: int) -> Sequence[Waiting]:
        """Like `peek`, for the messages after a position."""


def waiting_behind(broker: CompanyBroker, delivery: Delivery, most: int) -> AsyncGenerator[Waiting]:
    """Yield up to `most` messages that wait after `delivery` in its mailbox."""
    return waiting_in(broker, delivery.mailbox, most, delivery.position)


async def waiting_in(
    broker: CompanyBroker, mailbox: Mailbox, most: int, after: int = 0
) -> AsyncGenerator[Waiting]:
    """Yield up to `most` waiting messages after the position `after`, oldest first.

    A broker without `peek_after` shows only what one `peek` has.
    """
    if not isinstance(broker, PeeksFurther):
        for one in await broker.peek(mailbox, most):
            if one.position > after:
                yield one
        return
    count = 0
    # Pages start small, because each message costs a request and most searches end early.
    while page := await broker.peek_after(mailbox, after, min(count + 1, most - count)):
        for one in page:
            yield one
        count += len(page)
        after = page[-1].position

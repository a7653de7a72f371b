"""Creates mailboxes before anything is published to them."""

import asyncio
from collections.abc import Iterable, Sequence

from actors.delivery import Mailbox
from crewlet import topics
from crewlet.broker.port import CompanyBroker
from crewlet.company import Company

CONCURRENCY = 64
"""How many mailboxes are created at a time (measured: 1.4 to 2 ms each)."""


async def ensure_mailboxes(broker: CompanyBroker, wanted: Sequence[Mailbox]) -> frozenset[Mailbox]:
    """Create the missing mailboxes. Return the existing ones that have messages in flight.

    It lists first, because `ensure` costs one request for each mailbox that exists."""
    seats = [mailbox.topic for mailbox in wanted if topics.handle_of(mailbox.topic)]
    only_inboxes = all(topic.endswith(".inbox") for topic in seats)
    patterns = (topics.INBOXES if only_inboxes else topics.AGENT, topics.NOTIFICATIONS)
    states = [one for part in await asyncio.gather(*map(broker.list, patterns)) for one in part]
    existing = {state.mailbox for state in states}
    await _ensure(broker, [mailbox for mailbox in wanted if mailbox not in existing])
    return frozenset(state.mailbox for state in states if state.in_flight)


def first_mailboxes(company: Company) -> Sequence[Mailbox]:
    """Return the mailboxes that the first deliveries need: the router's and all inboxes.

    The control and reflect mailboxes are created by the first node that acquires the seat. Nothing
    is published to them before that."""
    handles = [seat.handle for seat in company.agents()]
    return [topics.inbound(), *(topics.inbox_of(handle) for handle in handles)]


async def _ensure(broker: CompanyBroker, wanted: Iterable[Mailbox]) -> None:
    limit = asyncio.Semaphore(CONCURRENCY)

    async def one(mailbox: Mailbox) -> None:
        async with limit:
            await broker.ensure(mailbox)

    await asyncio.gather(*(one(mailbox) for mailbox in wanted))

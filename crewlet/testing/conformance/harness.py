"""The harness, the case type and the helpers of the broker suites. Needs no test framework."""

import asyncio
import itertools
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import asynccontextmanager
from typing import Final, Literal, Protocol

from msgspec import Struct

from actors.delivery import Delivery, Done, Mailbox
from actors.ports import Attachment, MailboxState, Receipt
from crewlet import topics
from crewlet.broker.port import CompanyBroker

SOON_S: Final = 10.0
"""Longest wait of a case for something that must happen."""


class Harness(Protocol):
    """The broker under test. The caller of a case stops the clients afterwards."""

    @property
    def quiet_s(self) -> float:
        """How long a case waits before it concludes that nothing arrives."""

    @property
    def slack_s(self) -> float:
        """How late a timer or a reply of this broker may be; 0 in virtual time. A case adds it to
        each time span in which something must happen."""

    def name(self) -> str:
        """A handle that no other case or earlier run has used on this broker."""

    async def client(self, *, started: bool = True) -> CompanyBroker:
        """A new client of the broker, as another node would have."""

    async def restart(self) -> None:
        """Stop the broker and start it on the same storage. Only for `needs="restart"`."""


class LeasedHarness:
    """Wraps a harness so that `seat` attaches under a lease, each time with a higher epoch."""

    def __init__(self, harness: Harness) -> None:
        self.epochs = itertools.count(1)
        self.quiet_s = harness.quiet_s
        self.slack_s = harness.slack_s
        self._harness = harness

    def name(self) -> str:
        return self._harness.name()

    async def client(self, *, started: bool = True) -> CompanyBroker:
        return await self._harness.client(started=started)

    async def restart(self) -> None:
        await self._harness.restart()


def next_epoch(harness: Harness) -> int:
    """The epoch of the next reader: 0 (shared) in `broker_cases`, a new one in `leased_cases`."""
    return next(harness.epochs) if isinstance(harness, LeasedHarness) else 0


class Seat:
    """A mailbox, a client and its attachment."""

    def __init__(self, client: CompanyBroker, mailbox: Mailbox, attachment: Attachment) -> None:
        self.client = client
        self.mailbox = mailbox
        self.attachment = attachment

    async def send(self, *bodies: str) -> list[Receipt]:
        """Publish each body to the mailbox's topic under its own id."""
        return [await send(self.client, self.mailbox.topic, body) for body in bodies]

    async def fetch(self, most: int = 20, wait_s: float = SOON_S) -> Sequence[Delivery]:
        return await self.client.fetch(self.attachment, most, wait_s)

    async def take(self, number: int) -> list[Delivery]:
        """Fetch until exactly `number` deliveries have arrived."""
        taken: list[Delivery] = []
        while len(taken) < number:
            some = await self.fetch(number - len(taken))
            assert some, f"{len(taken)} of {number} messages came, then nothing"
            taken += some
        return taken

    async def begin(self, deliveries: Sequence[Delivery]) -> None:
        """Start a turn. As in the runtime, only the owner of a lease tells the broker."""
        if self.attachment.epoch > 0:
            await self.client.begin(deliveries)

    async def done(self, deliveries: Sequence[Delivery]) -> None:
        await self.client.settle([(delivery, Done()) for delivery in deliveries])


async def seat(
    harness: Harness, *, mailbox: Mailbox | None = None, client: CompanyBroker | None = None
) -> Seat:
    """Attach a client to a mailbox. Both are new unless they are given."""
    client = client or await harness.client()
    box = mailbox or topics.inbox_of(harness.name())
    await client.ensure(box)
    return Seat(client, box, await client.attach(box, epoch=next_epoch(harness)))


async def send(client: CompanyBroker, topic: str, body: str) -> Receipt:
    """Publish under an id that is derived from the topic and the body."""
    return await client.publish(topic, body.encode(), message_id=f"{topic}/{body}")


def bodies(deliveries: Sequence[Delivery]) -> list[str]:
    return [delivery.body.decode() for delivery in deliveries]


def counts(deliveries: Sequence[Delivery]) -> list[int | None]:
    return [delivery.count for delivery in deliveries]


async def state(client: CompanyBroker, mailbox: Mailbox) -> MailboxState | None:
    """The listing of one mailbox, or None."""
    states = await client.list(mailbox.topic)
    return next((state for state in states if state.mailbox == mailbox), None)


async def settled_to(client: CompanyBroker, mailbox: Mailbox, waiting: int, held: int) -> None:
    """Poll until the listing shows these numbers, since acks and retries are not confirmed."""
    wanted = MailboxState(mailbox=mailbox, waiting=waiting, in_flight=held)
    deadline = now() + SOON_S
    while (seen := await state(client, mailbox)) != wanted:
        assert now() < deadline, f"{seen} instead of {wanted}"
        await asyncio.sleep(0.01)


def now() -> float:
    return asyncio.get_running_loop().time()


async def pass_time(seconds: float) -> None:
    """Sleep where time itself is under test, never to wait for an event."""
    await asyncio.sleep(seconds)


type Run = Callable[[Harness], Awaitable[None]]


Need = Literal["restart", "virtual_time"]
"""What a case needs of its harness: a restart that keeps the storage, or virtual time."""


class Case(Struct, frozen=True):
    """A case passes if `run` returns. `lines` are the rules of tests/contract.md to check."""

    name: str
    lines: tuple[int, ...]
    run: Run
    needs: Need | None = None


class Table:
    """The cases of one file, in source order."""

    def __init__(self) -> None:
        self._cases: list[Case] = []

    def __iter__(self) -> Iterator[Case]:
        return iter(self._cases)

    def case(self, *lines: int, needs: Need | None = None) -> Callable[[Run], Run]:
        """Register a coroutine function as a case under its own name."""

        def collect(run: Run) -> Run:
            self._cases.append(Case(run.__name__, lines, run, needs))
            return run

        return collect


@asynccontextmanager
async def raises(*kinds: type[BaseException]) -> AsyncIterator[None]:
    """Fail the case unless the block raises one of these errors."""
    try:
        yield
    except kinds:
        return
    raise AssertionError(f"none of {', '.join(kind.__name__ for kind in kinds)} was raised")

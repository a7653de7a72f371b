"""Builds the spec of a seat when the node acquires it: its consumers and its initial holds.

A seat has a consumer for each of its three mailboxes: `inbox` for work, `control` for the results
of its runs, and `reflect` for finished turns. While it has a hold, the inbox hands out nothing. The
handlers are built earlier, with their company (crewlet.node.seat_handlers).
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from functools import partial
from typing import Final

from msgspec import structs

from actors.consumer.seat import CONTROL, INBOX, REFLECT, SeatSpec
from actors.delivery import (
    BatchOptions,
    Delivery,
    Mailbox,
    Outcome,
    PartialOutcome,
    Partition,
    ReceivedMessage,
)
from actors.ports import ConsumerSpec
from actors.retry import retry_until_answered
from crewlet import topics
from crewlet.broker.port import CompanyBroker
from crewlet.broker.queue.decode import in_background, read, read_alone, read_tasks_apart
from crewlet.errors import NodeRefused, StoreUnavailable
from crewlet.events import Event
from crewlet.framework.feature import Reflector
from crewlet.node.current_company import CurrentCompany
from crewlet.node.seats.pauses import Pauses
from crewlet.node.seats.reflections import Reflections
from crewlet.turns.failed_messages import FailedMessages
from crewlet.turns.pacing.pace import Pace
from crewlet.turns.pending import SeatHandler
from crewlet.turns.pipeline import TurnPipeline
from crewlet.turns.services import Services
from crewlet.turns.stages import NO_HANDLER

STORE_TRIES: Final = 20
STORE_RETRY_S: Final = 0.5
"""Retries of a store read. A seat is not attached while its pause or its runs are unreadable,
because they may hold it."""


Reflect = Callable[[Event], object]
"""The type of a user's `reflect` function, plain or async."""


class SeatFactory:
    """Builds seats of the current company."""

    def __init__(
        self,
        current: CurrentCompany,
        services: Services,
        broker: CompanyBroker,
        pauses: Pauses,
        reflect: Reflect | None,
        reflectors: Sequence[Reflector] = (),
    ) -> None:
        self._current = current
        self._services = services
        self._pipeline = TurnPipeline(services)
        self.pace = Pace(current.get, services.turns, services.clock, broker.store)
        self._broker = broker
        self._pauses = pauses
        self.reflections = Reflections(reflect, reflectors, services.clock, services.erasures)

    async def prepare(self, handle: str) -> SeatSpec:
        """Create the seat's mailboxes and return its spec with the initial holds.

        Raises StoreUnavailable if its pause or its runs cannot be read. An outage from an earlier
        stay on this node is forgotten: the first turn probes the provider."""
        self._services.outages.forget(handle)
        self._handler_of(handle)  # raises for a removed seat, before any mailbox is created
        pause_holds = await self._load_and_ensure(handle)
        await _with_retries(lambda: self.pace.seat_arrived(handle))
        return SeatSpec(
            handle=handle,
            inbox=self.inbox(handle),
            control=self.control(handle),
            reflect=self.reflect(handle),
            holds=tuple(self._holds(handle, pause_holds)),
        )

    async def _load_and_ensure(self, handle: str) -> Sequence[str]:
        """Recover the seat's runs, read its pause and create its mailboxes.

        Return the hold of the pause, or nothing if the seat is not paused. The requests run
        concurrently, because the seat's messages wait for them.
        """
        mailboxes = (topics.inbox_of(handle), topics.control_of(handle), topics.reflect_of(handle))
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(_with_retries(lambda: self._services.runs.recover(handle)))
                pause_holds = group.create_task(
                    _with_retries(lambda: self._pauses.holds_of(handle))
                )
                for mailbox in mailboxes:
                    group.create_task(self._ensure(mailbox))
        except ExceptionGroup as errors:
            raise errors.exceptions[0] from None
        return pause_holds.result()

    async def _ensure(self, mailbox: Mailbox) -> None:
        # A mailbox that this node already knows of needs no request to the broker.
        if not await self._services.queue.is_only_mailbox(mailbox):
            await self._broker.ensure(mailbox)

    async def holds_of(self, handle: str) -> list[str]:
        """Return the holds to set before the seat's inbox is attached. A pause may follow later."""
        return self._holds(handle, await _with_retries(lambda: self._pauses.holds_of(handle)))

    def _holds(self, handle: str, pause_holds: Sequence[str]) -> list[str]:
        """Return the seat's holds: for no handler, an outage, a pause, and its runs."""
        holds = [NO_HANDLER] if self._handler_of(handle).handler is None else []
        if (outage := self._services.outages.holding(handle)) is not None:
            holds.append(outage.hold)
        if not pause_holds:  # the seat may have been resumed while it was on another node
            self._services.turns.allow_seat(handle)
        return [*holds, *pause_holds, *self._services.runs.holds_of(handle)]

    def consumer(self, handle: str, box: str) -> ConsumerSpec:
        """Return the consumer spec of one of a seat's mailboxes."""
        return {INBOX: self.inbox, CONTROL: self.control, REFLECT: self.reflect}[box](handle)

    def inbox(self, handle: str) -> ConsumerSpec:
        """Return the consumer of the seat's inbox, which runs its turns.

        Its functions look up the handler and the settings on each call, so that they follow
        revisions.
        """
        at_acquisition = self._handler_of(handle)
        without_handler = SeatHandler(at_acquisition.seat, None, at_acquisition.timeout_s)

        def run_as_fetched(partition: Partition) -> Awaitable[Outcome | PartialOutcome]:
            return self._pipeline.run(
                self._current.handlers.get(handle) or without_handler, partition
            )

        failed = FailedMessages(self._broker, run_as_fetched)

        def run(partition: Partition) -> Awaitable[Outcome | PartialOutcome]:
            return failed.run(partition) if self.has_model(handle) else run_as_fetched(partition)

        def read_task(delivery: Delivery) -> ReceivedMessage:
            # A model gets a conversation's tasks in one turn. Other handlers get each task alone.
            message = read(delivery) if self.has_model(handle) else read_tasks_apart(delivery)
            seat = self._current.company.seat(handle)
            return in_background(message) if seat and seat.background else message

        return ConsumerSpec(
            topics.inbox_of(handle),
            read_task,
            run,
            lambda: self._batch_options(handle),
            retry=lambda: (self._current.company.seat(handle) or at_acquisition.seat).retry,
            head_starts=partial(self._head_starts, handle),
            admit=partial(self._admit, handle),
        )

    def _admit(self, handle: str, partition: Partition) -> AbstractAsyncContextManager[object]:
        """Wait until the seat's `rate` and `background` settings let the turn start.

        A turn that adopts a program's run passes at once: it starts no work, and the seat's other
        turns wait for it.
        """
        awaited = self._services.runs.programs.triggers(handle)
        if any(message.id in awaited for message in partition.messages):
            return nullcontext()
        return self.pace.admit(handle, partition)

    def has_model(self, handle: str) -> bool:
        """Whether a model or an agent program runs the seat's turns."""
        entry = self._current.handlers.get(handle)
        return entry is not None and (
            entry.runs_model or bool(getattr(entry.handler, "program", ""))
        )

    def _batch_options(self, handle: str) -> BatchOptions:
        company = self._current.company
        if (seat := company.seat(handle)) is None:
            return company.batch_options
        return structs.replace(
            company.batch_options,
            at_once=seat.max_concurrent,
            ranked=self.has_model(handle),
            waits_for_admit=seat.background or seat.rate is not None,
        )

    async def _head_starts(
        self, handle: str, waiting: Sequence[ReceivedMessage]
    ) -> dict[str, float]:
        """Return, by conversation, how far its waiting messages move ahead in the inbox."""
        awaited = self._services.runs.programs.triggers(handle)
        # A program that outlived its turn waits for a new turn to adopt it, and no other turn
        # starts until then. So the messages that start that turn must go first.
        if adoption_first := {one.conversation: math.inf for one in waiting if one.id in awaited}:
            return adoption_first
        seconds_ahead: dict[str, float] = {}
        for head_starts in self._services.hooks.head_starts:
            seconds_ahead.update(await head_starts(waiting))
        return seconds_ahead

    def control(self, handle: str) -> ConsumerSpec:
        return ConsumerSpec(topics.control_of(handle), read_alone, self._services.runs.control)

    def reflect(self, handle: str) -> ConsumerSpec:
        return self.reflections.consumer(handle)

    def _handler_of(self, handle: str) -> SeatHandler:
        handler = self._current.handlers.get(handle)
        if handler is None:
            raise NodeRefused(f"there is no seat {handle!r} any more")
        return handler


async def _with_retries[T](read: Callable[[], Awaitable[T]]) -> T:
    """Call `read` up to STORE_TRIES times while it raises StoreUnavailable."""
    return await retry_until_answered(
        read, StoreUnavailable, tries=STORE_TRIES, pause_s=STORE_RETRY_S
    )

"""`EventQueue`: publish, subscribe, hold, request and reply.

There are three ways to stop consuming: `quiesce` takes no new messages and can be undone, `detach`
ends this client's subscription and keeps the mailbox, and `delete` removes the mailbox. Named holds
work independently of `quiesce`. Local calls also work while the broker is down.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final

import structlog

from actors.delivery import BatchOptions, Mailbox, Outcome, Partition
from actors.machines import signals
from actors.machines.retry_policy import Backoff
from actors.messages import BoxState
from actors.node import NodeSpec
from actors.ports import Clock, ConsumerSpec, MailboxState, NotLive
from actors.runtime import SeatRuntime
from crewlet import topics
from crewlet.broker.port import Answer, CompanyBroker, Subscription
from crewlet.broker.queue.batch import Handle, Key, batch_of, outcome_of, reader
from crewlet.broker.queue.publisher import Listener, Published, Publisher
from crewlet.events import Event

log = structlog.get_logger(__name__)

BOX: Final = "mail"
"""The runtime names a consumer by seat and box. Here each mailbox is a seat with this one box."""
SHARED_EPOCH: Final = 0
"""The epoch of a shared mailbox, which has no owner and whose readers compete."""

ASK_WITHIN_S: Final = 2.0
STOP_WITHIN_S: Final = 5.0


class EventQueue(Publisher):
    """One client of the queue, with its own runtime for its subscriptions.

    Before `start` and after `stop`, every method raises NotLive and changes nothing, except
    `wait_for_handlers` and `in_flight_count`.
    """

    def __init__(
        self,
        broker: CompanyBroker,
        *,
        node_id: str,
        clock: Clock,
        backoff: Backoff = Backoff(),  # noqa: B008 - it is frozen
    ) -> None:
        super().__init__(broker, node_id=node_id, clock=clock)
        self._backoff = backoff
        self._runtime: SeatRuntime | None = None
        self._live = False
        self._paused = False
        self._known: dict[Mailbox, None] = {}  # the mailboxes that have a consumer here
        self._early_holds: dict[Mailbox, dict[str, None]] = {}  # on those that have none yet
        self._attaching = asyncio.Lock()  # orders holds against a mailbox's first attachment
        self._running = 0
        self._no_handlers = asyncio.Event()
        self._no_handlers.set()

    # -- lifecycle --------------------------------------------------------------------

    async def start(self) -> None:
        """Connect. Idempotent. A queue that was stopped starts like a new one."""
        if self._live:
            return
        await self._broker.start()
        self._runtime = SeatRuntime(
            NodeSpec(self._broker, epoch=SHARED_EPOCH),
            clock=self._clock,
            on_failure=self._on_failure,
        )
        await self._runtime.start()
        self._paused = False
        self._live = True

    def _on_failure(self, reason: str) -> None:
        """Mark the queue as stopped, because its runtime has failed."""
        log.critical("queue_failed", reason=reason)
        self._live = False

    async def stop(self) -> None:
        """Detach everything and disconnect. Idempotent. Running handlers are cancelled and their
        messages requeued; call `pause_delivery` and `wait_for_handlers` first to let them end."""
        runtime = self._runtime
        self._runtime = None
        if runtime is None:
            return
        failed = not self._live
        self._live = False
        self._known.clear()
        self._early_holds.clear()
        try:
            if not failed:
                await runtime.drain(0.0)
            await runtime.stop()
        finally:
            await self.flush(STOP_WITHIN_S)
            await self._broker.stop()

    @property
    def backend(self) -> str:
        """The broker's name, for display only."""
        return self._broker.backend

    # -- publishing -------------------------------------------------------------------

    async def publish(
        self,
        topic: str,
        event: Event,
        *,
        message_id: str = "",
        within_s: float = 60.0,
        attached: Mapping[str, object] | None = None,
    ) -> Published:
        self._check_live()
        return await super().publish(
            topic, event, message_id=message_id, within_s=within_s, attached=attached
        )

    async def subscribe_stream(self, pattern: str, handler: Listener) -> Subscription:
        self._check_live()
        return await super().subscribe_stream(pattern, handler)

    async def ask(
        self, question: str, body: bytes, *, wanted: int = 1, within_s: float = ASK_WITHIN_S
    ) -> Sequence[bytes]:
        """Send a request to all that serve `question`, and return up to `wanted` replies in the
        order of arrival. Fewer replies by the deadline are no error. Nothing is stored."""
        self._check_live()
        subject = topics.question(question)
        return await self._broker.ask(subject, body, wanted=wanted, within_s=within_s)

    async def serve(self, question: str, answer: Answer) -> Subscription:
        """Answer requests, several at a time. Closing waits for the replies in progress."""
        self._check_live()
        return await self._broker.serve(topics.question(question), answer)

    # -- mailboxes --------------------------------------------------------------------

    async def ensure(self, topic: str, group: str) -> bool:
        """Create the mailbox if it is missing, without attaching. True if it was created."""
        self._check_live()
        return await self._broker.ensure(Mailbox(topic, group))

    async def list(self, pattern: str) -> Sequence[MailboxState]:
        """Every mailbox whose topic matches, including those of other clients."""
        self._check_live()
        return await self._broker.list(pattern)

    async def delete(self, topic: str, group: str) -> bool:
        """Delete the mailbox and its messages, attached or not. False if it did not exist."""
        self._check_live()
        await self.detach(topic, group)
        return await self._broker.delete(Mailbox(topic, group))

    # -- consuming --------------------------------------------------------------------

    async def subscribe(self, topic: str, group: str, handler: Handle) -> None:
        """Handle messages one at a time. Creates the mailbox if it is missing. Raises ValueError if
        this client is already attached to it."""
        await self._attach(topic, group, handler, None, one_at_a_time)

    async def subscribe_batch(
        self,
        topic: str,
        group: str,
        handler: Handle,
        *,
        key: Key,
        options: Callable[[], BatchOptions] = BatchOptions,
    ) -> None:
        """Handle the messages of one key together. `options` is called for each batch."""
        await self._attach(topic, group, handler, key, options)

    async def _attach(
        self,
        topic: str,
        group: str,
        handler: Handle,
        key: Key | None,
        options: Callable[[], BatchOptions],
    ) -> None:
        runtime = self._check_live()
        mailbox = Mailbox(topic, group)
        await self._broker.ensure(mailbox)
        run = self._count_running_calls(handler)
        consumed = ConsumerSpec(mailbox, reader(key), run, options, self._backoff)
        await self._consumer(mailbox)
        await runtime.attach(str(mailbox), BOX, consumed)

    def _count_running_calls(self, handler: Handle) -> Callable[[Partition], Awaitable[Outcome]]:
        """Wrap a handler for the runtime, and count its running calls for `wait_for_handlers`."""

        async def run(partition: Partition) -> Outcome:
            self._running += 1
            self._no_handlers.clear()
            try:
                return outcome_of(await handler(batch_of(partition)))
            finally:
                self._running -= 1
                if not self._running:
                    self._no_handlers.set()

        return run

    async def detach(self, topic: str, group: str) -> bool:
        """End this client's subscription and holds; the messages stay. False if not attached.

        No handler starts after this returns. A running handler is not waited for, and its outcome
        still applies.
        """
        runtime = self._check_live()
        mailbox = Mailbox(topic, group)
        if mailbox not in self._known:
            self._early_holds.pop(mailbox, None)
            return False
        return await runtime.detach(str(mailbox), BOX)

    async def quiesce(self, topic: str, group: str) -> bool:
        """Take no new messages until `unquiesce`. False if the mailbox is not attached."""
        before = await self._brake(topic, group, signals.Quiesce())
        return before is not None and before.attached

    async def unquiesce(self, topic: str, group: str) -> bool:
        """Undo `quiesce` or the pause after a deferral; False if there was none. Holds stay."""
        before = await self._brake(topic, group, signals.Unquiesce())
        return before is not None and (before.quiesced or before.deferred)

    async def hold(self, topic: str, group: str, reason: str) -> bool:
        """Take no new messages until `reason` is lifted, also after a later attachment. False if it
        was already held."""
        self._check_live()
        mailbox = Mailbox(topic, group)
        async with self._attaching:
            if mailbox not in self._known:
                early = self._early_holds.setdefault(mailbox, {})
                is_new = reason not in early
                early[reason] = None
                return is_new
        before = await self._brake(topic, group, signals.Hold(reason))
        return before is not None and reason not in before.holds

    async def lift(self, topic: str, group: str, reason: str) -> bool:
        """End one hold; delivery resumes after the last. False if it was not held."""
        self._check_live()
        mailbox = Mailbox(topic, group)
        async with self._attaching:
            if mailbox not in self._known:
                early = self._early_holds.get(mailbox, {})
                was_held = reason in early
                early.pop(reason, None)
                return was_held
        before = await self._brake(topic, group, signals.Lift(reason))
        return before is not None and reason in before.holds

    async def _brake(self, topic: str, group: str, signal: signals.Brake) -> BoxState | None:
        """Send a signal that stops or resumes delivery to the mailbox's consumer.

        Return the consumer's state before the signal, or None if this client has no such consumer.
        """
        runtime = self._check_live()
        mailbox = Mailbox(topic, group)
        if mailbox not in self._known:
            return None
        return await runtime.brake(str(mailbox), BOX, signal)

    async def _consumer(self, mailbox: Mailbox) -> None:
        """Create the mailbox's consumer if it is missing, with the holds taken so far."""
        async with self._attaching:
            if mailbox in self._known:
                return
            runtime = self._check_live()
            await runtime.consumer(str(mailbox), BOX)
            for reason in self._early_holds.pop(mailbox, {}):
                await runtime.brake(str(mailbox), BOX, signals.Hold(reason))
            if self._paused:
                await runtime.brake(str(mailbox), BOX, signals.Pause())
            self._known[mailbox] = None

    # -- the drain --------------------------------------------------------------------

    async def pause_delivery(self) -> None:
        """Start no more handlers, on present or later subscriptions. Publishing still works. This
        cannot be undone."""
        runtime = self._check_live()
        self._paused = True
        pauses = (runtime.brake(str(box), BOX, signals.Pause()) for box in self._known)
        await asyncio.gather(*pauses)

    async def wait_for_handlers(self, timeout_s: float) -> int:
        """Wait up to `timeout_s` until no handler runs. Returns how many still run."""
        try:
            async with asyncio.timeout(timeout_s):
                await self._no_handlers.wait()
        except TimeoutError:
            pass
        return self._running

    @property
    def in_flight_count(self) -> int:
        """Number of running handlers."""
        return self._running

    def _check_live(self) -> SeatRuntime:
        if not self._live or self._runtime is None:
            raise NotLive("this queue is not started, or was stopped")
        return self._runtime


def one_at_a_time() -> BatchOptions:
    """The batch options of `subscribe`: fetch a message only when the handler is free."""
    return BatchOptions(max_batch=1)

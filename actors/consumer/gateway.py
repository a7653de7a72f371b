"""The broker gateway: every fetch and settlement of this node goes through it.

It tracks the deliveries in flight, finishes a fetch whose consumer has detached, and retries
settlements until the broker accepts them. When a consumer restarts, the gateway requeues the
previous incarnation's deliveries before the new one attaches.

Each broker call runs as an effect, and its result goes to the `_on_...` method that
`_result_handlers` has for its kind.
"""

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from typing import Any, Final, Literal

import structlog
from msgspec import Struct, field, structs

from actors.consumer.leased_mailbox import LeasedAttachment
from actors.consumer.reclaimer import Reclaimer
from actors.delivery import Dead, Delivery, Done, Mailbox, Retry
from actors.failpoints import reached
from actors.fleet.lease import SeatLease
from actors.machines.retry_policy import PROCESS_DIED, requeue_or_dead_letter
from actors.messages import (
    AttachBox,
    BoxAttached,
    BoxRefused,
    BoxReleased,
    BoxSettled,
    ClearIncarnation,
    DropOwner,
    FetchBox,
    Fetched,
    FetchFailed,
    Flush,
    Flushed,
    IncarnationCleared,
    InFlight,
    ListInFlight,
    OwnerDropped,
    RecallBox,
    ReleaseBox,
    SettleBox,
)
from actors.ports import Attachment, BrokerError, LeasingBroker
from actors.retry import is_brief, retry_until_accepted
from actors.system import Actor, Address, EffectEnded, handles

SWEEP_S: Final = 5.0
SWEEP_SPREAD: Final = 25
"""A sweep looks for messages that the broker has given up on, and makes them dead letters.

A mailbox with a broker-side consumer is swept once, SWEEP_S plus up to SWEEP_SPREAD seconds after
it was attached. The spread keeps a thousand sweeps out of the same second.
"""

SWEEP_AGAIN_S: Final = 30.0
"""Pause before a sweep that failed, or found messages in flight, is tried again."""

RECALL_AGAIN_S: Final = 0.5
"""A recall that overtakes its fetch has no effect, so it is repeated until the fetch ends."""

STARTED_AGAIN: Final = "the consumer began again before this was settled"

_UNCONFIRMED_VERDICTS: Final = (Done, Retry)

_EXPECTED_ERRORS: Final = (BrokerError, asyncio.CancelledError)
"""What a broker call may raise: the port's errors, and the cancellation by `DropOwner`."""

log = structlog.get_logger(__name__)


class AttachmentEntry(Struct):
    """One attachment, from the request to the release.

    - `owner_gone`: its consumer has restarted or was dropped.
    - `lease_lost`: the attachment is abandoned without any further write.
    - `answered`: set when the attach call has ended.
    - `idle`: set while no fetch is outstanding.
    """

    attachment_id: int
    owner: Address
    request: AttachBox
    attachment: Attachment | None = None
    fetching: bool = False
    releasing: bool = False
    owner_gone: bool = False
    lease_lost: bool = False
    answered: asyncio.Event = field(default_factory=asyncio.Event)
    idle: asyncio.Event = field(default_factory=asyncio.Event)


class Attachments:
    """The attachments by id and by owner. A node has thousands, an owner only a few."""

    def __init__(self) -> None:
        self._entries: dict[int, AttachmentEntry] = {}
        self._ids: dict[Address, dict[int, None]] = {}

    def add(self, entry: AttachmentEntry) -> None:
        self._entries[entry.attachment_id] = entry
        self._ids.setdefault(entry.owner, {})[entry.attachment_id] = None

    def get(self, attachment_id: int) -> AttachmentEntry | None:
        return self._entries.get(attachment_id)

    def all(self) -> list[AttachmentEntry]:
        return list(self._entries.values())

    def drop(self, attachment_id: int) -> None:
        """Remove the attachment if it exists."""
        entry = self._entries.pop(attachment_id, None)
        if entry is not None:
            ids = self._ids[entry.owner]
            del ids[attachment_id]
            if not ids:
                del self._ids[entry.owner]

    def of(self, owner: Address) -> list[AttachmentEntry]:
        """Return the owner's attachments in the order of their ids."""
        return [self._entries[attachment_id] for attachment_id in self._ids.get(owner, ())]


class InFlightDelivery(Struct, frozen=True):
    """An unsettled delivery, with the consumer that has fetched it."""

    owner: Address
    incarnation: int
    delivery: Delivery
    since: float


class PendingSettlement(Struct, frozen=True):
    """A settlement that the broker has not accepted yet. `finished` is set when its call ends."""

    owner: Address
    request: SettleBox
    finished: asyncio.Event = field(default_factory=asyncio.Event)


class PendingCleanup(Struct, frozen=True):
    """The cleanup after a consumer's restart: wait for its broker calls, then requeue its messages.

    - `owner` is the consumer, and `incarnation` is the number of its new incarnation.
    - `stale` are the attachments of its earlier incarnations.
    - `settling` are their unfinished settlements, such as acks.
    - `earlier` is an unfinished cleanup for the same consumer, which must end first.
    - `held` are the deliveries to requeue.
    """

    asker: Address
    owner: Address
    incarnation: int
    stale: tuple[AttachmentEntry, ...]
    settling: tuple[PendingSettlement, ...]
    earlier: PendingCleanup | None
    held: list[InFlightDelivery] = field(default_factory=list)
    done: asyncio.Event = field(default_factory=asyncio.Event)


def key_of(delivery: Delivery) -> tuple[Mailbox, str]:
    """Identify a delivery. Its receipt differs from that of a later delivery of the message."""
    return delivery.mailbox, delivery.receipt


def settle_guard(lease: SeatLease | None, now: Callable[[], float]) -> Callable[[], bool]:
    """Return a check of whether the seat lease still allows calls to the broker."""
    return lambda: lease is None or lease.may_settle(now())


def is_stale(entry: AttachmentEntry, incarnation: int) -> bool:
    """Whether an earlier incarnation made the attachment, and no cleanup has it yet."""
    return entry.request.incarnation < incarnation and not entry.owner_gone


type Kind = Literal[
    "attach", "fetch", "recall", "settle", "release", "end", "clear", "sweep", "abandon"
]


class EffectTag(Struct, frozen=True):
    """Names the broker call that an effect runs, and its subject."""

    kind: Kind
    about: AttachmentEntry | PendingSettlement | PendingCleanup


class _Sweep(Struct, frozen=True):
    attachment_id: int


type ResultHandler = Callable[[Any, EffectEnded], None]


class _RecallAgain(Struct, frozen=True):
    attachment_id: int


class Gateway(Actor):
    """The node's only gateway. Each attachment gets an id that is never used again."""

    def __init__(self, broker: LeasingBroker) -> None:
        super().__init__()
        self._broker = broker
        self._reclaimer = Reclaimer(broker)
        self._attached = Attachments()
        self._in_flight: dict[tuple[Mailbox, str], InFlightDelivery] = {}
        self._settlements: dict[int, PendingSettlement] = {}
        self._cleanups: dict[Address, PendingCleanup] = {}
        self._flushers: list[Address] = []
        self._last_id = 0
        self._result_handlers: dict[Kind, ResultHandler] = {
            "attach": self._on_attached,
            "fetch": self._on_fetched,
            "recall": self._on_recalled,
            "settle": self._on_settled,
            "release": self._on_released,
            "abandon": self._on_abandoned,
            "end": self._on_calls_ended,
            "clear": self._on_cleared,
            "sweep": self._on_swept,
        }

    def _live(self, attachment_id: int) -> AttachmentEntry | None:
        """Return the attachment, unless it is still attaching or being released."""
        entry = self._attached.get(attachment_id)
        live = entry is not None and entry.attachment is not None and not entry.releasing
        return entry if live else None

    def _drop(self, entry: AttachmentEntry) -> None:
        """Forget the attachment and cancel its sweep."""
        self._attached.drop(entry.attachment_id)
        self.cancel_timer(f"sweep {entry.attachment_id}")

    # -- attach -----------------------------------------------------------------------

    @handles(AttachBox)
    def on_attach(self, request: AttachBox, sender: Address) -> None:
        self._last_id += 1
        entry = AttachmentEntry(self._last_id, sender, request)
        entry.idle.set()
        self._attached.add(entry)
        attach: Callable[[], Coroutine[Any, Any, Attachment]] = partial(self._attach, request)
        lease_valid = settle_guard(request.lease, self.clock.monotonic)
        call = retry_until_accepted(attach, "attach", lease_valid) if request.patient else attach()
        self._start_effect("attach", entry, call)

    async def _attach(self, request: AttachBox) -> Attachment:
        lease_valid = settle_guard(request.lease, self.clock.monotonic)
        if (
            request.reclaim
            and lease_valid()
            and (count := await self._broker.reclaim(request.mailbox))
        ):
            log.info("messages_reclaimed", mailbox=str(request.mailbox), messages=count)
        reached("before_attach")
        attachment = await self._broker.attach(request.mailbox, request.epoch)
        unleased = not isinstance(attachment, LeasedAttachment)
        if unleased and request.lease is not None and lease_valid():
            try:  # this seat's mailbox has a broker-side consumer, which may hold deliveries
                await self._reclaimer.reclaim(request.mailbox, request.epoch)
            except BrokerError:
                await self._broker.release(attachment)
                raise
        return attachment

    def _on_attached(self, entry: AttachmentEntry, ended: EffectEnded) -> None:
        entry.attachment = ended.value  # type: ignore[assignment]
        entry.answered.set()
        if entry.lease_lost:
            self._abandon(entry)
        if entry.owner_gone:
            return  # the cleanup of that incarnation waits for `answered`
        if entry.attachment is not None:
            request = entry.request
            begin = self._broker.begin if request.epoch > 0 else None
            is_leased = isinstance(entry.attachment, LeasedAttachment)
            attached = BoxAttached(
                request.box, request.incarnation, entry.attachment_id, begin, is_leased
            )
            self.tell(entry.owner, attached)
            if not is_leased:  # a leased mailbox needs no sweep
                self._sweep_in(entry.attachment_id, SWEEP_S + entry.attachment_id % SWEEP_SPREAD)
        else:
            self._drop(entry)
            error = ended.error or BrokerError("the broker will not attach this mailbox")
            request = entry.request
            self.tell(entry.owner, BoxRefused(request.box, request.incarnation, error))

    # -- release ----------------------------------------------------------------------

    @handles(ReleaseBox)
    def on_release(self, request: ReleaseBox, sender: Address) -> None:
        if entry := self._live(request.attachment_id):
            self._release(entry)

    def _release(self, entry: AttachmentEntry) -> None:
        entry.releasing = True
        assert entry.attachment is not None
        release = partial(self._broker.release, entry.attachment)
        self._start_effect("release", entry, retry_until_accepted(release, "release"))

    def _on_released(self, entry: AttachmentEntry, ended: EffectEnded) -> None:
        self._drop(entry)
        if not entry.owner_gone:
            self.tell(entry.owner, BoxReleased(entry.request.box, entry.attachment_id))

    # -- fenced -----------------------------------------------------------------------

    @handles(DropOwner, urgent=True)
    def on_drop_owner(self, request: DropOwner, sender: Address) -> None:
        """Stop all broker calls for a fenced owner. The next owner gets its messages."""
        owner = request.owner
        for entry in self._attached.of(owner):
            entry.owner_gone = entry.lease_lost = True
            self._drop(entry)
            if entry.answered.is_set():
                self._abandon(entry)
        for settling in [s for s in self._settlements.values() if s.owner == owner]:
            self.cancel(EffectTag("settle", settling))
        for held in [h for h in self._in_flight.values() if h.owner == owner]:
            del self._in_flight[key_of(held.delivery)]
        self.tell(sender, OwnerDropped(owner))

    def _abandon(self, entry: AttachmentEntry) -> None:
        if entry.attachment is not None and not entry.releasing:
            entry.releasing = True
            abandon = partial(self._broker.abandon, entry.attachment)
            self._start_effect("abandon", entry, retry_until_accepted(abandon, "abandon"))

    def _on_abandoned(self, entry: AttachmentEntry, ended: EffectEnded) -> None:
        """No reply is needed: the consumer was already stopped."""

    # -- restarts ---------------------------------------------------------------------

    @handles(ClearIncarnation)
    def on_clear(self, request: ClearIncarnation, sender: Address) -> None:
        """Begin the cleanup of all that the owner's earlier incarnations have left behind."""
        owner = request.owner or sender
        stale = [a for a in self._attached.of(owner) if is_stale(a, request.incarnation)]
        for entry in stale:
            entry.owner_gone = True
        settlements = tuple(s for s in self._settlements.values() if s.owner == owner)
        cleanup = PendingCleanup(
            asker=sender,
            owner=owner,
            incarnation=request.incarnation,
            stale=tuple(stale),
            settling=settlements,
            earlier=self._cleanups.get(owner),
        )
        self._cleanups[owner] = cleanup
        self._start_effect("end", cleanup, self._await_stale_calls(cleanup))

    async def _await_stale_calls(self, cleanup: PendingCleanup) -> None:
        """Wait for the pending calls of earlier incarnations, so that none of them reaches the
        broker after the new incarnation has started."""
        if cleanup.earlier is not None:
            await cleanup.earlier.done.wait()
        for entry in cleanup.stale:
            await entry.answered.wait()
            if entry.attachment is not None and not entry.releasing:
                entry.releasing = True
                await retry_until_accepted(
                    partial(self._broker.release, entry.attachment), "release"
                )
            await entry.idle.wait()
        for settling in cleanup.settling:
            await settling.finished.wait()

    def _on_calls_ended(self, cleanup: PendingCleanup, ended: EffectEnded) -> None:
        """Requeue the deliveries that have no verdict, in the order of their arrival."""
        for entry in cleanup.stale:
            self._drop(entry)
        owner = cleanup.owner
        incarnation = cleanup.incarnation
        unsettled = (
            h for h in self._in_flight.values() if h.owner == owner and h.incarnation < incarnation
        )
        cleanup.held.extend(unsettled)
        verdicts = [
            (h.delivery, requeue_or_dead_letter(h.delivery, STARTED_AGAIN)) for h in cleanup.held
        ]
        settle = retry_until_accepted(partial(self._broker.settle, verdicts), "settle")
        self._start_effect("clear", cleanup, settle)

    def _on_cleared(self, cleanup: PendingCleanup, ended: EffectEnded) -> None:
        for held in cleanup.held:
            self._in_flight.pop(key_of(held.delivery), None)
        if self._cleanups.get(cleanup.owner) is cleanup:
            del self._cleanups[cleanup.owner]
        cleanup.done.set()
        self.tell(cleanup.asker, IncarnationCleared(cleanup.incarnation, cleanup.owner))

    # -- fetch ------------------------------------------------------------------------

    @handles(FetchBox)
    def on_fetch(self, request: FetchBox, sender: Address) -> None:
        if entry := self._live(request.attachment_id):
            assert entry.attachment is not None
            entry.fetching = True
            entry.idle.clear()
            if request.read is not None and isinstance(entry.attachment, LeasedAttachment):
                entry.attachment.box.skip(request.skipped, request.read)
            fetch = self._broker.fetch(entry.attachment, request.most, request.wait_s)
            self._start_effect("fetch", entry, fetch)

    def _on_fetched(self, entry: AttachmentEntry, ended: EffectEnded) -> None:
        entry.fetching = False
        entry.idle.set()
        self.cancel_timer(f"recall {entry.attachment_id}")
        if entry.lease_lost:
            return
        request = entry.request
        if ended.error is not None:
            failed = FetchFailed(
                request.box, entry.attachment_id, str(ended.error), is_brief(ended.error)
            )
            self.tell(entry.owner, failed)
            return
        deliveries: Sequence[Delivery] = ended.value  # type: ignore[assignment]
        if deliveries:
            reached("after_fetch")
            if (policy := request.retry()) is not None:
                deliveries = [structs.replace(one, limit=policy.attempts) for one in deliveries]
        since = self.clock.monotonic()
        for delivery in deliveries:
            held = InFlightDelivery(entry.owner, request.incarnation, delivery, since)
            self._in_flight[key_of(delivery)] = held
        self.tell(entry.owner, Fetched(request.box, entry.attachment_id, deliveries))

    @handles(RecallBox)
    def on_recall(self, request: RecallBox, sender: Address) -> None:
        self._recall(request.attachment_id)

    @handles(_RecallAgain)
    def on_recall_again(self, again: _RecallAgain, sender: Address) -> None:
        self._recall(again.attachment_id)

    def _recall(self, attachment_id: int) -> None:
        entry = self._live(attachment_id)
        if entry is not None and entry.attachment is not None and entry.fetching:
            self._start_effect("recall", entry, self._broker.recall(entry.attachment))
            self.timer(f"recall {attachment_id}", RECALL_AGAIN_S, _RecallAgain(attachment_id))

    def _on_recalled(self, entry: AttachmentEntry, ended: EffectEnded) -> None:
        """No reply is needed: the recalled fetch returns by itself."""

    # -- settle -----------------------------------------------------------------------

    @handles(SettleBox)
    def on_settle(self, request: SettleBox, sender: Address) -> None:
        self._settle(sender, request)

    def _settle(self, owner: Address, request: SettleBox) -> None:
        if not request.confirm and self._send_unconfirmed(request):
            return
        settlement = PendingSettlement(owner, request)
        self._settlements[id(settlement)] = settlement
        lease_valid = settle_guard(request.lease, self.clock.monotonic)
        settle = retry_until_accepted(
            partial(self._broker.settle, request.verdicts), "settle", lease_valid
        )
        self._start_effect("settle", settlement, settle)

    def _send_unconfirmed(self, request: SettleBox) -> bool:
        """Try the fast path for verdicts that need no confirmation: no task and no wait."""
        lease = request.lease
        if lease is not None and not lease.may_settle(self.clock.monotonic()):
            return False
        for _delivery, verdict in request.verdicts:
            if not isinstance(verdict, _UNCONFIRMED_VERDICTS):
                return False
        try:
            self._broker.say(request.verdicts)
        except BrokerError:
            return False
        except Exception as error:  # as in `settle`, a broker's bug must not stop the node
            log.error("broker_call_raised", call="say", error=type(error).__name__)
            return False
        self._forget_in_flight(request)
        return True

    def _forget_in_flight(self, request: SettleBox) -> None:
        for delivery, _verdict in request.verdicts:
            self._in_flight.pop(key_of(delivery), None)

    def _on_settled(self, settlement: PendingSettlement, ended: EffectEnded) -> None:
        request = settlement.request
        del self._settlements[id(settlement)]
        settlement.finished.set()
        self._forget_in_flight(request)
        self._tell_flushers()
        if request.confirm:
            self.tell(settlement.owner, BoxSettled(request.box, request.incarnation))

    @handles(Flush)
    def on_flush(self, _: Flush, sender: Address) -> None:
        """Answer with `Flushed` as soon as no settlement is pending."""
        self._flushers.append(sender)
        self._tell_flushers()

    def _tell_flushers(self) -> None:
        if not self._settlements:
            for asker in self._flushers:
                self.tell(asker, Flushed())
            self._flushers.clear()

    # -- sweeps -----------------------------------------------------------------------

    def _sweep_in(self, attachment_id: int, after_s: float) -> None:
        self.timer(f"sweep {attachment_id}", after_s, _Sweep(attachment_id))

    @handles(_Sweep)
    def on_sweep(self, sweep: _Sweep, sender: Address) -> None:
        """Look for messages that the broker has given up on.

        That can be told only while none of the mailbox's messages is in flight. Otherwise the sweep
        is postponed.
        """
        entry = self._live(sweep.attachment_id)
        if entry is None:
            return
        if any(mailbox == entry.request.mailbox for mailbox, _ in self._in_flight):
            self._sweep_in(sweep.attachment_id, SWEEP_AGAIN_S)
        else:
            self._start_effect("sweep", entry, self._broker.sweep(entry.request.mailbox))

    def _on_swept(self, entry: AttachmentEntry, ended: EffectEnded) -> None:
        if ended.error is not None:
            self._sweep_in(entry.attachment_id, SWEEP_AGAIN_S)
            return
        orphans: Sequence[Delivery] = ended.value  # type: ignore[assignment]
        if orphans:
            log.warning(
                "orphaned_deliveries_found", mailbox=str(entry.request.mailbox), of=len(orphans)
            )
            dead = [(delivery, Dead(reason=PROCESS_DIED)) for delivery in orphans]
            self._settle(entry.owner, SettleBox(entry.request.box, 0, dead, confirm=False))

    # -- effects ----------------------------------------------------------------------

    def _start_effect(
        self,
        kind: Kind,
        about: AttachmentEntry | PendingSettlement | PendingCleanup,
        call: Coroutine[Any, Any, object],
    ) -> None:
        self.effect(call, tag=EffectTag(kind, about))

    @handles(EffectEnded)
    def on_ended(self, ended: EffectEnded, sender: Address) -> None:
        effect_tag: EffectTag = ended.tag  # type: ignore[assignment]
        if ended.error is not None and not isinstance(ended.error, _EXPECTED_ERRORS):
            log.error("broker_call_raised", call=effect_tag.kind, error=repr(ended.error)[:200])
        self._result_handlers[effect_tag.kind](effect_tag.about, ended)

    @handles(ListInFlight, urgent=True)
    def on_list(self, _: ListInFlight, sender: Address) -> None:
        now = self.clock.monotonic()
        lines = [
            InFlight(h.delivery.mailbox, h.delivery.position, h.delivery.count, now - h.since)
            for h in self._in_flight.values()
        ]
        self.tell(sender, tuple(lines))

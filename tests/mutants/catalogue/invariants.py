"""Faults for invariants that no other fault breaks first: S9, S11, S18, S19, L1, L2, L7 and L8.

Simulation seeds catch them.
"""

from collections.abc import Sequence
from typing import Any

from actors.delivery import BatchOptions, ReceivedMessage
from actors.machines import consumer
from actors.machines.batching import BatchCollector
from actors.machines.consumer import Consumer
from actors.machines.lease_cache import LeaseCache
from actors.machines.mailbox_order import MailboxOrder
from actors.machines.signals import Attached, Hold, Lift, StartTimer, Unquiesce
from actors.machines.timing import Timing
from crewlet.broker.coordination.store import LEASES, lease_key
from crewlet.broker.memory.store import MemoryStore
from tests.mutants.catalogue.cases import seeds
from tests.mutants.mutant import Patches, Tier

TIER = Tier("invariants")


def _input(patch: Patches, kind: type, name: str, method: Any) -> None:
    """Replace the consumer's method for an input that is valid in every state."""
    patch.set(Consumer, name, method)
    patch.item(consumer._ALWAYS, kind, method)


@TIER.fault(seeds("S9", "swarm", 7), lines=(86,))
def a_completion_is_written_over(patch: Patches) -> None:
    """The server checks only the fence and overwrites existing ledger rows, so two turns of one
    owner both complete.
    """

    recorded = MemoryStore.record

    async def record(store: MemoryStore, bucket: Any, rows: Any, fence: Any) -> None:
        shelf = await store._reach_bucket(bucket)
        lease = store._buckets.of(LEASES).live(lease_key(fence.resource))
        if lease is not None and lease.revision == fence.revision:
            for key in rows:
                if shelf.live(key) is not None:
                    shelf.remove(key)
        await recorded(store, bucket, rows, fence)

    patch.set(MemoryStore, "record", record)


@TIER.fault(seeds("S11", "busy", 2), lines=(40,))
def a_requeue_lowers_the_count(patch: Patches) -> None:
    """A requeue takes one delivery off the count, so the message is retried forever."""
    requeue = MailboxOrder.requeue

    def uncounted(order: MailboxOrder, position: int) -> None:
        requeue(order, position)
        order._open[position].deliveries -= 1

    patch.set(MailboxOrder, "requeue", uncounted)


@TIER.fault(seeds("S18", "stops", 2), lines=(76,))
def a_batch_exceeds_its_cap(patch: Patches) -> None:
    """A batch takes five messages more than its cap."""
    add = BatchCollector.add

    def more(
        drain: BatchCollector,
        messages: Sequence[ReceivedMessage],
        now: float,
        options: BatchOptions,
    ) -> None:
        add(drain, messages, now, options)
        drain._cap = options.cap + 5

    patch.set(BatchCollector, "add", more)


@TIER.fault(seeds("S19", "braked", 2), lines=(35,))
def a_hold_leaves_its_fetch_at_the_broker(patch: Patches) -> None:
    """A held seat does not recall its fetch, so the next message is delivered and requeued."""

    def on_hold(machine: Consumer, given: Hold) -> None:
        machine.holds[given.name] = None

    _input(patch, Hold, "_on_hold", on_hold)


@TIER.fault(seeds("L1", "stops", 2), lines=(272,))
def a_dead_session_is_ended_late(patch: Patches) -> None:
    """A session that is not renewed is ended 4 s after its TTL."""
    silent = LeaseCache._is_overdue

    def later(view: LeaseCache, node: str, now: float) -> bool:
        return silent(view, node, now - 4.0)

    patch.set(LeaseCache, "_is_overdue", later)


@TIER.fault(seeds("L2", "busy", 2), lines=(272,))
def a_new_owner_fetches_late(patch: Patches) -> None:
    """A newly attached seat fetches nothing for 2 s."""

    def on_attached(machine: Consumer, given: Attached) -> None:
        machine.attached, machine._bound = True, True
        machine.quiesced = machine.deferred = False
        machine._batch.begin(given.options)
        machine._failures = consumer.FailureCounts(given.backoff)
        if machine.state is consumer.State.DETACHED:
            machine._do(StartTimer(consumer.RETRY_PULL, 2.0))
            machine.state = consumer.State.BACKING_OFF

    _input(patch, Attached, "_on_attached", on_attached)


@TIER.fault(seeds("L7", "swarm", 6), lines=(272,))
def a_short_outage_ends_the_session(patch: Patches) -> None:
    """A renewal is valid for only 10 s, so losing the leader for 8 s moves the node's seats."""
    patch.set(Timing, "valid_s", property(lambda timing: timing.ttl_s - 9.9))


@TIER.fault(seeds("L8", "busy", 2), lines=(138,))
def a_lift_applies_late(patch: Patches) -> None:
    """A seat resumes 3 s after its hold is lifted."""

    def on_lift(machine: Consumer, given: Lift) -> None:
        if given.name in machine.holds:
            del machine.holds[given.name]
            machine._end_deferral()
            machine.deferred = True
            machine._do(StartTimer(consumer.RESUME, 3.0))

    _input(patch, Lift, "_on_lift", on_lift)


@TIER.fault(seeds("L8", "busy", 3), lines=(35,))
def an_unquiesce_applies_late(patch: Patches) -> None:
    """A seat resumes 3 s after it is unquiesced."""

    def on_unquiesce(machine: Consumer, _: Unquiesce) -> None:
        if machine.quiesced:
            machine.quiesced, machine.deferred = False, True
            machine._do(StartTimer(consumer.RESUME, 3.0))

    _input(patch, Unquiesce, "_on_unquiesce", on_unquiesce)

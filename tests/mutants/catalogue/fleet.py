"""M1 to M9: faults in seat ownership and in what an owner may do. Simulation seeds catch them."""

from typing import Any

from msgspec.structs import replace

from actors.consumer import turn
from actors.delivery import Ack, Fence
from actors.fleet import seat_supervisor as handoffs
from actors.fleet.lease import Fenced, Lease, SeatLease
from actors.fleet.seat_supervisor import SeatSupervisor
from actors.machines import lease_cache as fleet_view
from actors.machines import lease_renewal as lease
from actors.machines.lease_renewal import SessionMachine
from crewlet.broker.coordination.store import LEASES, lease_key
from crewlet.broker.memory.store import MemoryStore
from crewlet.turns.ledger.store import Ledger
from tests.mutants.catalogue.cases import seeds
from tests.mutants.mutant import Patches, Tier

TIER = Tier("simulation")


@TIER.fault(seeds("S4", "swarm", 2), lines=(272, 280))
def m1_completion_without_fence(patch: Patches) -> None:
    """The client writes the ledger rows of a finished turn without the fence."""
    record = Ledger.record

    async def unfenced(
        ledger: Ledger,
        seat: str,
        event_ids: Any,
        *,
        turn_id: str,
        node: str,
        at: Any,
        fence: Fence | None = None,
        result: Any = None,
        instead: Any = None,
        root: Any = None,
    ) -> None:
        results = {"result": result, "instead": instead, "root": root}
        await record(ledger, seat, event_ids, turn_id=turn_id, node=node, at=at, **results)

    patch.set(Ledger, "record", unfenced)


@TIER.fault(seeds("S4", "zombies", 24), lines=(272, 280))
def m1_fence_is_not_checked(patch: Patches) -> None:
    """The server ignores the fence and writes the ledger rows of a former owner."""

    record = MemoryStore.record

    async def unchecked(store: MemoryStore, bucket: Any, rows: Any, fence: Fence) -> None:
        row = store._buckets.of(LEASES).live(lease_key(fence.resource))
        now = fence if row is None else replace(fence, revision=row.revision)
        await record(store, bucket, rows, now)

    patch.set(MemoryStore, "record", unchecked)


@TIER.fault(seeds("S2", "lease", 2), lines=(272,))
def m3_take_over_before_ttl(patch: Patches) -> None:
    """Peers end a session after half of its TTL."""
    patch.set(fleet_view, "patience_s", lambda about, own_ttl_s: own_ttl_s / 2)


@TIER.fault(seeds("S1", "lease", 2), lines=(271, 272))
def m4_put_instead_of_cas(patch: Patches) -> None:
    """A lease is written without compare-and-set, so the last writer owns the seat."""
    create, update = MemoryStore.create, MemoryStore.update

    async def made(store: MemoryStore, bucket: Any, key: str, value: bytes) -> int:
        if bucket is not LEASES:
            return await create(store, bucket, key, value)
        return (await store._reach_bucket(bucket, key)).write(key, value)

    async def put(store: MemoryStore, bucket: Any, key: str, value: bytes, revision: int) -> int:
        if bucket is not LEASES:
            return await update(store, bucket, key, value, revision)
        return (await store._reach_bucket(bucket, key)).write(key, value)

    patch.set(MemoryStore, "create", made)
    patch.set(MemoryStore, "update", put)


@TIER.fault(seeds("S1", "lease", 2), lines=(272,))
def m5_epoch_of_a_seat_stays(patch: Patches) -> None:
    """A seat keeps its epoch when its owner changes, so two owners have the same epoch."""
    claim = handoffs.acquired_lease

    def stays(handle: str, row: Lease | None, *, owner: str, node: str, session: int) -> Lease:
        made = claim(handle, row, owner=owner, node=node, session=session)
        return made if row is None else replace(made, epoch=row.epoch)

    patch.set(handoffs, "acquired_lease", stays)


@TIER.fault(seeds("S1", "lease", 2), lines=(272,))
def m5_epoch_of_a_session_stays(patch: Patches) -> None:
    """A node's new session has the same epoch as its previous one."""
    take = SessionMachine._take

    def stays(machine: SessionMachine, row: Lease | None) -> None:
        take(machine, row if row is None else replace(row, epoch=row.epoch - 1))

    patch.set(SessionMachine, "_take", stays)


def acks_what_was_refused(patch: Patches) -> None:
    outcome_of = turn.outcome_of

    def done(ended: Any) -> Any:
        return Ack() if isinstance(ended.error, Fenced) else outcome_of(ended)

    patch.set(turn, "outcome_of", done)


@TIER.fault(seeds("S7", "zombies", 3), lines=(280,))
def m6_zombie_acks_and_nothing_stops_it(patch: Patches) -> None:
    """A turn is acked although its completion was rejected.

    The other two defences are also off: the lease check at each settlement, and the supervisor that
    stops a seat when its session ends.
    """
    acks_what_was_refused(patch)
    patch.set(SeatLease, "may_settle", lambda lease, now: not lease.ended)
    patch.handler(SeatSupervisor, "on_session_ended", lambda actor, ended, sender: None)


@TIER.fault(seeds("S3", "reborn", 16), lines=(272,))
def m7_reply_age_ignored(patch: Patches) -> None:
    """A session's validity counts from the arrival of the reply, however late that was."""
    taken = SessionMachine._on_taken

    def fresh(machine: SessionMachine, row: Lease, sent: float, now: float) -> None:
        taken(machine, row, now, now)

    patch.set(SessionMachine, "_on_taken", fresh)


@TIER.fault(seeds("S3", "unheard", 3), lines=(271, 272))
def m8_read_extends_the_lease(patch: Patches) -> None:
    """A node treats reading its own session row as a renewal."""
    compare = SessionMachine._compare

    def renewed(machine: SessionMachine, row: Lease | None, now: float) -> None:
        compare(machine, row, now)
        if row is not None and machine.state is lease.State.HELD:
            machine._on_written(row, now, now)

    patch.set(SessionMachine, "_compare", renewed)


def starts_under_any_session(patch: Patches) -> None:
    patch.set(SeatLease, "may_start", lambda lease, now: lease.may_settle(now))


@TIER.fault(seeds("S3", "severed", 2), lines=(272,))
def m9_no_turn_gate(patch: Patches) -> None:
    """The seat does not check its session before a turn, and its supervisor does not hold it."""
    starts_under_any_session(patch)

    def confident(supervisor: SeatSupervisor, *, on: bool) -> None:
        supervisor._unconfirmed = False

    patch.set(SeatSupervisor, "_set_unconfirmed", confident)

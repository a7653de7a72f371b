"""Faults of the state logs. The simulation catches each by the invariant that its target names."""

import asyncio
import contextlib

import apsw
import msgspec
from msgspec.structs import replace

from crewlet.broker.logs import LogError
from crewlet.storage.statelog import schema, verdicts
from crewlet.storage.statelog.copy.appender import Appender
from crewlet.storage.statelog.copy.applier import Applier
from crewlet.storage.statelog.copy.reader import Reader
from crewlet.storage.statelog.copy.replica import Replica
from crewlet.storage.statelog.copy.transaction import BatchApplier
from crewlet.storage.statelog.holders import wire as holder_wire
from crewlet.storage.statelog.holders.client import Holders
from crewlet.storage.statelog.operation_id import lowest_since
from crewlet.storage.statelog.reads import Refuse
from crewlet.storage.statelog.retention.rows import now_us
from crewlet.storage.statelog.retention.trimmer import Trimmer
from tests.mutants.mutant import Patches, Plant, Tier

TIER = Tier("statelog")


def fault(*lines: int):
    def add(plant: Plant) -> Plant:
        name = plant.__name__.replace("_", "-")
        case = f"tests/storage/statelog/test_simulation.py::test_a_targeted_invariant_holds[{name}]"
        return TIER.fault(case, lines=lines)(plant)

    return add


@fault(223, 224)
def a_reader_joins_a_flying_barrier(patch: Patches) -> None:
    """A reader shares a barrier that was sent before it arrived, and misses a later write."""
    barrier = Appender.barrier

    async def join(self):
        if not self._in_flight:
            return await barrier(self)
        self._in_flight.append(reader := asyncio.get_running_loop().create_future())
        return await reader

    patch.set(Appender, "barrier", join)


@fault(223)
def stream_info_instead_of_a_barrier(patch: Patches) -> None:
    """A linearizable read asks for the log's last sequence, which a deposed leader answers too."""

    async def last_sequence(self):
        try:
            state = await self._logs.state(self._domain.stream)
        except LogError:
            return Refuse("no_quorum")
        return (self._applier.checkpoint.generation, state.last)

    patch.set(Appender, "_append_barrier", last_sequence)


@fault(221)
def a_base_is_ignored(patch: Patches) -> None:
    """Appliers leave races to the broker's expected sequence, so an update is lost."""
    judge = verdicts.judge
    patch.set(verdicts, "judge", lambda record, facts: judge(replace(record, bases={}), facts))


@fault(260)
def a_dropped_record_moves_neither_number(patch: Patches) -> None:
    """A dropped record leaves its subject's marks behind, so the object is unwritable for good."""
    take = BatchApplier.take

    def take_or_forget(self, entry):
        offsets = dict(self._on_log), dict(self._touched)
        taken = take(self, entry)
        if taken and self._batch.outcomes[-1].verdict in verdicts.DROPS:
            self._on_log, self._touched = offsets
        return taken

    patch.set(BatchApplier, "take", take_or_forget)


@fault(221)
def the_checkpoint_commits_alone(patch: Patches) -> None:
    """Rows commit before the checkpoint, so after a failure they are ahead of their position."""
    finish = BatchApplier.finish

    def in_a_second_transaction(self):
        # SQLite reports an error of the first commit, so it does not count as one of the patch.
        apsw.Connection.execute(self._db, "COMMIT; BEGIN IMMEDIATE; SAVEPOINT batch")
        return finish(self)

    patch.set(BatchApplier, "finish", in_a_second_transaction)


@fault(221, 257)
def the_ledger_expires_by_the_wall_clock(patch: Patches) -> None:
    """Each node expires operation ids by its own clock, so copies at one position differ."""
    publish = Applier._publish

    def expire_first(self, batch):
        lowest = lowest_since(verdicts.forget_before(now_us(self._clock)))
        with contextlib.suppress(apsw.Error):
            self._store._db.execute("DELETE FROM log_ledger WHERE op < ?", (lowest,))
        publish(self, batch)

    patch.set(Applier, "_publish", expire_first)


@fault(267)
def the_floor_follows_the_purge(patch: Patches) -> None:
    """The trim purges first and publishes the floor afterwards."""
    trim = Trimmer.trim

    async def publish_last(self, domain, stream):
        publish, due = self._rows.publish, []

        async def postpone(*args):
            due.append(args)

        self._rows.publish = postpone
        try:
            floor = await trim(self, domain, stream)
        finally:
            del self._rows.publish
        for args in due:
            await publish(*args)
        return floor

    patch.set(Trimmer, "trim", publish_last)


@fault(249)
def an_unknown_floor_is_none(patch: Patches) -> None:
    """A node that cannot read the trim floor serves as if nothing had been trimmed."""
    set_floor = Replica.set_floor
    patch.set(Replica, "set_floor", lambda self, floor: set_floor(self, floor or 0))


@fault(221, 268)
def a_snapshot_takes_the_live_position(patch: Patches) -> None:
    """A snapshot gets the applier's position after the copy, and lacks the records between."""
    snapshot = Replica.snapshot

    async def with_live_position(self, path):
        await snapshot(self, path)
        live = self.checkpoint
        with contextlib.closing(apsw.Connection(str(path))) as db:
            db.execute("UPDATE log_checkpoint SET seq = ?, at_us = ?", (live.seq, live.at_us))
        return live

    patch.set(Replica, "snapshot", with_live_position)


@fault(263)
def neighbours_of_a_retained_record_apply(patch: Patches) -> None:
    """Records about the same object overtake a retained one."""
    patch.set(schema, "meets_retained", lambda tables, paths: False)


@fault(238)
def the_lag_is_from_before_the_wait(patch: Patches) -> None:
    """A read checks and reports the lag that its copy had before the wait."""
    wait = Reader._wait

    async def with_earlier_health(self, plan, freshness):
        health = self._applier.health()
        await wait(self, plan, freshness)
        return health

    patch.set(Reader, "_wait", with_earlier_health)


@fault(245)
def the_second_holder_gets_no_floor(patch: Patches) -> None:
    """Only the first holder is told the position that a read must include."""
    ask, asked = Holders._ask, []

    async def forget_floor(self, node, data, within_s):
        request = holder_wire.read_request(data)
        if any(data is one for one in asked) and isinstance(request, holder_wire.ReadRequest):
            level = request.freshness.level.replace("session", "stale")
            freshness = replace(request.freshness, level=level, min_position=None)
            data = msgspec.json.encode(replace(request, freshness=freshness))
        asked.append(data)
        return await ask(self, node, data, within_s)

    patch.set(Holders, "_ask", forget_floor)

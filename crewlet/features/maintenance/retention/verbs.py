"""The verbs of `crewlet retention`, which maintain the state logs, such as the tracker's.

Each data node has a copy of a log, and reports how far that has come. Old records are trimmed only
when no copy needs them. `retention evict` stops that wait for one node, and `retention re-anchor`
recovers a log from this node's copy. The verbs act through each log's `LogKeeper`, which exists
only on a node that runs a copy of it.
"""

import asyncio
import secrets
from collections.abc import Awaitable, Callable, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Annotated, Any, Final, NamedTuple

from msgspec import Meta, Struct
from msgspec.structs import replace

from actors.admin import Caller, Refused
from crewlet.features.maintenance.retention.keepers import NodeRetention
from crewlet.framework.domains.verbs import refused
from crewlet.framework.operation import ACT, MAX_QUOTED_CHARS, Done, Nothing, Rows, Verbs, the_node
from crewlet.storage.statelog import writes
from crewlet.storage.statelog.broker_time import moment
from crewlet.storage.statelog.derived import MAX_RECORD_BYTES
from crewlet.storage.statelog.domain import Domain
from crewlet.storage.statelog.envelope import OPERATOR, Author
from crewlet.storage.statelog.position import Position
from crewlet.storage.statelog.refusals import BadParams, LogRefusal
from crewlet.storage.statelog.retention.rows import LastBackup, now_us
from crewlet.storage.statelog.retention.status import LogStatus, log_status

if TYPE_CHECKING:
    from crewlet.storage.statelog.retention.keeper import LogKeeper

MIN_CAPACITY: Final = 16 * 2**20
EXIT_USAGE: Final = 2
"""The exit code for wrong arguments."""
EXIT_PARTIAL: Final = 4
"""The exit code for a command that may have been only partly carried out."""


class OfLog(Struct, frozen=True, forbid_unknown_fields=True):
    log: str


class Capacity(OfLog, frozen=True):
    size: Annotated[int, Meta(lt=2**62)]


class ReAnchor(OfLog, frozen=True):
    """`keeps` and `records` are those of the plan that the operator agreed to."""

    keeps: Position
    records: int


class BackedUp(OfLog, frozen=True):
    identity: str
    position: Position


class OfNode(Struct, frozen=True, forbid_unknown_fields=True):
    """`op_id` repeats an earlier call, which then cannot undo what was decided since."""

    node: str
    force: bool = False
    op_id: str = ""


class GateRow(Struct, frozen=True, kw_only=True):
    """The eviction or readmission of a node on one log."""

    log: str
    node: str
    outcome: str
    position: Position | None
    op_id: str


class SnapshotRow(Struct, frozen=True, kw_only=True):
    """A file in the node's data folder, which the caller deletes. `fault`: why it is not sound."""

    log: str
    node: str
    path: str
    position: Position
    identity: str
    until: datetime | None
    fault: str


def _the_log(args: Any) -> str:
    return str(args.log)


_EVICTION_OPTIONS: Final = {"target": the_node, "people_only": True, "route": ACT, "row": GateRow}
"""The options that `retention.evict` and `retention.readmit` share."""

VERBS: Final = Verbs["RetentionVerbs"]()


class _Derived(NamedTuple):
    """What `resize` needs to know of a derived log, such as usage, which has no `Domain`."""

    name: str
    stream: str
    max_record_bytes: int = MAX_RECORD_BYTES


class RetentionVerbs:
    """`alive` lists the nodes that hold a session."""

    def __init__(
        self,
        retention: NodeRetention,
        node_id: str,
        alive: Callable[[], Awaitable[Sequence[str]]],
    ) -> None:
        self._retention = retention
        self._service = retention.service
        self._node_id = node_id
        self._alive = alive

    @VERBS.add(
        "retention.status",
        Nothing,
        route="GET /retention",
        about="The state logs and their copies",
        row=LogStatus,
    )
    async def status(self, _: Nothing, caller: Caller) -> Rows:
        for status in await asyncio.gather(*map(self._status, self._service.domains())):
            yield status

    async def _status(self, domain: Domain) -> LogStatus:
        """Return a log's status. If this node runs no copy of it, `error` says why."""
        retention = self._retention
        keeper = self._retention.keeper(domain.name)
        status = await log_status(
            retention.logs,
            retention.rows,
            self._service.clock,
            domain=domain.name,
            stream=domain.stream,
            own=keeper.position() if keeper else None,
        )
        if keeper is not None or status.error:
            return status
        reasons = (copy.detail for copy in self._service.statuses() if copy.domain == domain.name)
        return replace(status, error=next(reasons, ""))

    @VERBS.add(
        "retention.set-capacity", Capacity, target=_the_log, people_only=True, counts_as="harmless"
    )
    async def resize(self, args: Capacity, caller: Caller) -> Rows:
        spec = self._service.register.get(args.log)
        # A derived log, such as usage, is marked by `no_barrier`.
        domain: Domain | _Derived = (
            _Derived(spec.name, spec.stream) if spec and spec.no_barrier else self._domain(args.log)
        )
        logs = self._retention.logs
        if args.size < MIN_CAPACITY:
            raise Refused("too_small", f"a log needs at least {MIN_CAPACITY >> 20} MiB", EXIT_USAGE)
        state = await logs.state(domain.stream)
        spare_bytes = writes.ceiling(args.size, domain.max_record_bytes) - state.bytes
        # JetStream drops the oldest records of a stream that is made smaller than its content.
        if args.size < state.max_bytes and spare_bytes < 0:
            raise Refused(
                "too_small",
                f"the log holds {state.bytes:,} bytes, and needs a reserve above them; choose a "
                "larger size, or wait for the trim",
            )
        await logs.set_capacity(domain.stream, args.size)
        if (replica := self._service.replica(domain.name)) is not None:
            replica.set_log_state(await logs.state(domain.stream))
        note = f"from {state.max_bytes:,} to {args.size:,} bytes"
        changed = args.size != state.max_bytes
        yield Done(target=domain.name, node=self._node_id, changed=changed, note=note)

    @VERBS.add(
        "retention.evict",
        OfNode,
        about="Stop waiting for a node that will not come back",
        counts_as="harmless",
        **_EVICTION_OPTIONS,
    )
    async def evict(self, args: OfNode, caller: Caller) -> Rows:
        if args.node == self._node_id:
            raise Refused("self", f"{args.node} cannot evict itself; use another node")
        keepers = await self._keepers_for_node(args.node)
        if not args.force and args.node in await self._alive():
            raise Refused(
                "alive",
                f"{args.node} is alive, or its session has not expired yet; stop it and wait, "
                "or add --force",
            )
        async for row in self._write_to_logs(keepers, args, caller, evicted=True):
            yield row

    @VERBS.add(
        "retention.readmit",
        OfNode,
        about="Let an evicted node use the state logs again",
        counts_as="harmless",
        **_EVICTION_OPTIONS,
    )
    async def readmit(self, args: OfNode, caller: Caller) -> Rows:
        if args.node == self._node_id:
            raise Refused("self", f"{args.node} cannot readmit itself; add --on with another node")
        keepers = await self._keepers_for_node(args.node)
        async for row in self._write_to_logs(keepers, args, caller, evicted=False):
            yield row

    async def _write_to_logs(
        self, keepers: Sequence[LogKeeper], args: OfNode, caller: Caller, *, evicted: bool
    ) -> Rows:
        """Write the eviction or readmission of a node to each log, and yield the results.

        All writes share one operation id. They cannot collide, because each log tracks its own ids.
        """
        is_unconfirmed = False
        op_id = args.op_id
        by = Author(name=caller.user, role=OPERATOR)
        for keeper in keepers:
            replica = keeper.replica
            write = replica.evict if evicted else replica.readmit
            try:
                written = await write(args.node, by=by, op_id=op_id or None)
            except (LogRefusal, BadParams) as error:
                raise refused(error) from None
            op_id = written.op_id
            # Publish this node's position at once, because the trim learns of evictions from it.
            await keeper.beat()
            is_unconfirmed |= written.outcome == "unknown"
            yield GateRow(
                log=replica.domain.name,
                node=args.node,
                outcome=written.outcome,
                position=written.position,
                op_id=op_id,
            )
        if is_unconfirmed:
            message = f"the broker did not confirm a record; run it again with --op-id {op_id}"
            raise Refused("partial", message, EXIT_PARTIAL)

    async def _keepers_for_node(self, node: str) -> list[LogKeeper]:
        """Return the keepers of all logs. Raises Refused if `node` has never had a copy of any."""
        keepers = [self._keeper(domain.name) for domain in self._domains()]
        known: set[str] = set()
        for keeper in keepers:
            known |= {row.node for row in await keeper.rows.positions(keeper.replica.domain.name)}
            known |= keeper.replica.checkpoint.evicted
        if node not in known:
            names = ", ".join(sorted(known))
            raise Refused(
                "no_node", f"no node {node[:MAX_QUOTED_CHARS]!r} has a copy; there are: {names}"
            )
        return keepers

    @VERBS.add("retention.plan", OfLog, counts_as="harmless")
    async def plan(self, args: OfLog, caller: Caller) -> Rows:
        keeper = self._keeper(args.log)
        from crewlet.storage.statelog.retention import re_anchor  # it imports SQLite's driver

        yield await re_anchor.plan(keeper)

    @VERBS.add(
        "retention.re-anchor", ReAnchor, target=_the_log, people_only=True, counts_as="harmless"
    )
    async def re_anchor(self, args: ReAnchor, caller: Caller) -> Rows:
        keeper = self._keeper(args.log)
        from crewlet.storage.statelog.retention import re_anchor

        plan = await re_anchor.plan(keeper)
        if (plan.keeps, plan.records) != (args.keeps, args.records):
            raise Refused("changed", "the log has changed since the list; run the command again")
        by = Author(name=caller.user, role=OPERATOR)
        # Finish even if the client disconnects, or the log could have the record while the local
        # file is not yet changed.
        position = await asyncio.shield(re_anchor.re_anchor(keeper, plan, by))
        yield Done(target=args.log, node=self._node_id, changed=True, note=f"now at {position}")

    @VERBS.add("retention.snapshot", OfLog, target=_the_log, people_only=True, counts_as="harmless")
    async def snapshot(self, args: OfLog, caller: Caller) -> Rows:
        keeper = self._retention.copy_to_back_up(self._domain(args.log).name)
        progress = keeper.position()
        path = keeper.scratch.path(f"backup-{secrets.token_hex(6)}")
        at = await keeper.replica.snapshot(path)
        yield SnapshotRow(
            log=args.log,
            node=self._node_id,
            path=str(path),
            position=at.position,
            identity=at.identity,
            until=moment(at.at_us) if at.seq else None,
            # `finding` is set if the error is that the copy does not match the log.
            fault=progress.error if progress.finding else "",
        )

    @VERBS.add("retention.backed-up", BackedUp, people_only=True, counts_as="harmless")
    async def backed_up(self, args: BackedUp, caller: Caller) -> Rows:
        backup = LastBackup(
            identity=args.identity,
            generation=args.position.generation,
            seq=args.position.seq,
            at_us=now_us(self._service.clock),
        )
        await self._retention.rows.note_backup(self._domain(args.log).name, backup)
        yield Done(target=args.log, node=self._node_id, changed=True)

    def _domains(self) -> Sequence[Domain]:
        if not (domains := self._service.domains()):
            raise Refused("no_logs", "the company has no state log: it has no `project` or `space`")
        return domains

    def _domain(self, name: str) -> Domain:
        for domain in self._domains():
            if domain.name == name:
                return domain
        names = ", ".join(domain.name for domain in self._domains())
        raise Refused(
            "unknown_log",
            f"there is no log {name[:MAX_QUOTED_CHARS]!r}; there are: {names}",
            EXIT_USAGE,
        )

    def _keeper(self, name: str) -> LogKeeper:
        keeper = self._retention.keeper(self._domain(name).name)
        if keeper is None:
            raise Refused("no_copy", f"{self._node_id} runs no copy of {name}; use a data node")
        return keeper

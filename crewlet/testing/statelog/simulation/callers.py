"""The callers of a run. They repeat a write under its operation id until they know its outcome."""

from collections.abc import Mapping
from typing import Any, Final

from crewlet.storage.statelog.answers import Freshness
from crewlet.storage.statelog.copy import decisions
from crewlet.storage.statelog.copy.decisions import EVICT, Operation
from crewlet.storage.statelog.domain import Command, Rejected
from crewlet.storage.statelog.envelope import OPERATOR, Author
from crewlet.storage.statelog.operation_id import new_op_id
from crewlet.storage.statelog.own_records import Eviction
from crewlet.storage.statelog.position import Position
from crewlet.storage.statelog.refusals import BadParams, ReadRefused, WriteRefused
from crewlet.testing.statelog.registers import Key
from crewlet.testing.statelog.simulation.audit import Attempt, Audit
from crewlet.testing.statelog.simulation.machine import Machine
from crewlet.testing.statelog.simulation.plan import NEWER, Request
from crewlet.testing.statelog.simulation.world import World, WorldClock

AUTHOR: Final = Author(name="simulation", role=OPERATOR)
LINEARIZABLE: Final = Freshness(level="linearizable")
ATTEMPTS: Final = 3


class Callers:
    """`busy` counts the writes that run or are planned, and `writing` those that run."""

    def __init__(self, world: World, audit: Audit, machines: Mapping[str, Machine]) -> None:
        self.busy = self.writing = 0
        self._world = world
        self._audit = audit
        self._machines = machines
        self._random = world.random
        self._runtime = world.runtime
        self._clock = WorldClock(world)
        self._written: Position | None = None

    def send(self, request: Request) -> None:
        if request.command is not None:  # a request without a command is a read
            self._plan(self.operation(request.command, request.args), 0.0)
        elif machine := self._pick(min_version=1):
            key = None if request.args is None else request.args.key
            self._runtime.spawn(self._read(machine, key), machine.incarnation)

    def poll(self, node: str) -> None:
        """Start a read of all keys on this node."""
        machine = self._machines[node]
        self._runtime.spawn(self._read(machine, None), machine.incarnation)

    def evict(self, node: str, evicted: bool) -> None:
        self._plan(self.operation(EVICT, Eviction(node, evicted)), 0.0)

    def operation(self, command: Command[Any], args: Any) -> Operation:
        op_id = new_op_id(self._clock.now(), self._random)
        op = self._audit.truth.operations[op_id] = decisions.operation(command, args, AUTHOR, op_id)
        return op

    async def write(self, machine: Machine, op: Operation) -> str:
        """Make one attempt, and return its outcome."""
        attempt = Attempt(machine.name, self._runtime.time())
        attempts = self._audit.attempts.setdefault(op.id, [])
        attempts.append(attempt)
        self._world.note("write", machine.name, op.id[-6:], op.command.name, op.args)
        # `fresh` promises that the id was never sent. Half of the first attempts say so, so that
        # the writer is tested with and without that promise.
        fresh = len(attempts) == 1 and self._random.random() < 0.5
        incarnation = machine.incarnation
        try:
            written = await machine.write(op, fresh=fresh)
        except WriteRefused as refusal:
            outcome = "refused"
            event = f"refused.{refusal.code}"
        except Rejected as no:
            outcome = "used" if no.reason == "op_used" else "rejected"
            event = "rejected"
        except BadParams:
            outcome = event = "too_old"
        else:
            outcome = event = written.outcome
            if outcome == "applied":
                self._audit.acknowledged(written)
                self._written = written.position
        if incarnation.alive:
            attempt.ended = self._runtime.time()
            attempt.outcome = "unknown" if outcome == "too_old" else outcome
            self._world.note(f"write.{event}", machine.name, op.id[-6:])
        return event

    async def read(self, machine: Machine, key: str | None, freshness: Freshness) -> str:
        """Read, and return the code of the refusal, if any."""
        world = self._world
        began = (self._runtime.time(), self._audit.truth.head)
        world.note("read", machine.name, key or "all", freshness.level)
        incarnation = machine.incarnation
        try:
            answer = await machine.read(key, freshness)
        except ReadRefused as refusal:
            world.note(f"read.refused.{refusal.code}", machine.name, refusal.detail)
            return refusal.code
        if incarnation.alive:
            event = f"read.{answer.level}" if answer.complete else "read.incomplete"
            world.note(event, answer.node, key or "all", answer.value, answer.position.offset)
            health = machine.health() if answer.node == machine.name and key else None
            lag = answer.lag if health is None else health.lag
            self._audit.answered(answer, key, freshness, began, lag)
        return ""

    async def _read(self, machine: Machine, key: str | None) -> None:
        """Read at a random level of freshness."""
        roll = self._random.random()
        floor = self._written
        if roll < 0.5:
            freshness = LINEARIZABLE
        elif roll < 0.65 and floor is not None:
            freshness = Freshness(level="session", min_position=floor)
        elif roll < 0.85:
            freshness = Freshness(level="stale", min_position=floor, max_lag_seq=1)
        else:
            freshness = Freshness(level="stale" if roll < 0.93 else "consistent_prefix")
        await self.read(machine, key, freshness)

    def _pick(self, min_version: int) -> Machine | None:
        """Return a random live node of at least this version, or None."""
        candidates = [
            one
            for one in self._machines.values()
            if one.incarnation.alive and one.version >= min_version
        ]
        return self._random.choice(candidates) if candidates else None

    def _plan(self, op: Operation, delay_s: float) -> None:
        self.busy += 1
        self._runtime.later(delay_s, lambda: self._begin(op))

    def _begin(self, op: Operation) -> None:
        """Start an attempt on a random node. If the node crashes, the outcome is `unknown`."""
        # Nodes run version 1 or 2 of the code. Only version 2 knows the commands in NEWER.
        machine = self._pick(2 if op.command.name in NEWER else 1)
        if machine is None:
            self.busy -= 1
            return
        at_end = machine.incarnation.at_end

        def crashed() -> None:
            self._ended(op, "unknown")

        async def attempt() -> None:
            event = await self.write(machine, op)
            if incarnation.alive:
                at_end.remove(crashed)
                self._ended(op, event)

        incarnation = machine.incarnation
        self.writing += 1
        at_end.append(crashed)
        self._runtime.spawn(attempt(), incarnation)

    def _ended(self, op: Operation, event: str) -> None:
        """Decide by chance whether to repeat a write that ended as `event`.

        Even an applied write is sometimes repeated, as it is when a turn runs again.
        """
        self.busy = self.busy - 1
        self.writing = self.writing - 1
        if event == "applied" and op.command is not EVICT and self._random.random() < 0.3:
            self.send(Request(0.0, None, Key(op.args.key)))  # as a seat that the change wakes
        chance = {"applied": 0.15, "rejected": 0, "unchanged": 0, "too_old": 0}.get(event, 0.8)
        if len(self._audit.attempts.get(op.id, ())) < ATTEMPTS and self._random.random() < chance:
            self._plan(op, self._random.choice((0.01, 1, 30)) * self._random.random())

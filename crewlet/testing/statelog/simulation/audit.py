"""Checks each answer, commit and purge of a simulated state log against what the log really holds.

`Truth` applies each stored record to a model, which gives a `Version` of the data for each record.
A restore of the broker takes the log back, so the versions may fork. `truth.head` is the newest
version of the present log.
"""

import math
from collections.abc import Mapping
from typing import Any, Final

import msgspec
from msgspec import Struct

from crewlet.storage.statelog.answers import Answer, Freshness, Lag, Written
from crewlet.storage.statelog.copy.decisions import EVICT, Operation
from crewlet.storage.statelog.position import Offset
from crewlet.storage.statelog.trim import Floor, NodePosition
from crewlet.testing.statelog import linearizability
from crewlet.testing.statelog.history import Call, Outcome
from crewlet.testing.statelog.registers import Swap
from crewlet.testing.statelog.simulation.plan import COUNTER, KEYS
from crewlet.testing.statelog.simulation.truth import Truth, Version
from crewlet.testing.statelog.simulation.world import World

INVARIANTS: Final = (
    "digest",
    "prefix",
    "linearizable",
    "session",
    "lag",
    "lost_update",
    "once",
    "applied",
    "refused",
    "evicted",
    "floor",
    "stream",
    "purge",
    "wakes",
    "progress",
    "crash",
)
"""What must hold. This file checks these, and tests/README.md describes all.

- `digest`: nodes at one position have equal rows.
- `prefix`: a node's rows and answers are those that the log gives at its position.
- `linearizable`: one order of all writes and linearizable reads explains their results.
- `session`, `lag`: a read includes the position that it asks for, and keeps its bound on the lag.
- `applied`, `refused`: a write has the effect, or the lack of one, that its caller was told.
- `evicted`, `floor`: a node does not answer if it is evicted, or lacks records that were trimmed.
- `stream`: after a restore, no linearizable read is answered from the lost history.
- `purge`: a trim stays below its published floor, and passes no node's position and no hold.
"""

MAX_FLOOR_DELAY_S: Final = 60.0
"""How long a node may be unaware of a new floor, below which the log may be purged.

It allows for stale reads of the store, followed by heartbeats that time out.
"""

TRIM_PASS_S: Final = 25.0
"""The longest time between the state that a trim has read, which may be stale, and its purge."""

_OUTCOMES: Final[dict[str, Outcome]] = {
    "applied": "done",
    "pending": "pending",
    "unknown": "unknown",
}


class Attempt(Struct):
    """One call of a write. Its `outcome` stays `unknown` if the node crashes meanwhile."""

    node: str
    began: float
    ended: float = float("inf")
    outcome: str = "unknown"


class Audit:
    """Checks what the nodes do against `truth`, the log's real history.

    A broken invariant is reported to `world.fail` under its name in INVARIANTS.
    """

    def __init__(self, world: World) -> None:
        self.truth = Truth(world)
        self.attempts: dict[str, list[Attempt]] = {}
        self._world = world
        self._fail = world.fail
        self._time = world.runtime.time
        self._reads: list[Call] = []
        self._floors: list[tuple[float, Floor]] = []  # each with the time of its publication
        # By node: when it first reported a position, and the furthest one.
        self._reported: dict[str, tuple[float, int]] = {}
        # The holds that stop the trim: when each was stored, and its end in microseconds.
        self._holds: dict[str, tuple[float, int]] = {}

    def committed(
        self, node: str, offset: Offset, at_us: int, values: Mapping[str, int], digest: object
    ) -> None:
        """Check a node's rows. `digest` is None while the node retains a record."""
        version = self.truth.by_time.get(at_us)
        if version is None or version.copy.offset != offset:
            self._fail("prefix", f"{node} is at {offset}, which is not where its record is")
            return
        if not _agrees(version, values, complete=digest is not None):
            self._fail("prefix", f"{node} holds {values} at {offset}, not {version.copy.values}")
        elif version.digest is None:
            version.digest = digest
        elif digest not in (None, version.digest):
            self._fail("digest", f"{node} has other rows at {offset} than an earlier node had")

    def answered(
        self,
        answer: Answer[Any],
        key: str | None,
        asked: Freshness,
        began: tuple[float, Version],
        lag: Lag | None,
    ) -> None:
        """Check the answer to a read of `key`, or of all keys if that is None.

        `began` is the time at which the read began, and the log's newest version at that time.
        `lag` is the node's lag now.
        """
        began_s, head_at_start = began
        offset = answer.position.offset
        node = answer.node
        description = f"{node} answered {key or 'all'} = {answer.value} at {offset}, {answer.level}"
        versions = [
            one
            for one in self.truth.by_offset.get(offset, ())
            if (
                one.copy.values.get(key) == answer.value
                if key
                else _agrees(one, answer.value, complete=answer.complete)
            )
        ]
        if not versions:
            self._fail("prefix", f"{description}, which the log does not give there")
            return
        if all(node in one.copy.evicted for one in versions):
            self._fail("evicted", f"{description}, although it is evicted")
        least = asked.min_position
        if (
            least is not None
            and offset < least.offset
            and not self.truth.is_ambiguous(least.offset)
        ):
            self._fail("session", f"{description}, but the read had to include {least.offset}")
        if asked.max_lag_seq and (lag is None or lag.records > asked.max_lag_seq):
            self._fail("lag", f"{description}, with {lag} and the bound {asked.max_lag_seq}")
        if answer.level != "consistent_prefix" and answer.lag != lag:
            self._fail("lag", f"{description}, with {answer.lag}, but the node's is {lag}")
        self._check_floor(node, offset, description)
        if answer.level == "linearizable":
            self._record_read(answer, key, began_s)
            since_fork = began_s > self.truth.fork_s and head_at_start in self.truth.head.history()
            if since_fork and not any(head_at_start in one.history() for one in versions):
                self._fail(
                    "stream", f"{description}, from a history that the restored log does not have"
                )

    def _check_floor(self, node: str, offset: Offset, description: str) -> None:
        """Fail if a node answered although it should know that it lacks records below the floor.

        A node that recently could not reach the log is excused: it may serve stale reads under the
        last floor that it knew.
        """
        known_if_before_s = self._time() - MAX_FLOOR_DELAY_S
        if self._world.log_missed_at_s.get(node, 0.0) >= known_if_before_s:
            return
        if self._world.blind_since.get(node, known_if_before_s) < known_if_before_s:
            self._fail(
                "floor", f"{description}, although it has long been unable to read the floor"
            )
        known_floors = [floor for at_s, floor in self._floors if at_s < known_if_before_s]
        if known_floors and self.truth.fork is None:
            offsets = (one.copy.offset for one in self.truth.head.history())
            if any(offset < one and one[1] < known_floors[-1].seq for one in offsets):
                self._fail(
                    "floor",
                    f"{description}, long after the floor had risen to {known_floors[-1].seq}",
                )

    def _record_read(self, answer: Answer[Any], key: str | None, began: float) -> None:
        """Keep a linearizable read, one call for each key, for the check in `finish`."""
        values = {key: answer.value} if key else answer.value
        for one in (key,) if key else (*KEYS, COUNTER) if answer.complete else ():
            self._reads.append(
                Call(
                    key=one,
                    action="read",
                    value=values.get(one),
                    began=began,
                    ended=self._time(),
                    node=answer.node,
                )
            )

    def acknowledged(self, written: Written) -> None:
        """Check an answer `applied`."""
        assert written.position is not None
        op = self.truth.operations[written.op_id]
        offset = written.position.offset
        for version in self.truth.effects.get(op.id, ()):
            value = None if op.command is EVICT else version.copy.values.get(op.args.key)
            if version.copy.offset == offset and written.result.get("value") == value:
                return
        self._fail(
            "applied", f"{op.id} was answered {written.result} at {offset}, but did not do so"
        )

    def row_written(self, key: str, value: bytes | None) -> None:
        """Note a write of a floor, a position or a hold to the store. None is a deletion."""
        kind = key.partition(".")[0]
        now = self._time()
        if value is None:
            self._holds.pop(key, None)
        elif kind == "floor":
            self._floors.append((now, msgspec.json.decode(value, type=Floor)))
        elif kind == "position":
            row = msgspec.json.decode(value, type=NodePosition)
            since_s, furthest = self._reported.get(row.node, (now, 0))
            self._reported[row.node] = (since_s, max(furthest, row.applied_through))
        elif kind == "hold":
            self._holds[key] = (now, msgspec.json.decode(value)["until_us"])

    def purges(self, below: int, subject: str) -> None:
        """Check a purge that the broker is about to run. With a `subject`, it is of barriers."""
        self._world.note("trim.barriers" if subject else "trim.records", "", "below", below)
        floors = [floor for _, floor in self._floors]
        if below > max((one.barriers_below if subject else one.seq for one in floors), default=0):
            self._fail("purge", f"a purge below {below} came before its floor was published")
        if subject:
            return
        pass_start_s = self._time() - TRIM_PASS_S
        now_us = self._world.stamp_us()
        for key, (since_s, until_us) in self._holds.items():
            if since_s < pass_start_s and until_us > now_us:
                self._fail("purge", f"a purge below {below} passed {key}")
        evicted = {node for one in self.truth.by_time.values() for node in one.copy.evicted}
        for node, (since_s, furthest) in self._reported.items():
            if since_s < pass_start_s and below > furthest and node not in evicted:
                self._fail("purge", f"a purge below {below} passed {node}, which is at {furthest}")

    def finish(self) -> None:
        """Check at the end that refused writes had no effect, and that the history is linearizable.

        Calls after a restore of the broker (`fork_s`) are left out of the second check, because a
        restore loses writes.
        """
        fork_s = self.truth.fork_s
        calls = [call for call in self._reads if call.ended < fork_s]
        ops_in_log = {one.op for one in self.truth.head.history()}
        for op_id, attempts in self.attempts.items():
            op = self.truth.operations[op_id]
            outcomes = [one.outcome for one in attempts]
            # A repeat cannot know of an effect that a re-anchor has given up.
            was_told_no_effect = (
                outcomes[-1] in ("rejected", "unchanged", "used") and op_id in ops_in_log
            )
            was_told_no_effect = was_told_no_effect or set(outcomes) == {"refused"}
            if (
                was_told_no_effect
                and op_id in self.truth.effects
                and not attempts[0].began < fork_s < math.inf
            ):
                self._fail("refused", f"{op_id} took effect, but was answered {outcomes}")
            if op.command is not EVICT:
                calls += _calls(op, [one for one in attempts if one.began < fork_s], fork_s)
        for finding in linearizability.check(calls):
            self._fail("linearizable", str(finding))


def _calls(op: Operation, attempts: list[Attempt], fork_s: float) -> list[Call]:
    """An operation as the checker's calls. An answer `unchanged` has read the value."""
    name = op.command.name.removesuffix("2")  # `set2` is `set` with a record of version 2
    args = op.args
    action: Any = {"bump": "add", "purge": "set"}.get(name, name)
    value = args.new if isinstance(args, Swap) else None if name == "purge" else args.value
    expected = args.old if isinstance(args, Swap) else None
    calls: list[Call] = []
    for one in attempts:
        outcome = "unknown" if one.ended >= fork_s else _OUTCOMES.get(one.outcome, "refused")
        if one.ended < fork_s and one.outcome == "used":  # its id was voided, so none took effect
            calls.clear()
        if one.ended < fork_s and one.outcome in ("rejected", "unchanged"):
            calls.clear()  # `finish` has checked that no earlier attempt took effect
            outcome = "rejected" if name == "swap" else "done" if name == "set" else "refused"
            action = "read" if name == "set" else action
        calls.append(
            Call(
                key=args.key,
                action=action,
                value=value,
                expected=expected,
                began=one.began,
                ended=one.ended,
                outcome=outcome,
                op_id=op.id,
                node=one.node,
            )
        )
    return calls


def _agrees(version: Version, values: Mapping[str, int], *, complete: bool) -> bool:
    """Whether a copy with these `values` agrees with a version of the log.

    In an incomplete copy, each key may still have its value of an earlier version.
    """
    if complete:
        return values == version.copy.values
    return all(
        any(one.copy.values.get(key) == values.get(key) for one in version.history())
        for key in (*KEYS, COUNTER)
    )

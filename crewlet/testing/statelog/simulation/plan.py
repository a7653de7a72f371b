"""Draws the requests and the faults of one seed."""

from collections.abc import Sequence
from dataclasses import replace
from random import Random
from typing import Any, Final

from msgspec import Struct, structs

from crewlet.storage.statelog.domain import Command, Draft, Tables, Unchanged, WriteContext
from crewlet.testing.statelog import registers
from crewlet.testing.statelog.registers import Amount, Key, Swap

DURATION_S: Final = 150.0

NODES: Final = ("n1", "n2", "n3")
LEAF: Final = "leaf"
KEEPER: Final = NODES[0]
"""This node is never evicted and never loses records, so one copy always outlives the trim."""

COUNTER: Final = "count"
KEYS: Final = ("shelf/a", "shelf/b", "shelf", "other")
SEAT: Final = "dev"

CHANCES: Final = ("lost_request", "lost_ack", "late_ack", "late_request")
"""Faults that hit single calls, at a rate that is drawn for each seed."""

FAULTS: Final = {
    "leader_change": 12.0,
    "quorum_loss": 15.0,
    "stale_coordination": 12.0,
    "store_outage": 100.0,
    "cut": 20.0,
    "slow_node": 30.0,
    "polling": 3.0,
    "crash": 8.0,
    "power_loss": 8.0,
    "disk_loss": 8.0,
    "disk_errors": 80.0,
    "away": 120.0,
    "eviction": 20.0,
    "hold": 90.0,
    "time_jump": 0.0,
    "upgrade": 2.0,
    "restore": 30.0,
}
"""Faults that begin at a time, with their longest duration in seconds."""


class Fault(Struct, frozen=True):
    at_s: float
    kind: str
    node: str
    lasts_s: float


class Request(Struct, frozen=True):
    """A write, or a read if `command` is None. A read without `args` lists all registers."""

    at_s: float
    command: Command[Any] | None
    args: Amount | Key | Swap | None


class Plan(Struct, frozen=True):
    """`old` names the nodes that start on a build that cannot read records of version 2.

    If `careless`, the broker ignores expected sequences, so only bases prevent lost updates."""

    requests: list[Request]
    faults: list[Fault]
    chances: dict[str, float]
    old: tuple[str, ...]
    careless: bool


def in_version_2(command: Command[Any]) -> Command[Any]:
    """The same command, with a record that only the newer build reads."""

    def decide(tables: Tables, args: Any, context: WriteContext) -> Draft | Unchanged:
        draft = command.decide(tables, args, context)
        return structs.replace(draft, v=2) if isinstance(draft, Draft) else draft

    return replace(command, name=f"{command.name}2", decide=decide)


ADD2: Final = in_version_2(registers.ADD)
BUMP2: Final = in_version_2(registers.BUMP)
PURGE2: Final = in_version_2(registers.PURGE)
NEWER: Final = frozenset(command.name for command in (ADD2, BUMP2, PURGE2))


def draw(random: Random, only: Sequence[str] = ()) -> Plan:
    """Draw a plan with a few kinds of faults. With all at once, one kind could hide another.

    `only` chooses the kinds instead: names of FAULTS and CHANCES, `old_build` and `careless`.
    """
    kinds = only or [
        *random.sample(list(FAULTS), random.randint(0, 6)),
        *(name for name in (*CHANCES, "old_build") if random.random() < 0.5),
        *(["careless"] if random.random() < 0.3 else []),
    ]
    old = tuple(random.sample(NODES, random.choice((1, 1, 2)) if "old_build" in kinds else 0))
    # Requests come in bursts, mostly for one key, so that writes conflict.
    bursts = [random.uniform(1, DURATION_S - 1) for _ in range(9)]
    requests = []
    for start_s in bursts:
        key = random.choice(KEYS)
        spread_s = random.choice((0.01, 0.05, 3.0))
        for _ in range(random.randint(2, 6)):
            request_key = key if random.random() < 0.7 else random.choice(KEYS)
            requests.append(
                _request(random, start_s + random.uniform(0, spread_s), request_key, bool(old))
            )
    faults = []
    for kind in filter(FAULTS.__contains__, kinds):
        for _ in range(1 if kind == "restore" else random.randint(1, 2)):
            # A fault matters most if it begins just before requests, or among them.
            at_s = max(0.5, random.choice(bursts) + random.choice((-4, -1, 0.02)) * random.random())
            at_s = random.choice(bursts) - 0.2 if kind == "polling" else at_s
            lasts_s = min(FAULTS[kind] * random.uniform(0.1, 1), DURATION_S - at_s)
            spares_keeper = kind in ("away", "eviction", "disk_loss", "power_loss")
            targets = NODES[1:] if spares_keeper else NODES
            faults.append(Fault(at_s, kind, random.choice(targets), max(0.0, lasts_s)))
    chances = {name: random.choice((0.02, 0.1)) for name in CHANCES if name in kinds}
    return Plan(requests, faults, chances, old, careless="careless" in kinds)


def _request(random: Random, at_s: float, key: str, mixed: bool) -> Request:
    """Draw a read or a write. If the nodes' versions are `mixed`, some writes need version 2."""
    roll = random.random()
    newer = mixed and random.random() < 0.25
    if roll < 0.3:
        return Request(at_s, None, Key(key if roll < 0.25 else COUNTER))
    if roll < 0.38:
        return Request(at_s, None, None)
    if roll < 0.64:
        return Request(at_s, ADD2 if newer else registers.ADD, Amount(key, 1, SEAT))
    if roll < 0.76:
        return Request(at_s, registers.SET, Amount(key, random.randrange(3), SEAT))
    if roll < 0.88:
        return Request(at_s, registers.SWAP, Swap(key, random.randrange(3), random.randrange(3)))
    if roll < 0.98:
        amount = 3 * registers.LIMIT if roll > 0.97 else 1  # the apply function rejects this one
        return Request(at_s, BUMP2 if newer else registers.BUMP, Amount(COUNTER, amount, SEAT))
    return Request(at_s, PURGE2 if newer else registers.PURGE, Key(key))

"""What the alarm rules know: about one node, and about the fleet."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime

from msgspec import Struct, field

from crewlet.broker.health import Trouble
from crewlet.common.chores import Failure
from crewlet.storage.event_store.rows import EventRow, RecordHealth
from crewlet.storage.history.coverage import Missing
from crewlet.storage.statelog.status import CopyStatus
from crewlet.turns.outages.rules import Outage
from crewlet.turns.running import RunningTurn
from crewlet.turns.running_reflection import RunningReflection


class Backlog(Struct, frozen=True, kw_only=True):
    """A mailbox with messages. `seat` is empty for the router's, and `state` is a code of `why`.

    `oldest` is when its oldest message was stored; None if that was not read."""

    seat: str
    waiting: int
    in_flight: int
    state: str = "idle"
    oldest: datetime | None = None
    last_turn: datetime | None = None


class Refusal(Struct, frozen=True, kw_only=True):
    """The refused webhooks of one configured source with one status, since the node started."""

    source: str
    status: int
    count: int
    since: datetime
    last: datetime
    reason: str


class DeadLetters(Struct, frozen=True, kw_only=True):
    """The stored dead letters. `id` and `reason` are those of the newest, and `seats` has '' for
    shared mailboxes. `causes` tells the newest ones apart, as in `Alarm`."""

    count: int
    since: datetime
    seats: tuple[str, ...]
    id: str
    reason: str
    causes: tuple[str, ...] = ()


class Absent(Struct, frozen=True, kw_only=True):
    """A server that its cluster lacks. `server` is empty if its name is unknown.

    `holders` have current copies. `gone`: it is that of a node without a session. `surplus`: more
    servers have joined the cluster than the node file lists."""

    server: str
    since: datetime
    holders: tuple[str, ...] = ()
    gone: bool = False
    surplus: bool = False


class NodeFacts(Struct, frozen=True, kw_only=True):
    """A node and the seats that it runs. `backlogs` is None if the broker does not answer.

    `reads` and `partial_reads` count its history reads of the last five minutes, and `missing` has
    the nodes that they lacked. `unposted` has the recent events of answers that did not reach their
    conversation, the newest first."""

    node: str
    now: datetime
    connected: bool = True
    trouble: Trouble | None = None
    behind: str = ""
    turns: tuple[RunningTurn, ...] = ()
    reflections: tuple[RunningReflection, ...] = ()
    outages: Mapping[str, Outage] = field(default_factory=dict)
    backlogs: tuple[Backlog, ...] | None = ()
    refusals: tuple[Refusal, ...] = ()
    unposted: tuple[EventRow, ...] = ()
    record: RecordHealth = field(default_factory=RecordHealth)
    reads: int = 0
    partial_reads: int = 0
    missing: tuple[Missing, ...] = ()
    copies: tuple[CopyStatus, ...] = ()
    failing_chores: tuple[Failure, ...] = ()
    unreadable_rows: tuple[str, ...] = ()


class FleetFacts(Struct, frozen=True, kw_only=True):
    """What is the same on every node. `unplaceable` says for each seat why no node may run it.

    `backlogs` are those of the router and of seats without a node. `silent` are the nodes whose
    session has run out, and `missed` those that have died. `absent` may repeat a server."""

    now: datetime
    silent: tuple[str, ...] = ()
    missed: tuple[str, ...] = ()
    absent: tuple[Absent, ...] = ()
    unplaceable: Mapping[str, str] = field(default_factory=dict)
    backlogs: tuple[Backlog, ...] = ()
    dead: DeadLetters | None = None

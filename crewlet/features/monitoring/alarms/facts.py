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
    """A mailbox that has messages.

    `seat` is empty for the router's mailbox. `state` is the seat's state, as `crewlet why` names
    it. `oldest` is when its oldest message was stored, or None if that was not read.
    """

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
    """A summary of the stored dead letters.

    `id` and `reason` are from the newest. In `seats`, '' stands for shared mailboxes. `causes` has
    a key for each different failure among the newest, so that a person is told of each once.
    """

    count: int
    since: datetime
    seats: tuple[str, ...]
    id: str
    reason: str
    causes: tuple[str, ...] = ()


class Absent(Struct, frozen=True, kw_only=True):
    """A NATS server that is missing from its cluster. `server` is empty if its name is unknown.

    `holders` are the servers that have current copies. `gone` says that the missing server's node
    has no session either. `surplus` says that more servers have joined the cluster than the node
    file lists.
    """

    server: str
    since: datetime
    holders: tuple[str, ...] = ()
    gone: bool = False
    surplus: bool = False


class NodeFacts(Struct, frozen=True, kw_only=True):
    """The facts about one node and the seats that it runs.

    `backlogs` is None if the broker does not answer. `reads` counts the node's history reads of the
    last five minutes, `partial_reads` those that lacked a node, and `missing` names such nodes.
    `unposted` has the recent events of answers that did not reach their conversation, newest first.
    """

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
    """The facts that are the same on every node.

    `unplaceable` maps each seat that no node may run to the reason. `backlogs` has the router's
    mailbox and those of seats without a node. `silent` are the nodes whose session has run out, and
    `missed` those that have died. `absent` may name a server twice.
    """

    now: datetime
    silent: tuple[str, ...] = ()
    missed: tuple[str, ...] = ()
    absent: tuple[Absent, ...] = ()
    unplaceable: Mapping[str, str] = field(default_factory=dict)
    backlogs: tuple[Backlog, ...] = ()
    dead: DeadLetters | None = None

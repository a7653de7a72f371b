"""What the alarm rules know: about one node, and about the fleet."""

from collections.abc import Mapping
from datetime import datetime

from msgspec import Struct, field

from crewlet.broker.health import Damage, Trouble
from crewlet.common.chores import Failure
from crewlet.storage.event_store.rows import EventRow, RecordHealth
from crewlet.storage.history.coverage import Missing
from crewlet.storage.statelog.status import CopyStatus
from crewlet.turns.outages.rules import Outage
from crewlet.turns.running import RunningTurn
from crewlet.turns.running_reflection import RunningReflection


class Backlog(Struct, frozen=True, kw_only=True):
    """A mailbox that has messages.

    - `seat` is the handle of the mailbox's seat. It is empty for the router's mailbox.
    - `waiting` and `in_flight` count the messages that wait, and those that are being handled.
    - `state` is the seat's state, as `crewlet why` names it.
    - `oldest` is when the oldest message was stored, or None if that was not read.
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

    - `seats` are the seats that have any. '' stands for the shared mailboxes.
    - `id` and `reason` are those of the newest dead letter.
    - `causes` has a key for each different failure among the newest dead letters, so that a person
      is told of each failure once.
    """

    count: int
    since: datetime
    seats: tuple[str, ...]
    id: str
    reason: str
    causes: tuple[str, ...] = ()


class Absent(Struct, frozen=True, kw_only=True):
    """A NATS server that is missing from its cluster.

    - `server` is its name, or empty if that is unknown.
    - `holders` are the servers that have current copies of the data.
    - `gone` says that the missing server's node has no session either.
    - `surplus` says that more servers have joined the cluster than the node file lists.
    """

    server: str
    since: datetime
    holders: tuple[str, ...] = ()
    gone: bool = False
    surplus: bool = False


class NodeFacts(Struct, frozen=True, kw_only=True):
    """The facts about one node and the seats that it runs.

    - `connected` says whether the broker answers. `trouble` is a known fault of the broker.
    - `damage` is what was found damaged in the broker's files.
    - `behind` names a revision of the company that the node has refused, and why, or is empty.
    - `turns` and `reflections` are those that run on the node now.
    - `backlogs` are the mailboxes that have messages, or None if the broker does not answer.
    - `unposted` has the recent events of answers that did not reach their conversation, newest
      first.
    - `record` is the health of the node's event store.
    - `reads` counts the node's reads of the fleet's history in the last five minutes.
    - `partial_reads` counts those that lacked a node's answer, and `missing` names such nodes.
    - `copies` has the state of the node's copy of each state log.
    """

    node: str
    now: datetime
    connected: bool = True
    trouble: Trouble | None = None
    damage: Damage | None = None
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

    - `silent` are the nodes whose session has run out.
    - `missed` are the nodes that have died, and are expected to return.
    - `absent` are the NATS servers that the cluster lacks. It may name a server twice.
    - `unplaceable` maps each seat that no node may run to the reason.
    - `backlogs` has the router's mailbox, and those of the seats without a node.
    """

    now: datetime
    silent: tuple[str, ...] = ()
    missed: tuple[str, ...] = ()
    absent: tuple[Absent, ...] = ()
    unplaceable: Mapping[str, str] = field(default_factory=dict)
    backlogs: tuple[Backlog, ...] = ()
    dead: DeadLetters | None = None

"""`TaskHost` bundles the parts of a node that this package uses, so that it needs no `Node`."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final

from msgspec import Struct

from actors.fleet.lease import WORKER
from actors.ports import Clock
from crewlet.broker.coordination.store import Store
from crewlet.broker.port import CompanyBroker
from crewlet.broker.queue import Publisher
from crewlet.company import Company
from crewlet.node.tasks.open_work import OpenIds
from crewlet.node.timer_rows import TimerRows
from crewlet.turns.context import QuestionSender
from crewlet.turns.ledger.store import Ledger
from crewlet.turns.running import TurnRegistry
from crewlet.turns.runs.runs import Runs

SCHEDULER: Final = WORKER + "scheduler"


async def _nothing_known(handle: str) -> Mapping[str, str]:
    return {}


class TaskHost(Struct, frozen=True, kw_only=True):
    """The parts of a node that the code for tasks needs.

    - `owner_of`: returns the node that runs a seat, or None if it has none.
    - `waits`: returns what the oldest messages of a seat on this node wait for, by their ids.
    - `open_ids`: returns the features' functions that list the ids of their unfinished work. The
      sweep keeps the rows of those ids.
    - `scheduler_node`: returns the node that has the scheduler's lease, or ''.
    - `asks`: returns what carries questions to other seats, if the node has that.
    """

    node_id: str
    company: Callable[[], Company]
    owner_of: Callable[[str], str | None]
    broker: CompanyBroker
    store: Store
    queue: Publisher
    clock: Clock
    timers: TimerRows
    ledger: Ledger
    runs: Runs
    turns: TurnRegistry
    waits: Callable[[str], Awaitable[Mapping[str, str]]] = _nothing_known
    open_ids: Callable[[], Sequence[OpenIds]] = tuple
    scheduler_node: Callable[[], str] = str
    asks: Callable[[], QuestionSender | None] = lambda: None

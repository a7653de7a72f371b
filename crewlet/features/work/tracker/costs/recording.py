"""Records what each turn cost on its item in the tracker, and tells a turn the item's total."""

import asyncio
from typing import Final

import structlog
from msgspec import structs

from actors.tasks import Tasks
from crewlet.errors import CrewletError
from crewlet.events import Event, types
from crewlet.events.bodies import AgentTurnCompleted
from crewlet.events.phases import Spend
from crewlet.sources.native import TRACKER
from crewlet.storage.statelog.answers import Freshness
from crewlet.storage.statelog.envelope import SEAT, Author
from crewlet.storage.statelog.operation_id import derived_op_id
from crewlet.storage.statelog.refusals import LogRefusal
from crewlet.storage.statelog.service import StateLogService
from crewlet.turns.contract.turn import ItemCost, Turn

READ_TIMEOUT_S: Final = 0.1
"""The longest that a turn waits to learn its item's cost."""

STOP_TIMEOUT_S: Final = 2.0
"""How long a stop waits for costs that are still being written."""

MAX_WAITING: Final = 10_000
"""The most costs that are being written at a time."""

_POSTPONED: Final = frozenset({"defer", "unavailable", "misconfigured", "over_budget"})
"""The outcomes of a turn that will run again. It is recorded only if it used tokens."""
_PERMANENT_REFUSALS: Final = frozenset({"deleted", "op_reused", "record_too_large"})
"""The tracker's refusals after which another try cannot succeed."""

log = structlog.get_logger(__name__)


class ItemCosts:
    """Reads and records the costs of items. `on_event` gets each event that the node publishes."""

    def __init__(self, service: StateLogService) -> None:
        self._service = service
        self._tasks = Tasks()

    async def prepare(self, turn: Turn) -> Turn:
        """Return the turn with what its item has cost so far, if that can be read in time."""
        if turn.work_item is None or turn.work_item.backend != TRACKER or not self.is_on():
            return turn
        return structs.replace(turn, work_item_cost=await self._cost_of(turn.work_item.id))

    async def _cost_of(self, key: str) -> ItemCost | None:
        from crewlet.features.work.tracker import queries  # only with a `project`
        from crewlet.features.work.tracker.reads import questions  # only with a `project`

        floor = self._service.floors.of(self._service.register[TRACKER].stream)
        try:
            async with asyncio.timeout(READ_TIMEOUT_S):
                answer = await self._service.read(
                    questions.COST,
                    queries.OneItem(key=key),
                    surface="rest",
                    freshness=Freshness(level="stale", min_position=floor),
                )
        except CrewletError, TimeoutError, ValueError:
            return None
        return ItemCost(**structs.asdict(answer.value))

    def on_event(self, topic: str, event: Event) -> None:
        if event.type != types.AGENT_TURN_COMPLETED or not self.is_on():
            return
        # A cost that is not recorded here is found and recorded later by lost_costs.py.
        if chargeable(event) and len(self._tasks) < MAX_WAITING:
            self._tasks.start(self.append(event), name="cost")

    async def stop(self) -> None:
        await self._tasks.stop(STOP_TIMEOUT_S)

    async def append(self, event: Event) -> str:
        """Record the cost of a chargeable turn.

        Return '' if that is settled, or else the reason why it must be tried again. Every try, on
        any node, uses the same operation id, so the cost counts once.
        """
        ended = event.read(AgentTurnCompleted)
        assert ended.work_item
        return await self.charge(ended.work_item.id, event, ended.outcome)

    async def charge(self, key: str, event: Event, outcome: str) -> str:
        """Like `append`, for any event of a turn that has a `spend`."""
        from crewlet.features.work.tracker import arguments
        from crewlet.features.work.tracker.writes import commands

        spend = event.value("spend", Spend, Spend())
        seat = event.value("agent_role", str, "")
        turn_id = event.value("turn_id", str, "")
        by = Author(name=seat, role=SEAT, seat=seat, turn=turn_id)
        op_id = derived_op_id(event.timestamp, event.id, step="turn")
        try:
            args = arguments.TurnCost(
                key=key,
                turn=turn_id,
                seat=seat,
                outcome=outcome,
                tokens=spend.tokens,
                seconds=max(0.0, round(event.value("duration_s", float, 0.0), 3)),
                cost_usd=spend.cost_usd,
                guessed=spend.guessed_rounds > 0,
            )
            written = await self._service.write(commands.RECORD_TURN, args, by=by, op_id=op_id)
        except (CrewletError, ValueError) as error:
            if isinstance(error, LogRefusal) and error.code not in _PERMANENT_REFUSALS:
                return str(error)
            log.warning("cost_not_recorded", turn=turn_id, error=str(error))
            return ""
        return "the broker did not confirm the record" if written.outcome == "unknown" else ""

    def is_on(self) -> bool:
        """Whether this company has a tracker."""
        return any(domain.name == TRACKER for domain in self._service.domains())


def chargeable(event: Event) -> bool:
    """Whether a completed turn worked on an item, and was not merely postponed."""
    ended = event.read(AgentTurnCompleted)
    if not ended.work_item or ended.work_item.backend != TRACKER:
        return False
    return ended.outcome not in _POSTPONED or bool(ended.spend and ended.spend.tokens)

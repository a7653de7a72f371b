"""Records what each turn cost on its item in the tracker, and tells a turn the item's total."""

from __future__ import annotations

import asyncio
from typing import Final

import structlog
from msgspec import structs

from crewlet.errors import CrewletError
from crewlet.events import Event, types
from crewlet.events.bodies import AgentTurnCompleted
from crewlet.events.phases import Spend
from crewlet.sources.native import TRACKER
from crewlet.statelog.answers import Freshness
from crewlet.statelog.envelope import SEAT, Author
from crewlet.statelog.operation_id import derived_op_id
from crewlet.statelog.position import Position
from crewlet.statelog.refusals import LogRefusal
from crewlet.statelog.service import StateLogService
from crewlet.turn import ItemCost, Turn

READ_S: Final = 0.1
"""The longest that a turn waits to learn its item's cost."""

RETRY_S: Final = (1.0, 4.0, 15.0, 60.0, 300.0, 900.0)
"""Pauses between the tries of one record. Together they outlast an outage of 21 minutes."""

FLUSH_S: Final = 2.0

MAX_WAITING: Final = 10_000

_POSTPONED: Final = frozenset({"defer", "unavailable", "misconfigured", "over_budget"})

log = structlog.get_logger(__name__)


class ItemCosts:
    """`on_event` is a listener of the node's publisher."""

    def __init__(self, service: StateLogService) -> None:
        self._service = service
        self._tasks: dict[asyncio.Task[None], str] = {}

    async def prepare(self, turn: Turn) -> Turn:
        """Raise the node's floors to the turn's triggers, and add what its item has cost."""
        for event in turn.events:
            if event.trigger_position:
                self._service.raise_floor(Position.parse(event.trigger_position))
        if turn.work_item is None or turn.work_item.backend != TRACKER or not self._is_on():
            return turn
        return structs.replace(turn, work_item_cost=await self._cost_of(turn.work_item.id))

    async def _cost_of(self, key: str) -> ItemCost | None:
        from crewlet.domains.tracker import queries, questions  # only with a `project`

        floor = self._service.floors.of(self._service.register[TRACKER].stream)
        try:
            async with asyncio.timeout(READ_S):
                answer = await self._service.read(
                    questions.COST,
                    queries.OneItem(key=key),
                    surface="rest",
                    freshness=Freshness(level="stale", min_position=floor),
                )
        except (CrewletError, TimeoutError, ValueError):
            return None
        return ItemCost(**structs.asdict(answer.value))

    def on_event(self, topic: str, event: Event) -> None:
        if event.type != types.AGENT_TURN_COMPLETED or not self._is_on():
            return
        ended = event.read(AgentTurnCompleted)
        if not ended.work_item or ended.work_item.backend != TRACKER:
            return
        if ended.outcome in _POSTPONED and not (ended.spend and ended.spend.tokens):
            return
        if len(self._tasks) >= MAX_WAITING:
            _warn(ended.turn_id, f"{MAX_WAITING} records are waiting")
            return
        task = asyncio.create_task(self._record(event, ended, ended.work_item.id), name="cost")
        self._tasks[task] = ended.turn_id
        task.add_done_callback(self._tasks.pop)

    async def stop(self) -> None:
        if not self._tasks:
            return
        _, left = await asyncio.wait(list(self._tasks), timeout=FLUSH_S)
        for task in left:
            _warn(self._tasks[task], "the node stopped")
            task.cancel()
        await asyncio.gather(*left, return_exceptions=True)

    async def _record(self, event: Event, ended: AgentTurnCompleted, key: str) -> None:
        """Append the cost. All tries have one operation id, so it counts once."""
        from crewlet.domains.tracker import arguments, commands

        spend, seat = ended.spend or Spend(), ended.agent_role
        by = Author(name=seat, role=SEAT, seat=seat, turn=ended.turn_id)
        op_id = derived_op_id(event.timestamp, event.id, step="turn")
        for pause_s in (0.0, *RETRY_S):
            await asyncio.sleep(pause_s)
            try:
                args = arguments.TurnCost(
                    key=key,
                    turn=ended.turn_id,
                    seat=seat,
                    outcome=ended.outcome,
                    tokens=spend.tokens,
                    seconds=max(0.0, round(ended.duration_s, 3)),
                    cost_usd=spend.cost_usd,
                )
                written = await self._service.write(commands.RECORD_TURN, args, by=by, op_id=op_id)
            except LogRefusal as refused:
                error = str(refused)
            except (CrewletError, ValueError) as refused:  # such as an item that was purged
                error = str(refused)
                break
            else:
                if written.outcome != "unknown":
                    return
                error = "the broker did not confirm the record"
        _warn(ended.turn_id, error)

    def _is_on(self) -> bool:
        return any(domain.name == TRACKER for domain in self._service.domains())


def _warn(turn_id: str, error: str) -> None:
    log.warning("cost_not_recorded", turn=turn_id, error=error)

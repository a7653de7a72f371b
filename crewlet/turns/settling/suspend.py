"""Suspends a turn that must wait for something slow, and stores a run that resumes it later.

First the run's row is written, and the seat is held if the run asks for that. Then the turn's
messages (its triggers) are recorded in the ledger as handled, so that they start no second turn.

If this is interrupted, the row proves that the turn suspended. The node that acquires the seat or
ends the run then records the triggers.

A handler returns `Suspend` itself. The node creates `Waits`, a subclass, for a handler that has
reached a durable wait. `runs.waits` keeps those runs.
"""

import asyncio
from typing import Final

import structlog

from actors.delivery import Ack, Defer
from actors.failpoints import reached
from actors.fleet.lease import Fenced
from actors.retry import level_of, retry_until_answered
from crewlet.broker.queue.decode import event_of, root_of_message
from crewlet.errors import StoreUnavailable
from crewlet.events import types
from crewlet.turns.context import asked_for, conversation_in, fence_of, is_for_chat, tasks_in
from crewlet.turns.contract.turn import Suspend, Turn
from crewlet.turns.durable.waits import Waits
from crewlet.turns.messages.outsiders import serves_outsider
from crewlet.turns.pending import PendingTurn
from crewlet.turns.runs.events import ENDS, triggers_of
from crewlet.turns.runs.runs import Opened
from crewlet.turns.runs.state_machine import Origin
from crewlet.turns.services import Services

MAX_WRITE_TRIES: Final = 30
WRITE_RETRY_S: Final = 1.0
"""The writes are retried for about 30 s, as those of a finished turn are."""

UNDECIDED: Final = "could not confirm that the run was opened and its turn recorded"

log = structlog.get_logger(__name__)


def run_origin(turn: Turn, node_id: str, agent_id: str, triggers: tuple[str, ...]) -> Origin:
    """Return what a run must remember of the turn that opens it, to resume that turn later."""
    fence = fence_of(turn)
    return Origin(
        turn_id=turn.turn_id,
        node=node_id,
        epoch=0 if fence is None else fence.epoch,
        agent_id=agent_id,
        partition_key=turn.conversation.partition_key,
        conversation_identity=conversation_in(turn),
        triggers=triggers,
        traceparent=turn.traceparent,
        depth=turn.delegation_depth,
        chain=turn.delegation_chain,
        work_item=turn.work_item,
        for_chat=is_for_chat(turn),
        outsider=serves_outsider(turn),
        tasks=tasks_in(turn),
        root=asked_for(turn),
        channel=_channel_of(turn),
    )


def _channel_of(turn: Turn) -> str:
    """Return the channel of the colleague's question that the turn serves, or ''."""
    own = (event for event in turn.events if event.type in (types.A2A_REQUEST, *ENDS))
    return next((str(event.metadata.get("channel_id", "")) for event in own), "")


class TurnSuspender:
    """Suspends turns into long runs."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._clock = services.clock

    async def suspend(self, work: PendingTurn, turn: Turn, wait: Suspend) -> Ack | Defer:
        """Return Ack once the row is written, the seat is held and the triggers are recorded.

        Raises Fenced if another node owns the seat, after withdrawing the row. Raises RunTaken.
        """
        opened: Opened | None = None

        async def attempt() -> None:
            nonlocal opened
            opened = opened or await self._open(work, turn, wait)
            reached("after_run_opened")
            await self.record(work, turn)
            await self._services.runs.recorded(opened.stored.run)

        def failed(error: Exception) -> None:
            log.log(level_of(error), "suspension_unwritable", turn=turn.turn_id, error=str(error))

        try:
            await retry_until_answered(
                attempt,
                StoreUnavailable,
                tries=MAX_WRITE_TRIES,
                pause_s=WRITE_RETRY_S,
                on_retry=failed,
            )
        except Fenced:
            log.warning("suspension_fenced", seat=work.seat.handle, turn=turn.turn_id)
            if opened is not None:
                await self._services.runs.withdraw(opened)
            raise
        except StoreUnavailable as error:
            failed(error)
            if opened is not None and isinstance(wait, Waits):
                # The ledger's write may have succeeded. The run ends only once the ledger shows it.
                self._services.runs.waits.maybe_recorded(opened.stored.run)
            await asyncio.sleep(WRITE_RETRY_S)  # the same pause before the requeue
            return Defer(reason=UNDECIDED)
        reached("after_complete_before_ack")
        return Ack()

    async def _open(self, work: PendingTurn, turn: Turn, wait: Suspend) -> Opened:
        triggers = triggers_of([event_of(message) for message in work.messages])
        origin = run_origin(turn, self._services.node_id, work.seat.agent_id, triggers)
        if isinstance(wait, Waits):
            return Opened(*await self._services.runs.waits.open(work.seat.handle, origin, wait))
        return await self._services.runs.open(
            work.seat.handle,
            wait.run_id,
            origin,
            holds_seat=wait.holds_seat,
            timeout_s=wait.timeout_s,
        )

    async def record(self, work: PendingTurn, turn: Turn) -> None:
        """Record the turn's messages as handled, without a result. Raises Fenced."""
        await self._services.ledger.record(
            work.seat.handle,
            [message.id for message in work.messages],
            turn_id=turn.turn_id,
            node=self._services.node_id,
            at=self._clock.now(),
            fence=work.partition.fence,
            root=root_of_message(work.seat.handle, work.messages[0]),
        )

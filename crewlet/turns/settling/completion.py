"""Records a finished turn, and then sends its replies.

The replies are stored first, and the turn's messages are then recorded in the ledger of finished
turns. If the node crashes after that, the seat's next node can send the replies, and need not run
the turn again.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

import structlog
from msgspec.structs import replace

from actors.failpoints import reached
from actors.fleet.lease import Fence, Fenced
from actors.retry import level_of, retry_until_answered
from crewlet.broker.queue.decode import event_of, root_of_message
from crewlet.errors import StoreUnavailable
from crewlet.events.ids import is_named
from crewlet.turns.hooks import CompletedTurn
from crewlet.turns.inquiries.of_turn import TurnInquiries
from crewlet.turns.ledger.store import Result, message_key, resumed_key
from crewlet.turns.runs.events import triggers_of, woken_task
from crewlet.turns.services import Services

LEDGER_RETRY_S: Final = 1.0
LEDGER_TRIES: Final = 30
"""A completion is retried for about 30 s before the turn's messages are requeued."""

log = structlog.get_logger(__name__)


class CompletionRecorder:
    """Records completed turns and sends their replies."""

    def __init__(self, services: Services) -> None:
        self._services = services

    async def with_inquiries(
        self, turn: CompletedTurn, inquiries: TurnInquiries | None
    ) -> CompletedTurn | None:
        """Add the turn's result to its inquiries, and return the turn with them.

        An inquiry links a caller to the seat's questions to colleagues. Call this before `record`.
        Returns None if the store does not answer.
        """
        if inquiries is None or (result := turn.result) is None:
            return turn
        found = await self._write_with_retries(turn, lambda: inquiries.end(turn.turn_id, result))
        return None if found is None else replace(turn, inquiries=found)

    async def record(
        self, turn: CompletedTurn, fence: Fence | None, shown: Sequence[str] = ()
    ) -> list[str] | None:
        """Record the triggers and the `shown` messages as handled.

        Replies are stored first, so that the seat's next owner can send them if this node dies
        after the completion. Returns the outboxes' remarks for the turn's event, or None if the
        result of the write stays unknown. Raises Fenced if another node owns the seat.
        """
        message_ids = [message.id for message in turn.messages]
        triggers = triggers_of([event_of(message) for message in turn.messages])
        results = _results_by_caller(turn)
        # A caller with an inquiry has ended only once the inquiry has a result. If an earlier turn
        # has written that caller's own row, its result needs a second row.
        ended = [id for id in triggers if id not in results]
        ended += [id for id, result in results.items() if result is not None]
        second_rows = [resumed_key(id) for id in ended if id not in message_ids and is_named(id)]
        # If the message only ends a task's wait, write the task's row and none for the message.
        # One row is written several times as fast as two, and `SkipCompleted` finds the task's.
        if second_rows and woken_task(event_of(turn.messages[0])):
            message_ids = []
        ids = list(dict.fromkeys((*message_ids, *second_rows, *map(message_key, shown))))
        return await self._write_with_retries(turn, lambda: self._record(turn, ids, fence))

    async def _write_with_retries[T](
        self, turn: CompletedTurn, write: Callable[[], Awaitable[T]]
    ) -> T | None:
        """Repeat a write while the store is unavailable. Return None after LEDGER_TRIES."""

        def failed(error: Exception) -> None:
            log.log(level_of(error), "ledger_unwritable", turn=turn.turn_id, error=str(error))

        try:
            return await retry_until_answered(
                write,
                StoreUnavailable,
                tries=LEDGER_TRIES,
                pause_s=LEDGER_RETRY_S,
                on_retry=failed,
            )
        except Fenced:
            log.warning("completion_fenced", seat=turn.handle, turn=turn.turn_id)
            raise
        except StoreUnavailable as error:
            failed(error)
            await asyncio.sleep(LEDGER_RETRY_S)  # the same pause before the requeue
            return None

    async def _record(
        self, turn: CompletedTurn, ids: Sequence[str], fence: Fence | None
    ) -> list[str]:
        services = self._services
        notes = [await outbox.keep(turn) for outbox in services.outboxes]
        reached("before_complete")
        await services.ledger.record(
            turn.handle,
            ids,
            turn_id=turn.turn_id,
            node=services.node_id,
            at=services.clock.now(),
            fence=fence,
            result=turn.result,
            instead=_results_by_caller(turn),
            root=root_of_message(turn.handle, turn.messages[0]) if turn.messages else None,
        )
        return notes

    async def send(self, turn: CompletedTurn) -> list[str]:
        """Send the stored replies of a recorded turn."""
        outboxes = self._services.outboxes
        return [await one.send(turn.handle, turn.messages, *turn.inquiries) for one in outboxes]


def _results_by_caller(turn: CompletedTurn) -> dict[str, Result | None]:
    """Return the result for each caller that has an inquiry; None while that is still open."""
    return {id: one.result for one in turn.inquiries for id in one.callers}

"""Waits for the answer to one task, for `Node.request` and `Node.answer`."""

from crewlet.broker.queue.decode import conversation_identity
from crewlet.broker.queue.publisher import UNKNOWN_AFTER_S
from crewlet.common.display_names import outcome_text
from crewlet.common.task_status import check_failed
from crewlet.common.wording import where_task_waits
from crewlet.errors import NodeRefused, TaskFailed
from crewlet.events import Event
from crewlet.events.bodies.tasks import task_id_of
from crewlet.events.ids import named_id
from crewlet.node.calls.self_wait import waiting_in
from crewlet.node.parts import NodeParts
from crewlet.node.tasks.answers import Waiter
from crewlet.node.tasks.progress import Progress
from crewlet.node.tasks.send import store_task
from crewlet.turns.context import NodeTurnContext


async def request_answer(
    node: NodeParts,
    handle: str,
    task: Event,
    timeout_s: float,
    *,
    check: bool,
    turn: NodeTurnContext | None = None,
) -> str:
    """Store the task and return its answer. `Node.request` lists the errors.

    With `check`, an answer whose work has failed its check raises too. `turn` is the one whose
    handler makes this call, if any.
    """
    answers = node.answers
    turn = await _unless_ended(node, turn, handle, task_id_of(task))
    async with (
        waiting_in(node.turns, turn, handle, task.id, conversation_identity(task)),
        answers.before_send(task.id) as waiter,
    ):
        sent = await store_task(node, handle, task, UNKNOWN_AFTER_S)
        waiter.stored(handle, sent.receipt, node.clock.now())
        return await _answer(node, handle, waiter, timeout_s, check=check)


async def await_answer(
    node: NodeParts,
    handle: str,
    id: str,
    timeout_s: float,
    *,
    check: bool,
    turn: NodeTurnContext | None = None,
) -> str:
    """Like `request_answer`, for a task that has been sent."""
    await node.tasks.check_known(handle, id)
    event_id = named_id(handle, id)
    turn = await _unless_ended(node, turn, handle, id)
    async with waiting_in(node.turns, turn, handle, event_id, None):
        with node.answers.waiter(event_id) as waiter:
            return await _answer(node, handle, waiter, timeout_s, check=check)


async def _unless_ended(
    node: NodeParts, turn: NodeTurnContext | None, handle: str, id: str
) -> NodeTurnContext | None:
    """Return `turn`, or None for an ended task of its own seat, which needs no turn after it."""
    if turn is None or turn.work is None or turn.work.seat.handle != handle or not id:
        return turn
    return None if (await node.tasks.status(handle, id)).has_ended else turn


async def _answer(
    node: NodeParts, handle: str, waiter: Waiter, timeout_s: float, *, check: bool
) -> str:
    rows = [row async for row in node.answers.follow(waiter, timeout_s)]
    if not rows or not rows[-1].final:
        raise NodeRefused(f"the node stopped before {handle} answered the task {waiter.event_id}")
    *earlier_rows, last = rows
    if check and last.outcome == "ack" and last.verdict == "failed":
        raise check_failed(handle, waiter.event_id, last.work or "", last.answer)
    if last.outcome == "ack":
        return last.answer or ""
    if last.outcome == "timeout":
        # Add the latest progress, unless that is a wait for colleagues, which `where` reports.
        last_progress = (
            f"; last: {_text(handle, earlier_rows[-1])}"
            if earlier_rows and not earlier_rows[-1].awaits
            else ""
        )
        where = where_task_waits(last.awaits or ())
        if (row := waiter.task) and row.due_at and row.due_at > node.clock.now():
            where = f"the task is delayed until {row.due_at:%Y-%m-%d %H:%M:%S} UTC"
        raise TimeoutError(
            f"{handle} did not answer within {timeout_s:g} s; {where}{last_progress}"
        )
    raise TaskFailed(
        _text(handle, last), outcome=last.outcome, event_id=waiter.event_id, reason=last.reason
    )


def _text(handle: str, row: Progress) -> str:
    return outcome_text(handle, row.outcome, row.reason)

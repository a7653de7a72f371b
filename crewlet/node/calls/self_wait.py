"""Keeps a handler that calls `Node.request` or `Node.answer` from waiting for itself."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from crewlet.broker.queue.decode import event_of
from crewlet.errors import NodeRefused
from crewlet.turns.context import CALLING, NodeTurnContext
from crewlet.turns.contract.step import HANDLER_TASK, current_step
from crewlet.turns.durable.subtasks import ancestors
from crewlet.turns.running import TurnRegistry


def waiting_turn(turns: TurnRegistry) -> NodeTurnContext | None:
    """Return the turn whose handler is waiting for the current asyncio task, or None.

    A task that a handler started in the background does not block the turn, unless it runs a step.
    """
    context = CALLING.get()
    if context is None or context.over or turns.context_of(context.turn_id) is not context:
        return None
    root, task = HANDLER_TASK.get(), asyncio.current_task()
    is_in_background = root and task and root is not task and root not in ancestors(task)
    return None if is_in_background and current_step() is None else context


@asynccontextmanager
async def waiting_in(
    turns: TurnRegistry,
    context: NodeTurnContext | None,
    handle: str,
    task: str,
    conversation: str | None,
) -> AsyncIterator[None]:
    """Let the turn `context` wait for a task of `handle`. Raises NodeRefused if that cannot end.

    `conversation` is that of the task, or None if it is not known. The turn gives up its slot of
    the node, which the task may need.
    """
    if context is None or (work := context.work) is None:
        yield
        return
    if handle == work.seat.handle:
        seat_turns = (turns.context_of(turn.turn_id) for turn in turns.all_of(handle))
        waiting = {
            one for one in seat_turns if isinstance(one, NodeTurnContext) and one.own_requests
        }
        if task in (*(one.id for one in work.tasks), event_of(work.shown[0]).id):
            raise _refusal(handle, "that is its own task")
        if conversation == work.messages[0].conversation:
            raise _refusal(
                handle, "that task is behind this one, in the same or in no conversation"
            )
        kept_for_chat = conversation == ""
        if len(waiting | {context}) >= work.seat.max_concurrent - kept_for_chat:
            raise _refusal(handle, "no place of its `max_concurrent` is left for that task")
    context.own_requests += handle == work.seat.handle
    try:
        await context.free_slot()
        yield
    finally:
        context.own_requests -= handle == work.seat.handle


def _refusal(handle: str, why: str) -> NodeRefused:
    remedy = "do the work in this turn, or ask another seat with `turn.consult`"
    return NodeRefused(f"the handler of {handle} would wait for itself, because {why}: {remedy}")

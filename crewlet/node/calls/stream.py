"""Streams a task to a reader: its text as it is written, and then its end."""

import asyncio
import math
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine
from contextlib import aclosing, suppress
from typing import Any, Final

from crewlet.common.task_arguments import checked_cursor
from crewlet.common.task_status import Piece, TaskStatus
from crewlet.common.wording import stream_timeout
from crewlet.errors import NodeRefused, StoreUnavailable, TaskTimeout
from crewlet.events.ids import named_id
from crewlet.node.parts import NodeParts

STATUS_POLL_S: Final = 10.0
"""How often a stream shows that it is alive, and reads the status in case it has missed the end."""

STATUS_LAG_S: Final = 0.2
"""How long to wait for the task's status to show an end that an event has already announced."""

type OnLoop = Callable[[Coroutine[Any, Any, Piece | None]], Awaitable[Piece | None]]


class NodeStopped(NodeRefused):
    """The reader's node has stopped. The task goes on, and another node can show it."""


async def task_stream(
    node: NodeParts, handle: str, id: str, after: str, timeout_s: float
) -> AsyncGenerator[Piece | None]:
    """Yield the task's pieces after the cursor `after`, up to and including the `end` piece.

    None is yielded at the start and every STATUS_POLL_S, so that the caller can keep its connection
    alive. Raises the errors of `Tasks.status`, TooManyReaders, NodeStopped, and TaskTimeout after
    `timeout_s`.
    """
    after = checked_cursor(after)
    status = await node.tasks.status(handle, id)
    if _is_over(status):
        yield _end(status)
        return
    ending = _until_over(node, status, timeout_s)
    pieces = node.draft_readers.between(ending, handle, named_id(handle, id), after)
    async with aclosing(pieces):
        async for piece in pieces:
            yield piece
            if piece is not None and piece.kind == "end":
                return


async def _until_over(
    node: NodeParts, status: TaskStatus, timeout_s: float
) -> AsyncGenerator[Piece | None]:
    """Yield None at each poll of the task's status, and the `end` piece once the task is over."""
    deadline = node.clock.monotonic() + timeout_s
    pause_s = STATUS_POLL_S
    is_timed_out = False
    while not _is_over(status):
        if is_timed_out:
            error = TaskTimeout(stream_timeout(status.handle, status.id, timeout_s))
            error.id = status.id
            raise error
        yield None
        left_s = deadline - node.clock.monotonic()
        has_final_event = await _wait_for_final_event(node, status, min(pause_s, left_s))
        # The timeout is raised in the next round, so that the status is read once more first.
        is_timed_out = left_s <= pause_s and not has_final_event
        pause_s = STATUS_LAG_S if has_final_event else STATUS_POLL_S
        try:
            status = await node.tasks.status(status.handle, status.id)
        except StoreUnavailable:
            await asyncio.sleep(STATUS_LAG_S)
    yield _end(status)


async def _wait_for_final_event(node: NodeParts, task: TaskStatus, within_s: float) -> bool:
    """Wait up to `within_s` for the task's final event, and return whether it came."""
    with suppress(TimeoutError), node.answers.waiter(named_id(task.handle, task.id)) as waiter:
        async with asyncio.timeout(within_s):
            rows = [row async for row in node.answers.follow(waiter, math.inf)]
        if not any(row.final for row in rows):
            raise NodeStopped(f"the node stopped before the task {task.id!r} had ended")
        return True
    return False


def _is_over(status: TaskStatus) -> bool:
    return status.has_ended or status.state == "unknown"


def _end(status: TaskStatus) -> Piece:
    """Return the last piece of a stream. It has an answer only if the task is done.

    Work that failed its check has text too, which a reader must not take for an answer.
    """
    answer = status.answer if status.state == "done" else None
    return Piece("end", answer or "", "", status)


async def stream_for_host(
    node: NodeParts, on_loop: OnLoop, handle: str, id: str, after: str, timeout_s: float
) -> AsyncGenerator[Piece]:
    """Implement `Node.stream`.

    `on_loop` runs a step on the node's event loop, which may differ from the caller's.
    """
    pieces = task_stream(node, handle, id, after, timeout_s)
    # On another loop, a cancelled step may still be running when `close` begins.
    stepping = asyncio.Lock()

    async def step() -> Piece | None:
        async with stepping:
            async for piece in pieces:
                if piece is not None:
                    return piece
        return None

    async def close() -> None:
        async with stepping:
            await pieces.aclose()

    try:
        while piece := await on_loop(step()):
            yield piece
    finally:
        with suppress(NodeRefused):  # the node's loop has ended
            await on_loop(close())

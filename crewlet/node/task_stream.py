"""The stream of a task: the pieces of its draft, and then its end."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine
from contextlib import aclosing, suppress
from typing import Any, Final, TypeAlias

from crewlet.errors import NodeRefused, StoreUnavailable, TaskTimeout
from crewlet.events.ids import named_id
from crewlet.node.parts import NodeParts
from crewlet.task_arguments import checked_cursor
from crewlet.task_status import Piece, TaskStatus
from crewlet.wording import stream_timeout

LOOK_EVERY_S: Final = 10.0
"""How often a stream shows that it is alive, and reads the status in case it has missed the end."""

SETTLE_S: Final = 0.2
"""The wait for the record of an end whose event has come first."""

OnLoop: TypeAlias = Callable[[Coroutine[Any, Any, Piece | None]], Awaitable[Piece | None]]


async def task_stream(
    node: NodeParts, handle: str, id: str, after: str, timeout_s: float
) -> AsyncGenerator[Piece | None, None]:
    """Yield the pieces, and None at the start and every LOOK_EVERY_S.

    It ends without an `end` after `timeout_s`, and when the node stops. Raises as `Tasks.status`,
    and TooManyReaders."""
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
) -> AsyncGenerator[Piece | None, None]:
    now = node.clock.monotonic
    deadline = now() + timeout_s
    event_id = named_id(status.handle, status.id)
    pause_s = LOOK_EVERY_S
    while not _is_over(status):
        if now() >= deadline:
            return
        yield None
        with node.answers.waiter(event_id) as waiter:
            wait_s = min(pause_s, deadline - now())
            rows = [row async for row in node.answers.follow(waiter, wait_s)]
        if not rows or not rows[-1].final:  # the node has stopped
            return
        pause_s = LOOK_EVERY_S if rows[-1].outcome == "timeout" else SETTLE_S
        try:
            status = await node.tasks.status(status.handle, status.id)
        except StoreUnavailable:
            await asyncio.sleep(SETTLE_S)
    yield _end(status)


def _is_over(status: TaskStatus) -> bool:
    return status.has_ended or status.state == "unknown"


def _end(status: TaskStatus) -> Piece:
    return Piece("end", status.answer or "", "", status)


async def stream_for_host(
    node: NodeParts, on_loop: OnLoop, handle: str, id: str, after: str, timeout_s: float
) -> AsyncGenerator[Piece, None]:
    """`Node.stream`. `on_loop` runs a step on the node's event loop, which may be another one."""
    deadline = node.clock.monotonic() + timeout_s
    pieces = task_stream(node, handle, id, after, timeout_s)
    stepping = asyncio.Lock()  # on another loop, a cancelled step ends only after its caller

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
            if piece.kind == "end":
                return
    finally:
        with suppress(NodeRefused):  # the node's loop has ended
            await on_loop(close())
    if node.clock.monotonic() < deadline:
        raise NodeRefused(f"the node stopped before the task {id!r} of {handle} had ended")
    error = TaskTimeout(stream_timeout(handle, id, timeout_s))
    error.id = id
    raise error

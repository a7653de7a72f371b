"""Waits for the answer to one task, for `Node.request`."""

from __future__ import annotations

import asyncio
from contextlib import aclosing

from actors.tasks import cancel_and_wait
from crewlet.display_names import word
from crewlet.errors import NodeRefused, TaskFailed
from crewlet.node.parts import NodeParts
from crewlet.node.verbs.answer import Awaited, Progress, progress_of


async def answer_to(
    node: NodeParts, handle: str, event_id: str, timeout_s: float, stopped: asyncio.Event
) -> str:
    """`Node.request` lists the errors."""
    following = asyncio.create_task(_last_rows(node, Awaited(event_id, timeout_s)))
    stopping = asyncio.create_task(stopped.wait())
    try:
        done, _ = await asyncio.wait((following, stopping), return_when=asyncio.FIRST_COMPLETED)
        if following not in done:
            raise NodeRefused(f"the node stopped before {handle} answered the task {event_id}")
        before, last = following.result()
    finally:
        await cancel_and_wait(following)
        await cancel_and_wait(stopping)
    if last.outcome == "ack":
        return last.answer or ""
    if last.outcome == "timeout":
        since = "" if before is None else f"; last: {_text(handle, before)}"
        raise TimeoutError(
            f"{handle} did not answer within {timeout_s:g} s; the task stays in its inbox{since}"
        )
    raise TaskFailed(_text(handle, last), outcome=last.outcome, event_id=event_id)


async def _last_rows(node: NodeParts, task: Awaited) -> tuple[Progress | None, Progress]:
    before = None
    async with aclosing(progress_of(node, task)) as rows:
        while not (row := await anext(rows)).final:
            before = row
    return before, row


def _text(handle: str, row: Progress) -> str:
    if row.outcome == "dead_letter":
        return row.reason
    return ": ".join(filter(None, (f"{handle} {word('did', row.outcome)}", row.reason)))

"""Puts a task into a seat's inbox, for `Node.send` and `crewlet send`."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, TypeVar

from msgspec import UNSET

from actors.ports import NotLive, Receipt
from crewlet import topics
from crewlet.broker.queue import Published
from crewlet.broker.queue.decode import CONVERSATION_IDENTITY, PARTITION_KEY
from crewlet.errors import NodeRefused, PublishUnknown, StoreUnavailable
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import TaskAssigned
from crewlet.events.ids import is_named, named_id
from crewlet.node.core import NodeCore
from crewlet.node.ingress import check_storage
from crewlet.node.task_rows import TaskRow, TaskRows
from crewlet.task_arguments import check_task

T = TypeVar("T")

CHAT: Final = "chat:"

RETRY_S: Final = 0.5


def new_task(
    core: NodeCore,
    handle: str,
    text: str,
    *,
    sender: str,
    conversation: str = "",
    by_machine: bool = False,
    id: str | None = None,
    traceparent: str = "",
    outsider: bool = False,
) -> Event:
    """Build a task's event. Raises NodeRefused for a wrong seat or argument.

    A conversation always starts with `chat:`, so a task cannot pose as part of a vendor's."""
    check_task(handle, text, sender=sender, conversation=conversation, id=id, outsider=outsider)
    seat = core.company.seat(handle)
    if seat is None or not seat.is_agent:
        known = ", ".join(s.handle for s in core.company.agents()[:20])
        what = "a human seat, which runs no turns" if seat else "not a seat of this company"
        raise NodeRefused(f"{handle!r} is {what}; agent seats: {known}")
    key = CHAT + conversation.removeprefix(CHAT)
    place = {PARTITION_KEY: key, CONVERSATION_IDENTITY: key} if conversation else {}
    return Event.new(
        types.TASK_ASSIGNED,
        id="" if id is None else named_id(handle, id),
        at=core.clock.now(),
        trace=Trace.joined(traceparent) if traceparent else Trace.below_current(),
        source=sender,
        payload={"recipient_handle": handle, **place},
        body=TaskAssigned(
            handle=handle,
            text=text,
            sender=sender,
            by_machine=by_machine or outsider or UNSET,
            outsider=outsider or UNSET,
        ),
    )


async def store_task(core: NodeCore, handle: str, task: Event, within_s: float) -> Published:
    """Return once the task is stored, now or by an earlier call. `Node.send` lists the errors."""
    publish = _publish_once if is_named(task.id) else _publish
    try:
        async with asyncio.timeout(within_s), core.sending:
            return await publish(core, handle, task, within_s)
    except TimeoutError:
        raise PublishUnknown(task.id, topics.inbox(handle), within_s) from None


async def _publish_once(core: NodeCore, handle: str, task: Event, within_s: float) -> Published:
    rows = TaskRows(core.broker.store)
    if row := await _until_answered(lambda: rows.get(task.id)):
        return Published(task.stamped(core.node_id), Receipt(row.position, duplicate=True))
    sent = await _publish(core, handle, task, within_s)
    # The row comes second: without a task it would turn every repeat away, while a second copy of
    # a task is skipped.
    await _until_answered(lambda: rows.add(task.id, TaskRow(handle, sent.receipt.position)))
    return sent


async def _publish(core: NodeCore, handle: str, task: Event, within_s: float) -> Published:
    check_storage(core.trouble())
    return await core.queue.publish(topics.inbox(handle), task, within_s=within_s)


async def _until_answered(call: Callable[[], Awaitable[T]]) -> T:
    """Repeat a call of the store through an election. Raises NotLive if the node has stopped."""
    while True:
        try:
            return await call()
        except StoreUnavailable as error:
            if isinstance(error.__cause__, NotLive):
                raise error.__cause__ from None
        await asyncio.sleep(RETRY_S)

"""Puts a task into a seat's inbox, for `Node.send` and `crewlet send`.

A task with an id is stored once, however often it is sent. A task with a delay goes into a timer's
row instead, and `timers` puts it into the inbox when it is due.
"""

import asyncio
import hashlib
import json
from collections.abc import Awaitable, Callable
from contextlib import aclosing
from datetime import timedelta
from operator import itemgetter
from typing import Final

from msgspec import UNSET, structs

from actors.ports import NotLive, Receipt, Unavailable
from crewlet import topics
from crewlet.broker.queue import Published
from crewlet.broker.queue.decode import (
    CHAT,
    CONVERSATION_IDENTITY,
    PARTITION_KEY,
    conversation_identity,
)
from crewlet.common.task_arguments import check_handle, check_task, task_text
from crewlet.company import Company
from crewlet.errors import NodeRefused, PublishUnknown, StoreUnavailable
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import TaskAssigned
from crewlet.events.bodies.tasks import (
    DUE_AT,
    EXPIRES_AT,
    SENT_AT,
    TASK_ID,
    Giver,
    first_time_of,
    task_id_of,
)
from crewlet.events.ids import is_named, named_id, new_id
from crewlet.node.core import NodeCore
from crewlet.node.tasks.ids import TaskIds
from crewlet.node.tasks.open_work import messages_in
from crewlet.node.tasks.rows import TaskRow, TaskRows
from crewlet.node.webhooks.ingress import check_storage

RETRY_S: Final = 0.5

ROW_WAIT_S: Final = 1.0
"""How long a repeated send waits for the first sender to write the task's row."""


class IdReused(NodeRefused):
    """A task's id names a task with another text or conversation. Nothing was stored."""

    code = "id_reused"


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
    delay_s: float = 0,
    expires_s: float | None = None,
    for_chat: bool = False,
    signed: Giver | None = None,
    automerge: bool = False,
) -> Event:
    """Build a task's event. Raises NodeRefused for a wrong seat or argument.

    The conversation's name always gets the prefix `chat:`, so a task cannot join the conversation
    of an issue or a vendor's thread. A task with a delay or an expiry always gets an id, so that it
    can be listed and cancelled."""
    check_task(
        handle,
        sender=sender,
        conversation=conversation,
        id=id,
        outsider=outsider,
        delay_s=delay_s,
        expires_s=expires_s,
    )
    check_seat(core.company, handle)
    now = core.clock.now()
    due_at = now + timedelta(seconds=delay_s)
    if id is None and (delay_s or expires_s):
        id = new_id()
    extras: dict[str, object] = {} if id is None else {TASK_ID: id}
    if delay_s:
        extras[SENT_AT] = now
        extras[DUE_AT] = due_at
    if expires_s:
        extras[EXPIRES_AT] = due_at + timedelta(seconds=expires_s)
    key = CHAT + conversation.removeprefix(CHAT)
    conversation_keys = {PARTITION_KEY: key, CONVERSATION_IDENTITY: key} if conversation else {}
    return Event.new(
        types.TASK_ASSIGNED,
        id="" if id is None else named_id(handle, id),
        at=due_at,
        trace=Trace.joined(traceparent) if traceparent else Trace.below_current(),
        source=sender,
        payload={"recipient_handle": handle, **conversation_keys, **extras},
        body=TaskAssigned(
            handle=handle,
            text=task_text(text),
            sender=sender,
            by_machine=by_machine or outsider or UNSET,
            outsider=outsider or UNSET,
            for_chat=for_chat or UNSET,
            signed=signed or UNSET,
            automerge=automerge or UNSET,
        ),
    )


def check_seat(company: Company, handle: str) -> None:
    """Raise NodeRefused unless this is an agent seat."""
    check_handle(handle)
    seat = company.seat(handle)
    if seat is None or not seat.is_agent:
        known = ", ".join(s.handle for s in company.agents()[:20])
        what = "a human seat, which runs no turns" if seat else "not a seat of this company"
        raise NodeRefused(f"{handle!r} is {what}; agent seats: {known}")


async def store_task(core: NodeCore, handle: str, task: Event, within_s: float) -> Published:
    """Return once the task is stored, now or by an earlier call. `Node.send` lists the errors."""
    publish = _publish_once if is_named(task.id) else _publish
    try:
        async with asyncio.timeout(within_s), core.sending:
            return await publish(core, handle, task, within_s)
    except TimeoutError:
        raise PublishUnknown(task.id, topics.inbox(handle), within_s) from None


async def _publish_once(core: NodeCore, handle: str, task: Event, within_s: float) -> Published:
    """Store a task with an id. If the id is taken, return a receipt marked as a duplicate."""
    rows = TaskRows(core.broker.store, core.clock)
    ids = TaskIds(core.broker)
    if row := await _until_answered(lambda: ids.take(task.id, core.clock.now())):
        _check_repeat(task, row.digest)
        return Published(task.stamped(core.node_id), Receipt(row.position, duplicate=True))
    if DUE_AT in task.payload:
        return await _delay(core, rows, handle, task)
    sent = await _publish(core, handle, task, within_s)
    if sent.receipt.duplicate:  # another call has sent this id, and has not written its row yet
        position = sent.receipt.position
        _check_repeat(
            task, await _until_answered(lambda: _first_digest(core, handle, task, position))
        )
    await _until_answered(lambda: core.timers.add_expiry(handle, task))
    # The row is written second. After a crash between the two writes, a row without its task would
    # turn every repeated send away. A task without its row only leads to a second copy, which the
    # seat skips.
    row = structs.replace(_row_of(handle, task), position=sent.receipt.position)
    await _until_answered(lambda: rows.add(task.id, row))
    return sent


def _row_of(handle: str, task: Event) -> TaskRow:
    conversation = conversation_identity(task)
    return TaskRow(
        handle,
        id=task_id_of(task),
        since=first_time_of(task),
        digest=_digest(task),
        root=conversation and f"{handle}/{conversation}",
    )


def _digest(task: Event) -> str:
    """Return a digest of the task's id, conversation and text, which a repeated send must match."""
    parts = (task.id, conversation_identity(task), _comparable(task.value("text", str, "")))
    return hashlib.sha256("\0".join(parts).encode()).hexdigest()[:32]


def _comparable(text: str) -> str:
    """Return a form of the text that is the same for each order of the keys in its JSON.

    A sender's repeat may build an equal dict in another order. Numbers stay as they are written,
    and a repeated key keeps each value, so that no two different values get one form.
    """
    if not text.lstrip().startswith(("{", "[")):
        return text
    try:
        data = json.loads(
            text,
            object_pairs_hook=lambda pairs: {"pairs": sorted(pairs, key=itemgetter(0))},
            parse_float=lambda digits: {"number": digits},
        )
        return json.dumps(data)
    except ValueError, RecursionError:
        return text


def _check_repeat(task: Event, first_digest: str) -> None:
    """Raise IdReused if the first task with this id had another digest. '' means it is unknown."""
    if first_digest and first_digest != _digest(task):
        raise IdReused(
            f"the id {task_id_of(task)!r} names a task with another text or conversation: give "
            "this one a new id, or wait for that one with `answer`"
        )


async def _first_digest(core: NodeCore, handle: str, task: Event, position: int) -> str:
    """Return the digest of the task that the broker has at `position` under this one's id.

    If that has left the inbox, its sender has ROW_WAIT_S to write its row. Return '' if it does
    not.
    """
    inbox = topics.inbox_of(handle)
    async with aclosing(messages_in(core.broker, inbox, max(position - 1, 0), 1)) as messages:
        _, first = await anext(messages, (None, None))
    if first is not None and first.id == task.id:
        return _digest(first)
    rows = TaskRows(core.broker.store, core.clock)
    for _ in range(20):
        if (row := await rows.get(task.id)) is not None:
            return row.digest
        await asyncio.sleep(ROW_WAIT_S / 20)
    return ""


async def _delay(core: NodeCore, rows: TaskRows, handle: str, task: Event) -> Published:
    """Store a delayed task as a timer, and then write its row."""
    check_storage(core.trouble())
    # The event is stored without a node's name. The node that later publishes it adds its own.
    timer, is_new = await _until_answered(lambda: core.timers.add_task(handle, task))
    row = structs.replace(_row_of(handle, timer.event), due_at=timer.at)
    _check_repeat(task, row.digest)
    await _until_answered(lambda: rows.add(task.id, row))
    return Published(task.stamped(core.node_id), Receipt(0, duplicate=not is_new))


async def _publish(core: NodeCore, handle: str, task: Event, within_s: float) -> Published:
    check_storage(core.trouble())
    return await core.queue.publish(topics.inbox(handle), task, within_s=within_s)


async def _until_answered[T](call: Callable[[], Awaitable[T]]) -> T:
    """Repeat a call of the store until it answers, as during an election of the broker's leader.

    Raises NotLive if the node has stopped.
    """
    while True:
        try:
            return await call()
        except (StoreUnavailable, Unavailable) as error:
            if isinstance(error.__cause__, NotLive):
                raise error.__cause__ from None
        await asyncio.sleep(RETRY_S)

"""Verbs for tasks that have an id: show, list, signal, cancel, retry and reschedule them."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Annotated, Any, Final

from msgspec import Meta, Struct

from actors.admin import Caller, Refused
from crewlet.common.task_arguments import MAX_SIGNAL_BYTES
from crewlet.common.task_status import DelayedTask, Erasure, HistoryPage, TaskStatus
from crewlet.errors import NodeRefused
from crewlet.framework.operation import ACT, Done, OfAnySeat, Rows, Verbs, agent_of, the_handle
from crewlet.node.erasure import requests as erasing
from crewlet.node.parts import NodeParts
from crewlet.node.tasks.history import read_history
from crewlet.node.tasks.service import NoOwner
from crewlet.node.tasks.signals import NoOpenTask

SIGNAL_BODY_BYTES: Final = 7 * MAX_SIGNAL_BYTES
"""The largest request for a signal. JSON may escape each byte of the value as six bytes."""

CANCEL_S: Final = 8.0
"""How long a cancel or a retry waits for the seat's owner. Shorter than one try of a client."""

ERASE_S: Final = 5.0
"""How long one call waits for an erasure. Shorter than the first try of a client."""


class OfTask(Struct, frozen=True, forbid_unknown_fields=True):
    """`id` is the one that the task's sender gave it."""

    handle: str
    id: str


class Reschedule(Struct, frozen=True, forbid_unknown_fields=True):
    """The task is due `delay_s` from now."""

    handle: str
    id: str
    delay_s: float


class Signal(Struct, frozen=True, forbid_unknown_fields=True):
    """`value` is for the task's wait `name`: any JSON but null.

    A repeat with the same `call`, such as a UUID, is not taken for a second signal."""

    handle: str
    id: str
    name: str
    value: Any
    call: Annotated[str, Meta(max_length=64)] = ""


class Page(Struct, frozen=True, forbid_unknown_fields=True):
    """`state` is waiting, running, delayed or failed; empty for all of these.

    `after` is the last id of the page before."""

    handle: str
    state: str = ""
    limit: int = 100
    after: str = ""


class OfConversation(Struct, frozen=True, forbid_unknown_fields=True):
    """`conversation` is the name that its tasks were sent with.

    `before` is that of the previous page."""

    handle: str
    conversation: str
    limit: int = 50
    before: str = ""


class Erase(Struct, frozen=True, forbid_unknown_fields=True):
    """`conversation` is the name that its tasks were sent with.

    With the `id` of a result that was still `running`, it only waits for that erasure again."""

    handle: str
    conversation: str
    dry_run: bool = False
    id: str = ""


class SetProgress(Struct, frozen=True, forbid_unknown_fields=True):
    turn_id: str
    text: str


VERBS: Final = Verbs[NodeParts]()


@VERBS.add(
    "task.show",
    OfTask,
    route="GET /tasks/{handle}",
    about="The status of the task with this `id`",
    row=TaskStatus,
)
async def show(node: NodeParts, args: OfTask, caller: Caller) -> Rows:
    await _check_seat(node, args.handle)
    with _refusing():
        status = await node.tasks.status_with_steps(args.handle, args.id)
    yield status


@VERBS.add(
    "task.cancel",
    OfTask,
    target=the_handle,
    people_only=True,
    route=ACT,
    about="Cancel a task",
    row=TaskStatus,
    counts_as="recorded",
)
async def cancel(node: NodeParts, args: OfTask, caller: Caller) -> Rows:
    await _check_seat(node, args.handle)
    with _refusing():
        status = await node.tasks.cancel(args.handle, args.id, by=caller.user, within_s=CANCEL_S)
    yield status


@VERBS.add(
    "task.retry",
    OfTask,
    target=the_handle,
    people_only=True,
    route=ACT,
    about="Run a task's dead letter again",
    row=TaskStatus,
    counts_as="harmless",
)
async def retry(node: NodeParts, args: OfTask, caller: Caller) -> Rows:
    await _check_seat(node, args.handle)
    with _refusing():
        status = await node.tasks.retry(args.handle, args.id, within_s=CANCEL_S)
    yield status


@VERBS.add(
    "task.reschedule",
    Reschedule,
    target=the_handle,
    people_only=True,
    route=ACT,
    about="Give a delayed task another time",
    row=TaskStatus,
    counts_as="harmless",
)
async def reschedule(node: NodeParts, args: Reschedule, caller: Caller) -> Rows:
    await _check_seat(node, args.handle)
    with _refusing():
        status = await node.tasks.reschedule(args.handle, args.id, args.delay_s)
    yield status


@VERBS.add(
    "task.signal",
    Signal,
    target=the_handle,
    people_only=True,
    route=ACT,
    about="Give a value to a task's wait",
    row=TaskStatus,
    counts_as="words",
    where="owner",
    body_bytes=SIGNAL_BODY_BYTES,
)
async def signal(node: NodeParts, args: Signal, caller: Caller) -> Rows:
    await _check_seat(node, args.handle)
    with _refusing():
        status = await node.tasks.signal(args.handle, args.id, args.name, args.value, args.call)
    yield status


@VERBS.add(
    "task.ls",
    Page,
    route="GET /tasks",
    about="A page of a seat's failed, running, waiting and delayed tasks",
    row=TaskStatus,
)
async def ls(node: NodeParts, args: Page, caller: Caller) -> Rows:
    await _check_seat(node, args.handle)
    with _refusing():
        rows = await node.tasks.page(args.handle, args.state or None, args.limit, args.after)
    for row in rows:
        yield row


@VERBS.add(
    "task.delayed",
    OfAnySeat,
    route="GET /delayed-tasks",
    about="The delayed tasks, the next one first",
    row=DelayedTask,
)
async def delayed(node: NodeParts, args: OfAnySeat, caller: Caller) -> Rows:
    if args.handle:
        await _check_seat(node, args.handle)
    for row in await node.tasks.delayed(args.handle):
        yield row


@VERBS.add(
    "task.history",
    OfConversation,
    people_only=True,
    route="GET /history/{handle}",
    about="A page of a conversation's tasks and answers, the newest page first",
    row=HistoryPage,
)
async def history(node: NodeParts, args: OfConversation, caller: Caller) -> Rows:
    await _check_seat(node, args.handle)
    with _refusing():
        page = await read_history(
            node, node.history, node.tasks, args.handle, args.conversation, args.limit, args.before
        )
    yield page


@VERBS.add(
    "task.erase",
    Erase,
    target=the_handle,
    title=lambda args: "task.erase.dry_run" if args.dry_run else "task.erase",
    route=ACT,
    role="admin",
    about="Erase a conversation, and end its open tasks",
    row=Erasure,
    counts_as="recorded",
)
async def erase(node: NodeParts, args: Erase, caller: Caller) -> Rows:
    if not await node.tasks.has_had_tasks(args.handle):
        agent_of(node.company, args.handle)  # raises Refused, with the usual text
    host = node.erasures.host
    with _refusing():
        key = erasing.key_of_chat(args.conversation)
        if args.dry_run:
            result = await erasing.dry_run(host, args.handle, key)
        else:
            by = caller.person or caller.user
            id = args.id or await erasing.begin(host, args.handle, key, by)
            result = await erasing.follow(host, args.handle, key, id, ERASE_S)
    yield result


@VERBS.add("task.progress", SetProgress, as_turn=lambda args: args.turn_id, counts_as="harmless")
async def progress(node: NodeParts, args: SetProgress, caller: Caller) -> Rows:
    """`turn.progress` for the process of a command handler."""
    if not node.turns.is_running(args.turn_id):
        raise Refused("no_turn", "this turn does not run on this node")
    node.turns.set_progress(args.turn_id, args.text)
    yield Done(target=args.turn_id, node=node.node_id, changed=True)


async def _check_seat(node: NodeParts, handle: str) -> None:
    """Refuse a handle that has no tasks and is not an agent of the company."""
    if not await node.tasks.has_tasks(handle):
        agent_of(node.company, handle)  # raises Refused, with the usual text


@contextmanager
def _refusing() -> Iterator[None]:
    """Turn the errors of the task service into refusals with an exit code."""
    try:
        yield
    except NoOwner as error:
        raise Refused(error.code, str(error), exit=1) from None
    except NoOpenTask as error:
        raise Refused(error.code, str(error)) from None
    except NodeRefused as error:
        raise Refused("bad_args", str(error), exit=2) from None

"""`request`, on the socket only: `send` and then `answer`, in one round trip."""

from collections.abc import Callable
from contextlib import aclosing
from typing import Annotated, Any

from msgspec import Meta, Struct

from actors.admin import Caller, Refused
from actors.ports import Receipt
from crewlet.events.ids import named_id
from crewlet.framework.operation import Rows
from crewlet.node.parts import NodeParts
from crewlet.node.verbs.company import Send


class Request(Struct, frozen=True, forbid_unknown_fields=True):
    """`wait_s` is short, because a node that stops waits for this verb."""

    task: Send
    wait_s: Annotated[float, Meta(ge=0, le=2)]


async def request(
    node: NodeParts, send: Callable[[Send, Caller], Rows], args: Request, caller: Caller
) -> Rows:
    """Yield the row of `send`, and then the same with each row of `answer` as its `progress`.

    `send` is the socket's own verb, so the caller is checked and recorded before the wait."""
    task = args.task
    if task.id is None:
        raise Refused("bad_args", "a request needs the task's `id`", exit=2)
    sending = send(task, caller)
    async with node.answers.before_send(named_id(task.handle, task.id)) as waiter:
        rows: list[Any] = [row async for row in sending]
        (stored,) = rows
        receipt = Receipt(stored["position"], duplicate=stored["repeated"])
        waiter.stored(task.handle, receipt, node.clock.now())
        yield stored
        async with aclosing(node.answers.follow(waiter, args.wait_s)) as progress:
            async for row in progress:
                yield stored | {"progress": row}

"""Verbs that stream the text of a turn as it is written. A row of None is a keep-alive."""

from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Annotated, Any, Final

from msgspec import Meta, Struct

from actors.admin import Caller, Refused
from crewlet.common.task_arguments import checked_cursor
from crewlet.common.task_status import Piece
from crewlet.errors import NodeRefused, TaskTimeout
from crewlet.framework.operation import Rows, Verbs, agent_of
from crewlet.node.calls.stream import NodeStopped, task_stream
from crewlet.node.parts import NodeParts
from crewlet.node.tasks.draft_readers import TooManyReaders
from crewlet.node.tasks.progress import Progress
from crewlet.node.verbs.answer import Awaited, progress_of

# No check or guardrail has seen a draft, so neither a viewer nor a turn may read it.
_STREAM: Final[dict[str, Any]] = {"follows": True, "people_only": True}


class ReadTask(Struct, frozen=True, forbid_unknown_fields=True):
    """`after` is the cursor of the last piece. The stream closes after `timeout_s`."""

    handle: str
    id: str
    after: str = ""
    timeout_s: Annotated[float, Meta(gt=0)] = 600.0


class ReadAnswer(Struct, frozen=True, forbid_unknown_fields=True):
    """`event_id` may also be the id of a turn."""

    handle: str
    event_id: Annotated[str, Meta(max_length=1000)]
    after: str = ""
    timeout_s: float = 0.0


VERBS: Final = Verbs[NodeParts]()


@VERBS.add(
    "task.stream",
    ReadTask,
    route="GET /tasks/{handle}/stream",
    about="The draft of the task with this `id` as it grows, and then its end",
    row=Piece,
    sends_events=True,
    **_STREAM,
)
def of_task(node: NodeParts, args: ReadTask, caller: Caller) -> Rows:
    agent_of(node.company, args.handle)
    return _refusing(task_stream(node, args.handle, args.id, args.after, args.timeout_s))


@VERBS.add(
    "answer.stream",
    ReadAnswer,
    route="GET /answers/{event_id}/stream",
    about="The rows of `/answers/{event_id}`, and between them the draft of the seat `handle`",
    row=dict[str, Any],
    sends_events=True,
    **_STREAM,
)
def of_answer(node: NodeParts, args: ReadAnswer, caller: Caller) -> Rows:
    """For a task without an id of its own, such as a message in a chat."""
    agent_of(node.company, args.handle)

    async def progress() -> AsyncGenerator[Progress | None]:
        yield None
        async with aclosing(progress_of(node, Awaited(args.event_id, args.timeout_s))) as rows:
            async for row in rows:
                yield row

    after = checked_cursor(args.after)
    return _refusing(node.draft_readers.between(progress(), args.handle, args.event_id, after))


async def _refusing(rows: Rows) -> Rows:
    """Pass the rows on, and turn the stream's errors into its end or into Refused."""
    try:
        async with aclosing(rows):
            async for row in rows:
                yield row
    except TaskTimeout, NodeStopped:
        return  # the reader connects again, if it still has time
    except TooManyReaders as error:
        raise Refused("too_many", str(error), exit=1) from None
    except NodeRefused as error:
        raise Refused("bad_args", str(error), exit=2) from None

"""Ends what a cancelled task's handler has left open: its consults, and its steps with `undo=`."""

from functools import partial

from crewlet import topics
from crewlet.events import decode
from crewlet.node.tasks.cancels import Cancel
from crewlet.node.tasks.ending import HOST
from crewlet.node.tasks.host import TaskHost
from crewlet.turns.durable.journal import event_key
from crewlet.turns.durable.rows import TaskSteps, for_each
from crewlet.turns.durable.undo import events_to_replay
from crewlet.turns.durable.waits import open_answers
from crewlet.turns.runs.events import ReplayedEvents, undo_message
from crewlet.turns.runs.finish import PUBLISH_TIMEOUT_S


async def withdraw_consults(host: TaskHost, steps: TaskSteps, cancel: Cancel) -> None:
    """Cancel the colleagues' work on the task's open questions. Raises as `TaskOwner.cancel`."""
    if (asks := host.asks()) is not None:
        await for_each(partial(asks.withdraw, by=cancel.by), await open_answers(steps))


async def begin_undoing(host: TaskHost, steps: TaskSteps, cancel: Cancel) -> bool:
    """Send the message that starts a turn to run the `undo=` functions of the task's steps.

    Return False if the task has nothing to undo. That turn records the task's result. A repeat
    sends a copy of the message, which the seat skips.
    """
    if not (keys := tuple(event_key(steps, id) for id in await events_to_replay(steps))):
        return False
    first = decode((await steps.read(keys[0])).value)
    replays = ReplayedEvents(keys, undo_for=cancel.result.reason, by=cancel.by or HOST)
    event = undo_message(steps.handle, steps.task, first, replays, cancel.at)
    await host.queue.publish(topics.inbox(steps.handle), event, within_s=PUBLISH_TIMEOUT_S)
    return True

"""Runs a failed task again under its own id, for `crewlet task retry`.

Only a dead letter, a message that has failed for good, still has the task's text. So a retry finds
that letter and replays it.
"""

from typing import Final

from crewlet import topics
from crewlet.broker.dead_letter_reads import event_of, letter_heads
from crewlet.broker.port import DeadLetter
from crewlet.common.task_status import TaskStatus
from crewlet.node.tasks.dead_letters import replay
from crewlet.node.tasks.host import TaskHost
from crewlet.node.tasks.rows import TaskRow, TaskRows
from crewlet.node.tasks.state import NO_SUCH_TASK

DEAD: Final = "dead_letter"

NOT_FAILED: Final = "the task has not failed"
NO_LETTER: Final = "only a dead letter keeps its text: send the task again with a new id"


async def retry(host: TaskHost, task: str, row: TaskRow | None, status: TaskStatus) -> str:
    """Replay the task's dead letter and return '', or return why it cannot be retried.

    `task` is the task's event id. This also finishes a retry that a crash has interrupted: such a
    task reads `waiting`, but still has its dead letter. Raises StoreUnavailable or a BrokerError.
    """
    if row is None:
        return NO_SUCH_TASK
    may_have_letter = status.outcome == DEAD or (row.replayed and not status.has_ended)
    letter = await _letter_of(host, task, row) if may_have_letter else None
    if letter is None:
        return NO_LETTER if status.state == "failed" else NOT_FAILED
    await replay(host.broker, host.ledger, host.clock, letter.id, dry_run=False)
    return ""


async def _letter_of(host: TaskHost, task: str, row: TaskRow) -> DeadLetter | None:
    """Return the dead letter of the task, or None.

    The task's row has the letter's id. Only if that is missing or outdated are all letters
    searched.
    """
    recorded = await host.broker.dead_letter(row.letter) if row.letter else None
    if recorded is not None and await _is_letter_of(host, recorded, task, row.handle):
        return recorded
    if row.dead_letter:
        for head in await letter_heads(host.broker, topic=topics.inbox(row.handle)):
            letter = await host.broker.dead_letter(head.id)
            if letter is not None and await _is_letter_of(host, letter, task, row.handle):
                return letter
    return None


async def _is_letter_of(host: TaskHost, letter: DeadLetter, task: str, handle: str) -> bool:
    """Whether the dead message is the task itself, or a message that the task was waiting for."""
    if letter.mailbox != topics.inbox_of(handle) or (event := event_of(letter)) is None:
        return False
    rows = TaskRows(host.store, host.clock)
    return event.id == task or task in await rows.waiting_on(handle, event)

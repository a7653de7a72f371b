"""Decides whether a turn has left its task unfinished, and writes its row in the report. No I/O.

The turn may have given up, failed its check, left work unpushed or reached a limit. This is only
for turns outside tracker items, such as those of a schedule or a chat.
"""

from bisect import bisect_left
from datetime import UTC, datetime
from typing import Final

from msgspec.structs import replace

from crewlet.events import types
from crewlet.features.supervision.report import text
from crewlet.features.supervision.report.results import Need
from crewlet.framework.unfinished import MAX_COUNTED, How, Start, Tally
from crewlet.turns.contract.branch import shown
from crewlet.turns.contract.outcomes import reason_of
from crewlet.turns.contract.turn import Abandon, Ack, Turn
from crewlet.turns.ending import Ending
from crewlet.turns.runs.events import ENDS

CODE: Final = "work_unfinished"
MAX_NAME_CHARS: Final = 80

ABOUT_BRANCH: Final = ("check_failed", "unpushed")
"""The endings that later work on the branch can fix."""


def unfinished_kind(
    ending: Ending, *, at_limit: bool, is_told: bool, may_push: bool = True
) -> How | None:
    """Return in which way the turn has left its task unfinished, or None if it needs no row.

    - `at_limit`: the turn stopped at a limit.
    - `is_told`: the sender is sure to read the answer, as in a Slack thread.
    - `may_push`: the seat may push. If not, unpushed work is no failure.
    """
    if ending.has_given_up:
        return "gave_up"
    if not isinstance(ending.outcome, Ack):
        return None  # it runs again, or becomes a dead letter, which has its own row
    if ending.state.verdict == "failed":
        return "check_failed"
    if is_told or ending.goes_on:
        # The sender learns of unpushed work from the answer, or a later turn may still push it.
        return None
    if ending.state.work_failed and may_push:
        return "unpushed"
    return "at_limit" if at_limit else None


def reason_for(ending: Ending, how: How) -> str:
    """Return the detail to show beside `how`, such as why the push failed. It may be empty."""
    if isinstance(ending.outcome, Abandon):
        return reason_of(ending.outcome.reason)
    branch = ending.state.branch
    if how == "unpushed" and branch is not None and branch.left:
        names = ", ".join(map(shown, branch.left))
        named = replace(branch, unpushed=f"{branch.unpushed} ({names})")
        return reason_of(f"not pushed: {named.unpushed_and_why}")
    return reason_of(ending.state.work.partition("\n")[0] if how in ABOUT_BRANCH else "")


def start_of(turn: Turn, sender: str) -> Start | None:
    """Describe what started the turn, or return None if it continues an earlier turn.

    The description quotes no message, because people with only the role `viewer` read it.
    """
    event = turn.events[-1]
    if event.type in (types.A2A_MESSAGE, *ENDS):
        return None
    if event.type == types.TASK_ASSIGNED and (name := event.metadata.get("schedule")):
        return Start(f"schedule {name}", f"a task of the schedule {name}")
    conversation = turn.conversation.conversation_identity
    by = sender and f" from {_name(sender)}"
    where = conversation and f" in {_name(conversation)}"
    if event.type == types.TASK_ASSIGNED:
        return Start("task", f"a task{by}{where}")
    if event.type == types.A2A_REQUEST:
        return Start("colleague", f"a question{by}")
    return Start(_name(event.source), f"{_name(f'{event.source}/{event.event_type}')}{by}{where}")


def row_of(handle: str, tally: Tally, since: datetime) -> Need | None:
    """Return the report's row for the seat's tasks that ended badly after `since`, or None.

    The tally describes the latest of them (`named`). Of older ones it has only the times
    (`counted`).
    """
    tasks = tuple(one for one in reversed(tally.named) if one.at >= since)
    if not tasks:
        return None
    counted = tally.counted[bisect_left(tally.counted, int(since.timestamp())) :]
    count = len(tasks) + len(counted)
    newest = text.task_line(tasks[0])
    at_least = "at least " if len(counted) == MAX_COUNTED else ""
    several = f"{at_least}{count:,} tasks ended badly; the newest: " if count > 1 else ""
    oldest_counted = [datetime.fromtimestamp(at, UTC) for at in counted[:1]]
    return Need(
        kind="alarm",
        id=f"unfinished-{handle}",
        handle=handle,
        conversation="",
        since=min([tasks[-1].at, *oldest_counted]),
        text=several + newest.text,
        turn_id=tasks[0].turn_id,
        command=newest.command,
        code=CODE,
        fix=f"`{newest.command}` shows what was done; then ask for the rest. The row lasts a day",
        tasks=tasks,
        count=count,
    )


def _name(name: str) -> str:
    return text.short(name, MAX_NAME_CHARS)

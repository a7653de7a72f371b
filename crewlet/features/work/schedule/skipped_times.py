"""Tells a model which skipped times its scheduled task replaces.

If the tasks for 9:00 and 10:00 were skipped, the one for 11:00 says so, and "sum up the last hour"
loses no hour. Each skipped task hands its own time, and those that it was handed, to the next.
"""

from collections.abc import Sequence
from datetime import datetime
from typing import Any, Final

from msgspec.structs import replace

from crewlet.agents.conversation.log_store import digest_of
from crewlet.broker.coordination.store import CONVERSATIONS, Store
from crewlet.broker.coordination.table import StoreTable, json_of
from crewlet.features.work.schedule.events import time_of
from crewlet.features.work.schedule.stale import WaitingFire
from crewlet.turns.contract.turn import Turn

MAX_LISTED_TIMES: Final = 24
"""The most times that are listed one by one. Of more, a model reads the first and the last."""

SKIPPED: Final = StoreTable[Any](
    CONVERSATIONS, "{handle}.skipped.{digest}", json_of(list[str] | datetime), erasure="no_text"
)
"""Two rows for a task: the times that it replaces, and when the first of them was skipped."""


async def pass_on(store: Store, fire: WaitingFire, later: WaitingFire, began: datetime) -> None:
    """Hand the times of the skipped task `fire` to `later`. It is safe to repeat this.

    `began` is when this series of skips began. Raises StoreUnavailable.
    """
    own_key = _key(fire.task.handle, fire.event.id)
    later_key = _key(later.task.handle, later.event.id)
    labels = {fire.task.label, *await _read(store, own_key), *await _read(store, later_key)}
    first, *rest = sorted(labels, key=time_of)
    began = min(began, await first_skip(store, later) or began)
    await SKIPPED.put(store, _first_skip_key(later), began, check=False)
    await SKIPPED.put(store, later_key, [first, *rest[-MAX_LISTED_TIMES:]], check=False)


async def first_skip(store: Store, fire: WaitingFire) -> datetime | None:
    """Return when the first task that `fire` replaces was skipped, or None if it replaces none.

    Raises StoreUnavailable.
    """
    return await SKIPPED.get(store, _first_skip_key(fire))


async def with_skipped_times(store: Store, turn: Turn) -> Turn:
    """Add the times to the task's text. Raises StoreUnavailable."""
    task, *rest = turn.events
    if not (labels := await _read(store, _key(turn.seat.handle, task.id))):
        return turn
    return replace(turn, events=(replace(task, body=f"{task.body}\n\n{_notice(labels)}"), *rest))


def _notice(labels: Sequence[str]) -> str:
    times = (
        ", ".join(labels)
        if len(labels) <= MAX_LISTED_TIMES
        else f"from {labels[0]} to {labels[-1]}"
    )
    return (
        f"[These earlier times of this schedule were skipped: {times}. "
        "If the task is about a period, cover theirs too.]"
    )


async def _read(store: Store, key: str) -> list[str]:
    return await SKIPPED.get(store, key) or []


def _first_skip_key(fire: WaitingFire) -> str:
    return _key(fire.task.handle, f"first skip {fire.event.id}")


def _key(handle: str, task_id: str) -> str:
    return f"{handle}.{digest_of(task_id.encode())}"

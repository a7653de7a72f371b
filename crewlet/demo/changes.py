"""Prints a line for each change in the demo's tracker and pages."""

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING

from crewlet.storage.statelog.domain import Wake
from crewlet.storage.statelog.refusals import LogRefusal

if TYPE_CHECKING:
    from crewlet.storage.statelog.copy.replica import Replica


async def show_changes(replica: Replica, show: Callable[[str, str], None]) -> None:
    """Call `show(who, sentence)` for each change from now on, until cancelled."""
    committed = asyncio.Event()
    after = replica.checkpoint.position.offset
    replica.add_listener(committed.set)
    while True:
        committed.clear()
        try:
            rows = (await replica.wakes(after, 100)).rows
        except LogRefusal:
            return
        for row in rows:
            show(row.by.seat or row.by.name, _sentence(row.wakes[0]))
            after = row.position.offset
        if not rows:
            await committed.wait()


def _sentence(wake: Wake) -> str:
    """Describe a change in one line, such as `commented on ENG-1: ...`."""
    kind, _, action = wake.event_type.partition(".")
    key = wake.metadata.get("key")
    if kind == "page":
        return f"{action.replace('_', ' ')} {wake.subject}"
    if kind == "comment":
        return f"commented on {key}: {wake.metadata.get('said', '')}"
    if action == "created":
        return f"filed {wake.subject}"
    return f"changed {key}, {', '.join(wake.text.partition(chr(10) * 2)[0].splitlines()[1:])}"

"""Finds the message in a chat that ordered a turn's work. Each later one may be an objection.

That message, the *task*, is the earliest one whose work is still open. Ada writes "Add a flag", and
the lead files an item. She then writes "Merge nothing today", and the lead files another. The
second message holds the merge of both items, and is the task of neither.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Final

from crewlet.agents.trust.insiders import FOLLOW_UPS
from crewlet.features.delegation.a2a.store import ChannelStore
from crewlet.features.landing.checks.machine.row import ENDED
from crewlet.features.landing.checks.marks.store import OpenTask
from crewlet.features.landing.checks.store import LandingStore
from crewlet.framework.feature import Host
from crewlet.turns.context import log_of_event
from crewlet.turns.contract.turn import Turn
from crewlet.turns.inquiries.rules import reply_id, request_id

MAX_TASKS: Final = 200
MAX_CHANNELS: Final = 50


def time_of(turn: Turn, still_open: Sequence[OpenTask]) -> datetime | None:
    """Return the time of the turn's task: its first message, or an earlier open task."""
    messages = (one.timestamp for one in turn.events if one.type not in FOLLOW_UPS)
    return min((*messages, *(one.since for one in still_open)), default=None)


def adding(
    tasks: Sequence[OpenTask], turn_id: str, since: datetime, channels: Sequence[str]
) -> tuple[OpenTask, ...]:
    """Add the turn to a conversation's open tasks.

    Each has the time of the earliest one that was open then, so the oldest may be dropped.
    """
    earlier = (id for one in tasks if one.turn_id == turn_id for id in one.channels)
    channels = tuple(dict.fromkeys((*earlier, *channels)))[-MAX_CHANNELS:]
    others = (one for one in tasks if one.turn_id != turn_id)
    return (*others, OpenTask(turn_id=turn_id, since=since, channels=channels))[-MAX_TASKS:]


async def open_among(host: Host, turn: Turn, tasks: Sequence[OpenTask]) -> tuple[OpenTask, ...]:
    """Leave out the ended tasks before the first open one. Raises StoreUnavailable."""
    if not tasks:
        return ()
    turns = {turn.turn_id, *(run.origin.turn_id for run in host.runs.of(turn.seat.handle))}
    turns |= await _with_open_items(host, [one.turn_id for one in tasks])
    for index, task in enumerate(tasks):
        if task.turn_id in turns:
            return tuple(tasks[index:])
        for channel in task.channels:
            if await _is_open(host, channel):
                return tuple(tasks[index:])
    return ()


async def _with_open_items(host: Host, turns: Sequence[str]) -> set[str]:
    from crewlet.features.work.tracker.reads.trail import open_filings  # it imports the tracker

    return set((await open_filings(host.state_logs, turns)).values())


async def _is_open(host: Host, id: str) -> bool:
    """A question is open until its reply has had its turn, and its work is merged or refused."""
    if (stored := await ChannelStore(host.store).get(id)) is None:
        return False
    channel = stored.channel
    if channel.state != "closed":
        return True
    if channel.reply is not None and not await host.ledger.has(channel.asker, reply_id(id)):
        return True
    task = log_of_event(request_id(id))
    rows = await LandingStore(host.store).open(channel.target)
    return any(task in row.places and row.state not in (*ENDED, "declined") for row in rows)

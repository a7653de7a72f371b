"""Finds the message in a chat that ordered a turn's work. Each later one may be an objection.

That message is the earliest one whose work is still open.

Ada writes "Add a flag", and the lead files an item. She then writes "Merge nothing today", and the
lead files another. The first item is still open, so "Add a flag" has ordered both items, and her
second message holds the merge of both.
"""

from collections.abc import Sequence
from datetime import datetime
from typing import Final

from crewlet.agents.trust.insiders import FOLLOW_UPS
from crewlet.features.delegation.a2a.store import ChannelStore
from crewlet.features.landing.checks.machine.landing import ENDED_STATES
from crewlet.features.landing.checks.storage.acts import OpenTask
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.framework.feature import Host
from crewlet.turns.context import log_of_event
from crewlet.turns.contract.turn import Turn
from crewlet.turns.inquiries.rules import reply_id, request_id

MAX_TASKS: Final = 200
"""The most open tasks that are stored for one conversation."""
MAX_CHANNELS: Final = 50
"""The most questions to colleagues that are stored for one open task."""


def time_of(turn: Turn, still_open: Sequence[OpenTask]) -> datetime | None:
    """Return the time of the turn's task: its first message, or an earlier open task.

    An event that only continues earlier work, such as a colleague's reply, is no such message. The
    result is None if the turn has only such events, and no task is open.
    """
    messages = (one.timestamp for one in turn.events if one.type not in FOLLOW_UPS)
    return min((*messages, *(one.since for one in still_open)), default=None)


def adding(
    tasks: Sequence[OpenTask], turn_id: str, since: datetime, channels: Sequence[str]
) -> tuple[OpenTask, ...]:
    """Return a conversation's open tasks with this turn's entry added or renewed, at the end.

    The oldest entries are dropped beyond MAX_TASKS. Their time is not lost: each entry's `since` is
    that of the earliest task that was open when the entry was made.
    """
    earlier = (id for one in tasks if one.turn_id == turn_id for id in one.channels)
    channels = tuple(dict.fromkeys((*earlier, *channels)))[-MAX_CHANNELS:]
    others = (one for one in tasks if one.turn_id != turn_id)
    return (*others, OpenTask(turn_id=turn_id, since=since, channels=channels))[-MAX_TASKS:]


async def open_among(host: Host, turn: Turn, tasks: Sequence[OpenTask]) -> tuple[OpenTask, ...]:
    """Drop the ended tasks before the first open one. Raises StoreUnavailable.

    A task is open if it is this turn's, or if its turn has left a long run, an open item or an open
    question.
    """
    if not tasks:
        return ()
    with_open_work = {turn.turn_id, *(run.origin.turn_id for run in host.runs.of(turn.seat.handle))}
    with_open_work |= await _with_open_items(host, [one.turn_id for one in tasks])
    for index, task in enumerate(tasks):
        if task.turn_id in with_open_work:
            return tuple(tasks[index:])
        for channel in task.channels:
            if await _is_question_open(host, channel):
                return tuple(tasks[index:])
    return ()


async def _with_open_items(host: Host, turns: Sequence[str]) -> set[str]:
    """Return those of these turn ids whose turn has filed or changed an item that is still open."""
    # Imported here, so that loading this module does not load the tracker.
    from crewlet.features.work.tracker.reads.ancestry import OPEN_WRITES, listed_by

    return set(await listed_by(host.state_logs, OPEN_WRITES, turns))


async def _is_question_open(host: Host, id: str) -> bool:
    """Whether the question with this channel id is open.

    It stays open until the asker has handled the reply, and the colleague's branch for the
    question, if any, is merged, withdrawn or refused.
    """
    if (stored := await ChannelStore(host.store).get(id)) is None:
        return False
    channel = stored.channel
    if channel.state != "closed":
        return True
    if channel.reply is not None and not await host.ledger.has(channel.asker, reply_id(id)):
        return True
    # The colleague works on the question in this conversation. A branch's `worked_in` are the
    # conversations whose turns have worked on it.
    conversation = log_of_event(request_id(id))
    branches = await LandingStore(host.store).open(channel.target)
    return any(
        conversation in one.worked_in and one.state not in (*ENDED_STATES, "declined")
        for one in branches
    )

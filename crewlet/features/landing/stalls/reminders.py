"""Posts reminders on open items that nothing is going to move, and withdraws outdated questions.

rules.py decides whether a reminder goes to the agent or to a person. The comments are the only
state.
"""

import asyncio
from collections.abc import Sequence
from contextlib import aclosing, suppress
from datetime import datetime
from typing import Final

import structlog

from actors.fleet.lease import SeatLease
from crewlet.agents.conversation.rows import Events
from crewlet.agents.conversation.transcripts.listing import turns_back
from crewlet.agents.conversation.transcripts.service import Transcripts
from crewlet.features.landing.stalls import questions, rules, survey
from crewlet.features.landing.stalls.rules import Reminder
from crewlet.features.work.tracker.reads.progress import REMINDER_TAG, OpenItem
from crewlet.features.work.tracker.writes.commands import ADD_COMMENT, AddComment
from crewlet.framework.feature import Host
from crewlet.sources.native import NODE, TRACKER
from crewlet.storage.history.arguments import EventsArgs
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.envelope import SYSTEM, Author
from crewlet.storage.statelog.operation_id import derived_op_id

_STALLED: Final = "nothing will move this item"

CONFIRM_S: Final = 1.0
"""The wait before the items are read again. A turn that has just ended is not on its item yet."""

log = structlog.get_logger(__name__)


async def sweep(host: Host, started: datetime, lease: SeatLease) -> None:
    """Withdraw outdated questions, and remind of the items that two reads find stalled.

    The very first sweep only stores `started`. Items that last changed before then are never
    reminded of.
    """
    items = (await survey.open_items(host)).items
    for open_item in items:
        await _withdraw_moot(host, open_item)
    if await survey.REMINDED_FROM.get(host.store) is None:
        await survey.REMINDED_FROM.put(host.store, "", started, check=False)
    elif host.company().approvals.stalled_after_s and (first := await _due(host, items)):
        await asyncio.sleep(CONFIRM_S)
        for reminder in await _due(host, (await survey.open_items(host)).items):
            if reminder in first and lease.may_start(host.clock.monotonic()):
                await _comment(host, reminder)


async def _due(host: Host, items: Sequence[OpenItem]) -> list[Reminder]:
    """Return the reminders that these items need now."""
    quiet = [one for one in items if rules.may_stall(one, host.company(), host.clock.now())]
    return rules.reminders_due(quiet, await survey.facts_about(host, quiet)) if quiet else []


async def _comment(host: Host, reminder: Reminder) -> None:
    """Remind the item's assignee, or ask the person `reminder.ask` if a reminder has not helped."""
    item = reminder.open_item.item
    assert item.assignee is not None
    if reminder.ask:
        text = f"{item.assignee} was reminded once, and still {_STALLED}. What should happen to it?"
        comment = AddComment(key=item.key, text=text, ask=reminder.ask)
    else:
        text = f"@{item.assignee} {_STALLED}. Finish it, or say what it waits for."
        comment = AddComment(key=item.key, text=text, mentions=(item.assignee,))
    outsider = not await _was_for_insiders(host, reminder.open_item)
    by = Author(name=NODE, role=SYSTEM, turn=REMINDER_TAG, outsider=outsider)
    op_id = _op_id(host, reminder.open_item.id, reminder.counted_from, reminder.ask, step="chase")
    await host.state_logs.write(ADD_COMMENT, comment, by=by, op_id=op_id)
    log.info("stall_reminder_posted", item=item.key, seat=item.assignee, asks=reminder.ask)


async def _withdraw_moot(host: Host, open_item: OpenItem) -> None:
    """Withdraw the item's open questions that no longer need an answer."""
    for question in open_item.item.questions:
        if why := questions.why_moot(question, open_item, host.company()):
            text = f"The question is withdrawn: {why}."
            comment = AddComment(key=open_item.item.key, text=text, answers=question.comment)
            # With the asker as its author too, the answer does not wake it.
            by = Author(name=NODE, role=SYSTEM, seat=open_item.askers[question.comment])
            op_id = _op_id(host, open_item.id, question.comment, why, step="withdraw")
            with suppress(Rejected):  # it has just been answered
                await host.state_logs.write(ADD_COMMENT, comment, by=by, op_id=op_id)


def _op_id(host: Host, *parts: object, step: str) -> str:
    """Return an id for a write, the same all day.

    It cannot use the time of the act that it is about, because the log refuses ids over a month
    old.
    """
    today = host.clock.now().replace(hour=0, minute=0, second=0, microsecond=0)
    return derived_op_id(today, *parts, step=step)


async def _was_for_insiders(host: Host, open_item: OpenItem) -> bool:
    """Whether only insiders caused the item's last turn.

    If not, the reminder is marked as an outsider's. Otherwise a seat could gain tools by stalling.
    A seat that took the item itself has had no turn on it, so the turn that took it counts.
    """
    handle = open_item.item.assignee or ""
    rows = await _events(host, handle, f"{TRACKER}:{open_item.item.key}")
    if not rows and not open_item.assigned_in:
        return True
    if not rows:
        page = await host.vitals.history.events(EventsArgs(turn=open_item.assigned_in))
        if found := next((row for row in page.rows if row.conversation), None):
            rows = await _events(host, found.seat, found.conversation, open_item.assigned_in)
    return bool(rows) and all(row.insiders for row in rows)


async def _events(host: Host, handle: str, conversation: str, turn_id: str = "") -> list[Events]:
    """Return what woke a turn of the conversation, by default the last."""
    logs = Transcripts(host.store, host.clock)
    async with aclosing(turns_back(logs, handle, conversation)) as spans:
        async for span in spans:
            rows = [row for _, row in span.decoded() if isinstance(row, Events)]
            if any(turn_id in ("", row.turn_id) for row in rows):
                return rows
    return []

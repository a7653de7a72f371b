"""Finds what people have said about work in the conversation whose checkout has it.

A message stays in the mailbox until its turn has ended. That turn has the row record it
(turn/start.py), so the row and the mailbox together have every message.
"""

from __future__ import annotations

from contextlib import aclosing, suppress
from datetime import datetime
from typing import Final

from crewlet import topics
from crewlet.broker.peeking import waiting_in
from crewlet.broker.queue.decode import conversation_identity
from crewlet.company import Company
from crewlet.errors import CorruptEvent
from crewlet.events import Event, decode, types
from crewlet.features.approvals.grammar import read_comment
from crewlet.features.approvals.names import own_names, own_names_in
from crewlet.features.landing.checks.machine.row import Landing
from crewlet.features.landing.checks.machine.thread import second_of
from crewlet.features.landing.checks.machine.yes import Remark
from crewlet.features.work.schedule import events as schedules
from crewlet.framework.feature import Host
from crewlet.inbound.acts import act_of
from crewlet.turns.runs.events import ENDS

MAX_READ: Final = 1000
"""Messages of a mailbox. Each costs a request to the broker."""

UNREAD: Final = "the sender of an unread message"


async def in_mailbox(host: Host, row: Landing) -> list[Remark]:
    """Return the words that wait for the seat. Raises BrokerError.

    Any message beyond MAX_READ may have words, so then only an approver's yes merges."""
    if not row.chat:
        return []
    found = []
    count = 0
    async with aclosing(waiting_in(host.broker, topics.inbox_of(row.seat), MAX_READ + 1)) as mail:
        async for message in mail:
            count += 1
            with suppress(CorruptEvent):
                found += _words_in(decode(message.body), row, host.company())
    has_approvers_yes = row.yes is not None and row.yes.review is None
    if count > MAX_READ and not has_approvers_yes:
        found.append(_remark(UNREAD, host.clock.now()))
    return found


def _words_in(event: Event, row: Landing, company: Company) -> list[Remark]:
    is_about_work = conversation_identity(event) == row.chat and event.timestamp > row.asked_at
    writer = _writer(event, row.seat, company) if is_about_work else ""
    return [_remark(writer, event.timestamp)] if writer else []


def _writer(event: Event, seat: str, company: Company) -> str:
    """Return the person whose words the message has, or ''."""
    if event.type in ENDS:  # it brings the answer to a question, or the reason for a refusal
        return event.value("words_by", str, "")
    if event.type == types.TASK_ASSIGNED:
        read = read_comment(event.value("text", str, ""), own_names(company, seat))
        is_silent = schedules.is_task(event) or read.meaning == "courtesy"
        return "" if is_silent else event.value("sender", str, "") or "a sender"
    act = act_of(event, company)
    if act is None or act.agent or act.is_bot or not act.is_talk:
        return ""
    meaning = read_comment(act.said, own_names_in(event, act.said, company, seat)).meaning
    is_yes = meaning == "go-ahead" and act.person in company.approvers_of(seat)
    return "" if is_yes or meaning == "courtesy" else act.person or "a guest"


def _remark(by: str, at: datetime) -> Remark:
    return Remark(by=by, position=0, at=second_of(at), read_at=at)

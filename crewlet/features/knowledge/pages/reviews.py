"""Marks each page whose `review_by` day has come, which wakes its owner once."""

from collections.abc import Callable
from contextlib import suppress
from datetime import date
from typing import Final
from zoneinfo import ZoneInfo

from actors.fleet.lease import SeatLease
from crewlet.company import Company
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.envelope import SYSTEM, Author
from crewlet.storage.statelog.service import StateLogService

CHECK_S: Final = 60.0

AUTHOR: Final = Author(name="crewlet", role=SYSTEM)


async def mark_reviews(
    service: StateLogService, company: Callable[[], Company], lease: SeatLease
) -> None:
    """Mark the pages whose review is due. The day is that of the company's time zone."""
    if company().spaces:
        today = service.clock.now().astimezone(ZoneInfo(company().timezone)).date()
        while await _mark_due(service, today):
            pass


async def _mark_due(service: StateLogService, today: date) -> bool:
    """Mark one batch of pages. Return whether any was marked."""
    from crewlet.features.knowledge.pages import (  # only with a `space`
        arguments,
        commands,
        questions,
    )

    due = await service.read(questions.DUE, arguments.DuePages(today=today), surface="rest")
    marked = False
    for page in due.value.pages:
        args = arguments.MarkDue(page=page.id, review_by=date.fromisoformat(page.review_by or ""))
        with suppress(Rejected):  # it has changed since the read
            written = await service.write(commands.MARK_DUE, args, by=AUTHOR)
            marked = marked or written.outcome == "applied"
    return marked

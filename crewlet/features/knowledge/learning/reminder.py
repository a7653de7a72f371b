"""Reports a seat's open proposals to `notify`, once a day.

A proposal is a lesson that waits for a person to accept it.
"""

from collections import Counter
from typing import Final

import structlog

from crewlet.broker.coordination.store import MEMORY
from crewlet.broker.coordination.table import TEXT, StoreTable
from crewlet.common.chores import Chore
from crewlet.common.wording import counted
from crewlet.features.approvals.notify import Notifier
from crewlet.features.knowledge.learning.lessons import Lessons
from crewlet.features.spending.budgets.windows import windows_at
from crewlet.framework.feature import Host

CHECK_EVERY_S: Final = 900.0

REMINDED: Final = StoreTable(
    MEMORY, "{handle}.reminded", TEXT, until="the seat is retired", erasure="no_text"
)

log = structlog.get_logger(__name__)


def reminders(host: Host, lessons: Lessons, notifier: Notifier) -> Chore:
    async def remind_if_wanted() -> None:
        company = host.company()
        if company.remembering and (company.approvals.notify or company.approvals.notify_url):
            await _remind(host, lessons, notifier)

    return Chore("lesson-reminders", remind_if_wanted, CHECK_EVERY_S, first_s=CHECK_EVERY_S)


async def _remind(host: Host, lessons: Lessons, notifier: Notifier) -> None:
    """Send a notice for each of this node's seats that has proposals, and has had none today.

    It only counts them, because a proposal's text may come from a stranger.
    """
    for handle, count in Counter(row.handle for row in await lessons.proposals()).items():
        if host.fleet.owner_of(handle) == host.node_id and await _is_first_today(host, handle):
            text = f"{handle} proposes {counted(count, 'lesson')}; see `crewlet lesson ls`"
            for error in filter(None, await notifier.report("lessons", handle, text)):
                log.warning("person_not_notified", seat=handle, error=error)


async def _is_first_today(host: Host, handle: str) -> bool:
    """Store today as the day of the seat's reminder, and return whether that is a change."""
    day = windows_at(host.clock.now(), host.company().timezone)["day"].label
    return (await REMINDED.change(host.store, handle, lambda _: day, None)).written

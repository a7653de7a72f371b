"""Migration: converts the landings of releases up to 0.11.0, and keeps each hold.

Those releases stored conclusions from people's acts in the row, and a chat's messages too. Releases
up to 0.9.1 also gave the row of a chat's work 90 days, even if it had a hold.
"""

from contextlib import suppress
from datetime import datetime
from functools import partial
from typing import Any, Final

import msgspec
import structlog
from msgspec.structs import replace

from crewlet.broker.coordination.store import Entry
from crewlet.broker.coordination.table import StoreTable
from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.broker.upgrade import Step, Upgrade
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.row import Landing
from crewlet.features.landing.checks.machine.upgrade import upgraded
from crewlet.features.landing.checks.marks.store import IN_CONVERSATIONS, Marks, conversation_key
from crewlet.features.landing.checks.store import COPIES, MERGED, ROWS, table_of
from crewlet.sources.native import TRACKER

log = structlog.get_logger(__name__)


async def _convert_all(upgrade: Upgrade) -> None:
    for table in (ROWS, COPIES, MERGED):
        entries = await upgrade.store.list(table.bucket, table.stored_key())
        await upgrade.each(entries, partial(_convert, upgrade, table))


async def _convert(upgrade: Upgrade, table: StoreTable[Landing], entry: Entry) -> None:
    """Write the row again. It gets `acts` even if empty, so that a second run skips it."""
    try:
        fields = msgspec.json.decode(entry.value, type=dict[str, Any])
        row = upgraded(fields)
    except (ValueError, msgspec.MsgspecError) as error:
        log.warning("landing_not_converted", key=entry.key, error=str(error))
        return
    if "acts" not in fields:
        if table is ROWS:
            await _move_messages(upgrade, row, fields.get("said", ()))
        value = msgspec.json.encode({"acts": []} | msgspec.to_builtins(row))
        await upgrade.store.put(
            (table_of(row) if table is ROWS else table).bucket, entry.key, value
        )


async def _move_messages(upgrade: Upgrade, row: Landing, said: list[dict[str, Any]]) -> None:
    """Give the chat of unmerged work a row of marks, with the messages that the landing had."""
    if not (row.chat and row.has_edits) or row.chat.startswith(f"{TRACKER}:"):
        return
    marks = [
        Act(
            effect="words",
            by=one["by"],
            at=datetime.fromisoformat(one.get("read_at") or one["at"]),
            event_id=one.get("event_id", ""),
        )
        for one in said
    ]

    def added(stored: Marks) -> Marks:
        known = {(one.at, one.by) for one in stored.marks if one.is_objection}
        new = (one for one in marks if (one.at, one.by) not in known)
        return replace(stored.adding(*new), at=max(stored.at, row.changed_at))

    key = conversation_key(row.seat, row.chat)
    with suppress(UnreadableRow):  # such a row holds the work by itself
        await IN_CONVERSATIONS.change(upgrade.store, key, added, Marks(began=row.changed_at))


CONVERT_LANDINGS: Final = Step("acts of landings", _convert_all)

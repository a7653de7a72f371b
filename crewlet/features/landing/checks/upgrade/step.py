"""Migration: converts the landings (stored states of agents' branches) of releases up to 0.11.0.

Work that a person has held back from its merge must stay held. The old releases stored only
conclusions from people's acts, such as approvals and refusals; now the acts themselves are stored.
They also kept a chat's messages in the landing, and these move to the chat's own `ActLog`.

Releases up to 0.9.1 let the landing of a chat's work expire after 90 days, even if the work was
held. So a branch's landing is written to the bucket that `table_of` chooses today.
"""

from contextlib import suppress
from datetime import datetime
from functools import partial
from typing import Any, Final

import msgspec
import structlog
from msgspec.structs import replace

from crewlet.broker.coordination.store import CONVERSATIONS, LANDINGS, Entry
from crewlet.broker.coordination.table import FLAG, StoreTable
from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.broker.upgrade import Step, Upgrade
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.evidence import Work
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.storage.acts import IN_CONVERSATIONS, ActLog, conversation_key
from crewlet.features.landing.checks.storage.landings import BY_BRANCH, BY_ITEM, MERGED, table_of
from crewlet.features.landing.checks.upgrade.fields import upgraded
from crewlet.sources.native import TRACKER

PENDING: Final = StoreTable(
    LANDINGS, "unconverted", FLAG, until="the landings are first used", erasure="no_text"
)
"""It exists until feature.py has done its part of the conversion."""

WORK: Final = StoreTable(CONVERSATIONS, "=work.{item}", list[Work], erasure="published")
"""The branches of an item in 0.3.1. Releases 0.4.0 to 0.9.1 copied their landings here."""

SEARCHED: Final = StoreTable(
    LANDINGS, "searched.{handle}", datetime, until="the landings are first used", erasure="no_text"
)
"""The seats whose forgotten branches a release from 0.8.0 to 0.11.0 has already looked for."""

log = structlog.get_logger(__name__)


async def _convert_all(upgrade: Upgrade) -> None:
    for table in (BY_BRANCH, BY_ITEM, MERGED):
        entries = await upgrade.store.list(table.bucket, table.stored_key())
        await upgrade.each(entries, partial(_convert, upgrade, table))
    await PENDING.put(upgrade.store, "", True)


async def _convert(upgrade: Upgrade, table: StoreTable[Landing], entry: Entry) -> None:
    """Write the landing again. It gets `acts` even if empty, so that a second run skips it."""
    try:
        fields = msgspec.json.decode(entry.value, type=dict[str, Any])
        landing = upgraded(fields)
    except (ValueError, msgspec.MsgspecError) as error:
        log.warning("landing_not_converted", key=entry.key, error=str(error))
        return
    if "acts" not in fields:
        if table is BY_BRANCH:
            await _move_messages(upgrade, landing, fields.get("said", ()))
        value = msgspec.json.encode({"acts": []} | msgspec.to_builtins(landing))
        await upgrade.store.put(
            (table_of(landing) if table is BY_BRANCH else table).bucket, entry.key, value
        )


async def _move_messages(upgrade: Upgrade, landing: Landing, said: list[dict[str, Any]]) -> None:
    """Give the chat of unmerged work an `ActLog`, with the messages that the landing had."""
    if not (landing.chat and landing.has_edits) or landing.chat.startswith(f"{TRACKER}:"):
        return
    acts = [
        Act(
            effect="words",
            by=one["by"],
            at=datetime.fromisoformat(one.get("read_at") or one["at"]),
            event_id=one.get("event_id", ""),
        )
        for one in said
    ]

    def with_new_acts(stored: ActLog) -> ActLog:
        known = {(one.at, one.by) for one in stored.acts if one.is_objection}
        new = (one for one in acts if (one.at, one.by) not in known)
        return replace(stored.adding(*new), at=max(stored.at, landing.changed_at))

    key = conversation_key(landing.seat, landing.chat)
    with suppress(UnreadableRow):  # an unreadable row blocks the merge anyway
        await IN_CONVERSATIONS.change(
            upgrade.store, key, with_new_acts, ActLog(began=landing.changed_at)
        )


CONVERT_LANDINGS: Final = Step("acts of landings", _convert_all)

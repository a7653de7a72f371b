"""Migration: copies the schedules' claims out of the bucket `fires`, where 0.9.1 kept them.

A claim says that the task for one due time was sent. Without it, the task could be sent again.
"""

from __future__ import annotations

from typing import Final

import msgspec
import structlog

from crewlet.broker.coordination.store import FIRES, Entry
from crewlet.broker.upgrade import Step, Upgrade
from crewlet.features.work.schedule.claims import CLAIMS, Claim

_NOTICES: Final = "notice."
"""The prefix of other rows in that bucket, which are no claims."""

log = structlog.get_logger(__name__)


async def _copy_claims(upgrade: Upgrade) -> None:
    """Copy each claim to its new table. The old rows expire by themselves, after two days."""

    async def copy(entry: Entry) -> None:
        try:
            old = msgspec.json.decode(entry.value, type=dict[str, object])
            claim = msgspec.convert({"due": old.get("at"), **old}, Claim)
        except msgspec.MsgspecError as error:
            log.warning("claim_skipped", key=entry.key, error=str(error))
            return
        await CLAIMS.try_write(upgrade.store, entry.key, claim)

    entries = await upgrade.store.list(FIRES)
    await upgrade.each([one for one in entries if not one.key.startswith(_NOTICES)], copy)


COPY_CLAIMS: Final = Step("claims of fires", _copy_claims)

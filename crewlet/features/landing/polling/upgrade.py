"""Moves the cursors out of the bucket `polls`, where 0.9.1 kept them for 30 days."""

from typing import Final

from crewlet.broker.coordination.store import Bucket, Entry
from crewlet.broker.upgrade import Step, Upgrade
from crewlet.features.landing.polling.cursors import CURSORS

POLLS: Final = Bucket("polls", age_s=30 * 24 * 3600.0)


async def _copy_cursors(upgrade: Upgrade) -> None:
    """The old rows expire by themselves."""

    async def copy(entry: Entry) -> None:
        await upgrade.store.put(CURSORS, entry.key, entry.value)

    await upgrade.each(await upgrade.store.list(POLLS), copy)


COPY_CURSORS: Final = Step("cursors of polls", _copy_cursors)

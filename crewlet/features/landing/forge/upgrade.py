"""Migration: reads the links to issues, and the poll cursors, of releases up to 0.9.1."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from crewlet.broker.coordination.store import Entry
from crewlet.broker.upgrade import Step, Upgrade
from crewlet.features.landing.forge.links import LINKS, WITHHELD, Link
from crewlet.features.landing.forge.posts import Wordings, wordings_of
from crewlet.features.landing.polling.deliveries import AT_ONCE_S, Delivery
from crewlet.features.landing.polling.upgrade import POLLS

if TYPE_CHECKING:
    from crewlet.features.landing.polling.poller import Thread


async def _keep_links(upgrade: Upgrade) -> None:
    """Write each link again so that it no longer expires, and copy the poll cursors beside them.

    A cursor in `polls` replaces one that is already there, because it is the newer.
    """
    store = upgrade.store
    entries = await store.list(LINKS)
    if not entries:
        return
    rows = {one.key: one.value for one in entries if not WITHHELD.key_in(one.key)}
    # The key does not tell the forge's cursors from those of `integrations`, so all are copied.
    rows |= {f"cursor.{one.key}": one.value for one in await store.list(POLLS)}

    async def write(entry: Entry) -> None:
        await store.put(LINKS, entry.key, entry.value)

    await upgrade.each([Entry(key, value, 0) for key, value in rows.items()], write)


KEEP_LINKS: Final = Step("forge links", _keep_links)


def posts_of_old_link(
    thread: Thread, posts: Sequence[Delivery], link: Link, filed_at: float
) -> Wordings:
    """Work out which posts an item already has, for a thread without stored wordings.

    Releases before 0.6.0 stored none. The migration cannot add them, because only the forge has the
    posts' ids.
    """
    copied = {one.at.timestamp() for one in link.copies}
    is_issue = thread.number == link.issue
    return wordings_of(
        one
        for one in posts
        if not thread.is_news(one)
        if one.at in copied or (is_issue and one.at <= filed_at + AT_ONCE_S)
    )

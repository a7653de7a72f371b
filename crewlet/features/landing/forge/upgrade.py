"""Two migrations of the stored links between tracker items and issues on GitHub or Gitea.

KEEP_LINKS stops the links and poll cursors of releases up to 0.9.1 from expiring. CONVERT_POSTS
converts the posts in the links of releases up to 0.11.0 to acts, the records of what people did.
"""

from typing import Any, Final

import msgspec
import structlog
from msgspec.structs import replace

from crewlet.broker.coordination.store import Entry, Store
from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.broker.upgrade import Step, Upgrade
from crewlet.features.landing.checks.storage.acts import ON_ITEMS, ActLog, key_of
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.features.landing.forge.links import (
    ITEMS,
    LINKS,
    POST_DIGESTS,
    WITHHELD,
    ApprovalComment,
    ForgeLink,
)
from crewlet.features.landing.polling.deliveries import AT_ONCE_S
from crewlet.features.landing.polling.upgrade import POLLS

log = structlog.get_logger(__name__)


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


def as_act(post: dict[str, Any]) -> dict[str, Any]:
    """Convert a post, as an old link has stored it, to the fields of an `Act`."""
    effect = "courtesy" if post.get("meaning") == "courtesy" else "words"
    act = {name: post[name] for name in post.keys() & {"by", "at", "read_at", "review", "commit"}}
    thread = post.get("place", 0)
    act |= {"effect": "yes" if post.get("is_approval") else effect, "thread": thread}
    return act | {"is_cut": act["effect"] == "words"}  # its text was not stored


async def _approval_comments(store: Store, item_id: str, link: ForgeLink) -> list[ApprovalComment]:
    """Return the approvals that the node has taken from the item's threads, and that still count.

    An old link has the time of each post that was copied to the item, but not the post's id. So
    every post that changed within AT_ONCE_S of that time is returned as the approval.
    """
    recorded = await ON_ITEMS.get(store, key_of(item_id)) or ActLog()
    automerges = [one for one in recorded.acts if one.effect == "automerge" and one.is_comment]
    # The position of each person's latest approval, by the person and whether it is an `automerge`.
    latest = {(one.by, True): one.position for one in automerges}
    for landing in await LandingStore(store).of_item(item_id):
        taken = [one.position for one in landing.handled_comments if one.effect == "yes"]
        if landing.approval is not None and landing.approval.is_own and taken:
            latest[landing.approval.by, False] = taken[-1]
    approvals: list[ApprovalComment] = []
    for (by, is_automerge), position in latest.items():
        for copy in (one for one in link.copies if one.position == position):
            number = copy.number or link.replies_to
            digests = await POST_DIGESTS.get(store, f"{link.repository}.{number}") or {}
            approvals += (
                ApprovalComment(by, is_automerge, number, id, one.digest)
                for id, one in digests.items()
                if abs(one.changed_at - copy.at.timestamp()) <= AT_ONCE_S
            )
    return approvals


async def _converted(store: Store, item_id: str, stored: bytes) -> ForgeLink:
    old = msgspec.json.decode(stored, type=dict[str, Any])
    posts = [one if "effect" in one else as_act(one) for one in old.get("uncopied", ())]
    link = msgspec.convert(old | {"uncopied": posts}, ForgeLink)
    if link.copies and not link.approval_comments:
        return replace(link, approval_comments=(*await _approval_comments(store, item_id, link),))
    return link


async def _convert_posts(upgrade: Upgrade) -> None:
    """Turn the posts that a link of a release up to 0.11.0 has noted into acts and approvals."""

    async def write(entry: Entry) -> None:
        item_id = ITEMS.key_in(entry.key) or ""
        try:
            link = await _converted(upgrade.store, item_id, entry.value)
        except (msgspec.MsgspecError, KeyError, UnreadableRow) as error:
            # The row stays, and stops the item's merge if it cannot be read.
            log.warning("forge_link_not_converted", key=entry.key, error=type(error).__name__)
            return
        if link.uncopied or link.approval_comments:
            # The check would refuse to overwrite the old form, which it cannot read.
            await ITEMS.put(upgrade.store, item_id, link, check=False)

    await upgrade.each(await upgrade.store.list(LINKS, ITEMS.stored_key()), write)


CONVERT_POSTS: Final = Step("acts on forges", _convert_posts)

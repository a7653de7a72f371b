"""Migration: reads the links to issues, and the poll cursors, of releases up to 0.9.1."""

from contextlib import suppress
from typing import Any, Final

import msgspec

from crewlet.broker.coordination.store import Entry
from crewlet.broker.upgrade import Step, Upgrade
from crewlet.features.landing.forge.links import ITEMS, LINKS, WITHHELD
from crewlet.features.landing.polling.upgrade import POLLS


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
    effect = "courtesy" if post.get("meaning") == "courtesy" else "words"
    act = {name: post[name] for name in post.keys() & {"by", "at", "read_at", "review", "commit"}}
    thread = post.get("place", 0)
    return act | {"effect": "yes" if post.get("is_approval") else effect, "thread": thread}


async def _convert_posts(upgrade: Upgrade) -> None:
    """Turn the posts that a link of a release up to 0.11.0 has noted into acts."""

    async def write(entry: Entry) -> None:
        with suppress(msgspec.MsgspecError, KeyError):  # an unreadable link stops each merge
            link = msgspec.json.decode(entry.value, type=dict[str, Any])
            if any("effect" not in post for post in link.get("uncopied", ())):
                link["uncopied"] = [*map(as_act, link["uncopied"])]
                await upgrade.store.put(LINKS, entry.key, msgspec.json.encode(link))

    await upgrade.each(await upgrade.store.list(LINKS, ITEMS.stored_key()), write)


CONVERT_POSTS: Final = Step("acts on forges", _convert_posts)

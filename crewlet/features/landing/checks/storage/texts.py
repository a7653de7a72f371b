"""Keeps the whole text of posts on a forge that their item has only in part, or not at all.

Only `crewlet review` and the dashboard show these texts. They are kept out of a request to merge,
because an agent can read that, and must not read the posts of people who may not push.
"""

from typing import Final

from msgspec import Struct

from crewlet.broker.coordination.store import OWNERSHIP, Bucket, Store
from crewlet.broker.coordination.table import StoreTable
from crewlet.features.landing.checks.storage.acts import key_of

MAX_KEPT_BYTES: Final = 300_000
"""The longest text that is kept. GitHub's longest comment fits."""


class Text(Struct, frozen=True):
    """A text that bears on the item with the key `item`."""

    item: str
    text: str


TEXTS: Final = StoreTable(
    Bucket("lineage", log=OWNERSHIP),
    "text.{item}.{digest}",
    Text,
    erasure="published",
    until="its item has ended",
)


def text_key(item_id: str, name: str) -> str:
    return f"{key_of(item_id)}.{key_of(name)}"


async def keep_text(store: Store, item_id: str, text: Text, name: str = "") -> str:
    """Store the text under `name`, or else under its digest. Raises StoreUnavailable.

    Return its key, or '' if it is too long.
    """
    if len(text.text.encode(errors="replace")) > MAX_KEPT_BYTES:
        return ""
    key = text_key(item_id, name or text.text)
    await TEXTS.put(store, key, text)
    return key


async def keys_on(store: Store, item_id: str) -> set[str]:
    return set(await TEXTS.keys(store, f"{key_of(item_id)}."))

"""Remembers an agent's latest comment in each conversation, so that a bot's reply can be counted.

A lost write costs one count of the loop guard, so an unavailable store is no error.
"""

import hashlib
from contextlib import suppress
from typing import Final

from crewlet.broker.coordination.store import FOLLOWERS, Store
from crewlet.broker.coordination.table import TEXT, StoreTable
from crewlet.errors import StoreUnavailable

SAID: Final = StoreTable(FOLLOWERS, "said.{conversation}", TEXT, erasure="no_text")


async def note_comment(store: Store, conversation: str, id: str) -> None:
    with suppress(StoreUnavailable):
        await SAID.put(store, _key(conversation), id)


async def last_comment(store: Store, conversation: str) -> str:
    """Return the id that was noted last, or ''."""
    with suppress(StoreUnavailable):
        return await SAID.get(store, _key(conversation)) or ""
    return ""


def _key(conversation: str) -> str:
    return hashlib.sha256(conversation.encode()).hexdigest()[:32]

"""Keeps inquiries beside the rows of named tasks, for seven days.

| key                        | value                                                 |
|----------------------------|-------------------------------------------------------|
| `inquiry.ID`               | an `Inquiry`, changed by compare-and-set              |
| `inquiries.HANDLE.DIGEST`  | a link from a caller or a reply to its inquiries' ids |

A link is written first, and counts only once the inquiry has its message.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Final, TypeVar

import msgspec
import structlog

from crewlet.broker.coordination.store import TASKS, Entry, Store, update_row
from crewlet.turns.inquiry import Inquiry
from crewlet.turns.ledger import ledger_key

T = TypeVar("T")

TRIES: Final = 16

log = structlog.get_logger(__name__)


class InquiryStore:
    """Every method raises StoreUnavailable, and may then be repeated."""

    def __init__(self, store: Store) -> None:
        self._store = store

    async def of(self, seat: str, messages: Iterable[str]) -> list[Inquiry]:
        """The inquiries that have any of these messages."""
        found: dict[str, Inquiry] = {}
        for message in messages:
            link = await self._store.get(TASKS, _link_key(seat, message))
            for id in _decoded(link, list[str]) or ():
                inquiry = found.get(id) or _decoded(await self._store.get(TASKS, _key(id)), Inquiry)
                if inquiry is not None and message in inquiry.messages:
                    found[id] = inquiry
        return list(found.values())

    async def link(self, seat: str, message: str, inquiries: Sequence[Inquiry]) -> None:
        ids = msgspec.json.encode([one.id for one in inquiries])
        await self._store.put(TASKS, _link_key(seat, message), ids)

    async def change(self, known: Inquiry, change: Callable[[Inquiry], Inquiry]) -> Inquiry:
        """Change the stored form of an inquiry, or `known` itself if it is new."""

        def apply(entry: Entry | None) -> tuple[Inquiry, bool]:
            before = _decoded(entry, Inquiry) or known
            after = change(before)
            return after, after != before

        key = _key(known.id)
        return (await update_row(self._store, TASKS, key, apply, tries=TRIES, what=key)).value


def _key(id: str) -> str:
    return f"inquiry.{id}"


def _link_key(seat: str, message: str) -> str:
    return f"inquiries.{ledger_key(seat, message)}"


def _decoded(entry: Entry | None, shape: type[T]) -> T | None:
    if entry is None:
        return None
    try:
        return msgspec.json.decode(entry.value, type=shape)
    except msgspec.MsgspecError:
        log.error("inquiry_unreadable", key=entry.key)
        return None

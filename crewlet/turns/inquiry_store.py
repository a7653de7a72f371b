"""Keeps inquiries for as long as one of their messages is open, or in the ledger.

| key                        | value                                                 |
|----------------------------|-------------------------------------------------------|
| `inquiry.ID`               | an `Inquiry`, changed by compare-and-set              |
| `inquiries.HANDLE.DIGEST`  | a link from a caller or a reply to its inquiries' ids |

A link is written first, and counts only once the inquiry has its message.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Final, TypeVar

import msgspec
import structlog

from crewlet.broker.coordination.archive import discard
from crewlet.broker.coordination.store import OWNERSHIP, Bucket, Entry, Store, update_row
from crewlet.events.ids import is_named
from crewlet.turns.inquiry import Inquiry
from crewlet.turns.ledger import Ledger, ledger_digest, ledger_key

T = TypeVar("T")

INQUIRIES: Final = Bucket("inquiries", log=OWNERSHIP)

TRIES: Final = 16

_LINKS: Final = "inquiries."

log = structlog.get_logger(__name__)


class InquiryStore:
    """Every method raises StoreUnavailable, and may then be repeated."""

    def __init__(self, store: Store) -> None:
        self._store = store

    async def of(self, seat: str, messages: Iterable[str]) -> list[Inquiry]:
        """The inquiries that have any of these messages."""
        found: dict[str, Inquiry] = {}
        for message in messages:
            link = await self._store.get(INQUIRIES, _link_key(seat, message))
            for id in _decoded(link, list[str]) or ():
                inquiry = found.get(id) or _decoded(
                    await self._store.get(INQUIRIES, _key(id)), Inquiry
                )
                if inquiry is not None and message in inquiry.messages:
                    found[id] = inquiry
        return list(found.values())

    async def link(self, seat: str, message: str, inquiries: Sequence[Inquiry]) -> None:
        ids = msgspec.json.encode([one.id for one in inquiries])
        await self._store.put(INQUIRIES, _link_key(seat, message), ids)

    async def change(self, known: Inquiry, change: Callable[[Inquiry], Inquiry]) -> Inquiry:
        """Change the stored form of an inquiry, or `known` itself if it is new."""

        def apply(entry: Entry | None) -> tuple[Inquiry, bool]:
            before = _decoded(entry, Inquiry) or known
            after = change(before)
            return after, after != before

        key = _key(known.id)
        return (await update_row(self._store, INQUIRIES, key, apply, tries=TRIES, what=key)).value

    async def all(self) -> list[Inquiry]:
        entries = await self._store.list(INQUIRIES, _key(""))
        return [inquiry for entry in entries if (inquiry := _decoded(entry, Inquiry))]

    async def unlink(self, seat: str, task: str) -> None:
        """Part an id from its ended inquiries, so that a new task can have it."""
        link = await self._store.get(INQUIRIES, _link_key(seat, task))
        if link is not None and all(one.result for one in await self.of(seat, [task])):
            await discard(self._store, INQUIRIES, link.key, link.revision)

    async def links(self) -> Sequence[Entry]:
        return await self._store.list(INQUIRIES, _LINKS)

    async def erase_ended(self, links: Iterable[Entry], open_ids: Collection[str]) -> None:
        """Read the `links` before the `open_ids`, so that those have the messages of new links."""
        digests = set(map(ledger_digest, open_ids))
        for link in links:
            seat, _, digest = link.key.removeprefix(_LINKS).partition(".")
            if digest in digests:
                continue
            ids = _decoded(link, list[str]) or ()
            if not any([await self._keep_or_erase(seat, id, digest, open_ids) for id in ids]):
                await discard(self._store, INQUIRIES, link.key, link.revision)

    async def _keep_or_erase(
        self, seat: str, id: str, digest: str, open_ids: Collection[str]
    ) -> bool:
        """Erase an inquiry without a known message. Return whether it needs the digest's link."""
        entry = await self._store.get(INQUIRIES, _key(id))
        if entry is None or (inquiry := _decoded(entry, Inquiry)) is None:
            return False
        ledger = Ledger(self._store)
        closed = inquiry.messages.difference(open_ids)
        forgotten = {one for one in closed if await ledger.with_result(seat, one) is None}
        if forgotten == inquiry.messages:
            await discard(self._store, INQUIRIES, entry.key, entry.revision)
            return False
        # A new task with the same id must not find this inquiry.
        return digest not in map(ledger_digest, filter(is_named, forgotten))


def _key(id: str) -> str:
    return f"inquiry.{id}"


def _link_key(seat: str, message: str) -> str:
    return _LINKS + ledger_key(seat, message)


def _decoded(entry: Entry | None, shape: type[T]) -> T | None:
    if entry is None:
        return None
    try:
        return msgspec.json.decode(entry.value, type=shape)
    except msgspec.MsgspecError:
        log.error("inquiry_unreadable", key=entry.key)
        return None

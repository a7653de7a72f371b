"""Stores inquiries: which callers wait for a seat's answer while it asks its colleagues.

An inquiry is found through *links*, one from each of its messages. A link is written first, and
counts only once the inquiry has its message, so a crash in between does no harm. An inquiry is kept
for as long as one of its messages is open, or in the ledger of finished turns.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Final

from crewlet.broker.coordination.store import OWNERSHIP, Bucket, Store
from crewlet.broker.coordination.table import Row, StoreTable
from crewlet.events.ids import is_named
from crewlet.turns.inquiries.rules import Inquiry
from crewlet.turns.ledger.store import Ledger, ledger_digest, ledger_key

INQUIRIES: Final = Bucket("inquiries", log=OWNERSHIP)

ROWS: Final = StoreTable(
    INQUIRIES, "inquiry.{id}", Inquiry, until="its work has ended", erasure="delete"
)

LINKS: Final = StoreTable(
    INQUIRIES,
    "inquiries.{handle}.{digest}",
    list[str],
    until="its work has ended",
    erasure="no_text",
)
"""From a caller or a reply to the ids of its inquiries."""


class InquiryStore:
    """Inquiries and their links. Methods raise StoreUnavailable, and may then be repeated."""

    def __init__(self, store: Store) -> None:
        self._store = store

    async def of(self, seat: str, messages: Iterable[str]) -> list[Inquiry]:
        """The inquiries that have any of these messages."""
        found: dict[str, Inquiry] = {}
        for message in messages:
            for id in await LINKS.get(self._store, ledger_key(seat, message)) or ():
                inquiry = found.get(id) or await ROWS.get(self._store, id)
                if inquiry is not None and message in inquiry.messages:
                    found[id] = inquiry
        return list(found.values())

    async def link(self, seat: str, message: str, inquiries: Sequence[Inquiry]) -> None:
        await LINKS.put(self._store, ledger_key(seat, message), [one.id for one in inquiries])

    async def change(self, known: Inquiry, change: Callable[[Inquiry], Inquiry]) -> Inquiry:
        """Change the stored form of an inquiry, or `known` itself if it is new."""
        return (await ROWS.change(self._store, known.id, change, known)).value

    async def all(self) -> list[Inquiry]:
        return await ROWS.values(self._store)

    async def unlink(self, seat: str, task: str) -> None:
        """Unlink a task from its ended inquiries, so that a new task can have its id."""
        link = await LINKS.read(self._store, ledger_key(seat, task))
        if link is not None and all(one.result for one in await self.of(seat, [task])):
            await LINKS.discard(self._store, link.key, link.revision)

    async def erase_ended(self, links: Iterable[Row[list[str]]], open_ids: Collection[str]) -> None:
        """Erase the inquiries and links whose messages are all forgotten.

        Read the `links` before the `open_ids`, so that those have the messages of new links.
        """
        digests = set(map(ledger_digest, open_ids))
        for link in links:
            seat, _, digest = link.key.partition(".")
            if digest in digests:
                continue
            ids = link.value
            if not any([await self._keep_or_erase(seat, id, digest, open_ids) for id in ids]):
                await LINKS.discard(self._store, link.key, link.revision)

    async def _keep_or_erase(
        self, seat: str, id: str, digest: str, open_ids: Collection[str]
    ) -> bool:
        """Erase an inquiry without a known message. Return whether it needs the digest's link."""
        if (row := await ROWS.read(self._store, id)) is None:
            return False
        inquiry = row.value
        ledger = Ledger(self._store)
        closed = inquiry.messages.difference(open_ids)
        forgotten = {one for one in closed if await ledger.with_result(seat, one) is None}
        if forgotten == inquiry.messages:
            await ROWS.discard(self._store, id, row.revision)
            return False
        # A new task with the same id must not find this inquiry.
        return digest not in map(ledger_digest, filter(is_named, forgotten))

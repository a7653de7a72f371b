"""Stores inquiries: which callers wait for a seat's answer while it asks its colleagues.

Ada sends the lead a task, and the lead asks a developer. The lead's inquiry then lists two message
ids: Ada's task, and the developer's reply that is yet to come. The node must find the inquiry from
either id, so each id is stored with a link to its inquiry.

The link is written before the id is added to the inquiry. A crash in between leaves a link to an
inquiry that does not list the id, and readers ignore such a link.

An inquiry is erased when the node has forgotten all its messages: none belongs to unfinished work,
and none is left in the ledger of finished turns.
"""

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
"""The index: from a seat and a message id to the ids of the inquiries that list the message."""


class InquiryStore:
    """Inquiries and their links. Methods raise StoreUnavailable, and may then be repeated."""

    def __init__(self, store: Store) -> None:
        self._store = store

    async def of(self, seat: str, messages: Iterable[str]) -> list[Inquiry]:
        """Return the seat's inquiries, open or ended, that list any of these message ids."""
        found: dict[str, Inquiry] = {}
        for message in messages:
            for id in await LINKS.get(self._store, ledger_key(seat, message)) or ():
                inquiry = found.get(id) or await ROWS.get(self._store, id)
                if inquiry is not None and message in inquiry.messages:
                    found[id] = inquiry
        return list(found.values())

    async def link(self, seat: str, message: str, inquiries: Sequence[Inquiry]) -> None:
        """Point the message id at these inquiries. Call it before the id is added to them."""
        await LINKS.put(self._store, ledger_key(seat, message), [one.id for one in inquiries])

    async def change(self, known: Inquiry, change: Callable[[Inquiry], Inquiry]) -> Inquiry:
        """Apply `change` to the stored inquiry, and return the result.

        If no inquiry with the id of `known` is stored yet, `change` is applied to `known`.
        """
        return (await ROWS.change(self._store, known.id, change, known)).value

    async def all(self) -> list[Inquiry]:
        return await ROWS.values(self._store)

    async def unlink(self, seat: str, task: str) -> None:
        """Remove the task's link if its inquiries have ended, so a new task can reuse the id."""
        link = await LINKS.read(self._store, ledger_key(seat, task))
        if link is not None and all(one.result for one in await self.of(seat, [task])):
            await LINKS.discard(self._store, link.key, link.revision)

    async def erase_ended(self, links: Iterable[Row[list[str]]], open_ids: Collection[str]) -> None:
        """Erase the inquiries whose messages are all forgotten, and the links that none needs.

        `open_ids` are the message ids of all unfinished work. The caller must read them after
        `links`. Otherwise a link written between the two reads would seem to belong to finished
        work.
        """
        open_digests = set(map(ledger_digest, open_ids))
        for link in links:
            seat, _, digest = link.key.partition(".")
            if digest in open_digests:
                continue
            needs_link = [
                await self._erase_if_forgotten(seat, id, digest, open_ids) for id in link.value
            ]
            if not any(needs_link):
                await LINKS.discard(self._store, link.key, link.revision)

    async def _erase_if_forgotten(
        self, seat: str, id: str, digest: str, open_ids: Collection[str]
    ) -> bool:
        """Erase the inquiry `id` if all its messages are forgotten.

        Return whether the inquiry still needs the link of the message whose id has this `digest`.
        """
        if (row := await ROWS.read(self._store, id)) is None:
            return False
        inquiry = row.value
        ledger = Ledger(self._store)
        closed = inquiry.messages.difference(open_ids)
        forgotten = {one for one in closed if await ledger.with_result(seat, one) is None}
        if forgotten == inquiry.messages:
            await ROWS.discard(self._store, id, row.revision)
            return False
        # A sender that chose a task's id may use it again once the task is forgotten. The link of
        # such an id must go, or the new task would find this old inquiry.
        reusable_digests = {ledger_digest(one) for one in forgotten if is_named(one)}
        return digest not in reusable_digests

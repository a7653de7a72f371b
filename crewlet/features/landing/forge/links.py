"""Stores which issue and pull request belong to an item.

An item's `references` show the same to people. They do not count, because an agent can edit them.
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime
from typing import Final

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from crewlet.agents.conversation.log_store import digest_of
from crewlet.broker.coordination.archive import discard
from crewlet.broker.coordination.store import OWNERSHIP, Bucket, Entry, Store, update_row
from crewlet.company.sections.forge import Address
from crewlet.features.landing.checks.machine.thread import Post
from crewlet.features.landing.forge.posts import Wordings, merged
from crewlet.features.work.tracker import results

LINKS: Final = Bucket("forge", log=OWNERSHIP)
"""The rows have no age. sweep.py erases those of ended items."""

WITHHELD: Final = "withheld."
_FOR_A_YEAR: Final = Bucket(LINKS.name, age_s=365 * 86_400.0, log=OWNERSHIP)
"""For the rows of withheld issues, which have no item that could end."""

TRIES: Final = 5


class Copy(Struct, frozen=True, array_like=True):
    """The comment at this position of the tracker was written `at` that time of the forge."""

    position: int
    at: datetime
    review: int | None = None
    number: int = 0
    """Of its issue or pull request."""


class Quoted(Struct, frozen=True):
    """The posts that a reopening is about to quote, by the number of their thread.

    The reopening gets a later position of the tracker than `after`."""

    after: str
    threads: dict[int, Wordings]


class Link(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One item's `issue` and `pull`, by number, in the repository `place`."""

    place: str = ""
    issue: int = 0
    pull: int = 0
    replies_to: int = 0
    """Where a writer has last spoken or reopened, or the pull request that replaced one since."""
    is_strangers: bool = False
    has_guest: bool = False
    """The item has the words of a person without a role."""
    omitted: tuple[str, ...] = ()
    """The ids of strangers' comments."""
    copies: tuple[Copy, ...] = ()
    """The latest comments of writers."""
    copying: tuple[str, Copy] | None = None
    """The author whose comment is being copied. It gets a later position than this."""
    uncopied: tuple[Post, ...] = ()
    """The latest approving reviews, and the posts of people whose right to push is unknown."""
    login: str = ""
    ahead_s: float = 0.0
    """The node's account, and how far the forge's clock may be ahead, at the last copy."""
    told: tuple[str, ...] = ()
    """The markers of the latest hints."""
    handed_by: str = ""
    """The login of the person who last gave the issue to an agent."""
    wording: str = ""
    """A digest of the issue's title and text, as the agent has them."""
    quoted: Quoted | None = None


class Shown(Struct, frozen=True, array_like=True):
    """The status comment of the item `key` is on the thread `number`, and says `state`."""

    key: str
    number: int = 0
    state: str = ""


def place_of(address: Address) -> str:
    return digest_of(f"{address.api} {address.name}".casefold().encode())


class Links:
    """Methods raise StoreUnavailable."""

    def __init__(self, store: Store) -> None:
        self._store = store

    async def of_item(self, item_id: str) -> Link:
        return _decoded(await self._store.get(LINKS, f"item.{item_id}"))

    async def change(self, item_id: str, change: Callable[[Link], Link]) -> None:
        def changed(entry: Entry | None) -> tuple[Link, bool]:
            old = _decoded(entry)
            new = change(old)
            return new, new != old

        await update_row(self._store, LINKS, f"item.{item_id}", changed, tries=TRIES, what="a link")

    async def key_of(self, address: Address, number: int) -> str:
        """Return the key of the item of an issue or a pull request, or ''."""
        return await self._text(f"thread.{place_of(address)}.{number}")

    async def keys(self, address: Address) -> dict[int, str]:
        """Return the key of each issue and pull request that has an item, by its number."""
        prefix = f"thread.{place_of(address)}."
        return {
            int(one.key.removeprefix(prefix)): msgspec.json.decode(one.value, type=str)
            for one in await self._store.list(LINKS, prefix)
        }

    async def attach(self, address: Address, number: int, key: str) -> None:
        await self._put(f"thread.{place_of(address)}.{number}", key)

    async def wordings(self, address: Address, number: int) -> Wordings | None:
        """Return the posts of a thread that its item has got, or None if there is no such row."""
        entry = await self._store.get(LINKS, f"wordings.{place_of(address)}.{number}")
        return None if entry is None else _wordings(entry)

    async def add_wordings(self, address: Address, number: int, added: Wordings) -> None:
        def changed(entry: Entry | None) -> tuple[Wordings, bool]:
            old = {} if entry is None else _wordings(entry)
            new = merged(old, added)
            return new, entry is None or new != old

        key = f"wordings.{place_of(address)}.{number}"
        await update_row(self._store, LINKS, key, changed, tries=TRIES, what="a link")

    async def settle_quoted(self, address: Address, item_id: str, quoted: Quoted) -> None:
        """Note that the item has got these posts."""
        for number, wordings in quoted.threads.items():
            await self.add_wordings(address, number, wordings)
        await self.change(
            item_id, lambda link: replace(link, quoted=None) if link.quoted == quoted else link
        )

    async def withhold(self, address: Address, number: int) -> None:
        """Note that an issue was handed over, and got no item because of an edit."""
        key = f"{WITHHELD}{place_of(address)}.{number}"
        await self._store.put(_FOR_A_YEAR, key, msgspec.json.encode("edited"))

    async def was_withheld(self, address: Address, number: int) -> bool:
        return bool(await self._text(f"{WITHHELD}{place_of(address)}.{number}"))

    async def posted(self, address: Address) -> str:
        """Return the position of the tracker up to which agents' comments are posted."""
        return await self._text(f"posted.{place_of(address)}")

    async def set_posted(self, address: Address, position: str) -> None:
        await self._put(f"posted.{place_of(address)}", position)

    async def unposted(self, address: Address) -> list[results.Entry]:
        """Return the agents' comments before that position whose threads have failed."""
        entry = await self._store.get(LINKS, f"unposted.{place_of(address)}")
        return [] if entry is None else msgspec.json.decode(entry.value, type=list[results.Entry])

    async def set_unposted(self, address: Address, comments: list[results.Entry]) -> None:
        await self._store.put(LINKS, f"unposted.{place_of(address)}", msgspec.json.encode(comments))

    async def shown(self, address: Address) -> dict[str, Shown]:
        """Return the status comments that may still change, by the id of their item."""
        entry = await self._store.get(LINKS, f"shown.{place_of(address)}")
        return {} if entry is None else msgspec.json.decode(entry.value, type=dict[str, Shown])

    async def set_shown(self, address: Address, shown: dict[str, Shown]) -> None:
        await self._store.put(LINKS, f"shown.{place_of(address)}", msgspec.json.encode(shown))

    async def of_all_items(self) -> dict[str, Link]:
        """By the id of the item."""
        entries = await self._store.list(LINKS, "item.")
        return {one.key.removeprefix("item."): _decoded(one) for one in entries}

    async def of_all_threads(self) -> dict[tuple[str, int], str]:
        """Return the key of each thread's item, by the thread's place and number."""
        found = {}
        for one in await self._store.list(LINKS, "thread."):
            _, place, number = one.key.split(".")
            found[place, int(number)] = msgspec.json.decode(one.value, type=str)
        return found

    async def erase_item(self, item_id: str) -> None:
        await self._erase(f"item.{item_id}")

    async def erase_thread(self, place: str, number: int) -> None:
        await self._erase(f"wordings.{place}.{number}")
        await self._erase(f"thread.{place}.{number}")

    async def _erase(self, key: str) -> None:
        if (entry := await self._store.get(LINKS, key)) is not None:
            await discard(self._store, LINKS, key, entry.revision)

    async def _text(self, key: str) -> str:
        entry = await self._store.get(LINKS, key)
        return "" if entry is None else msgspec.json.decode(entry.value, type=str)

    async def _put(self, key: str, text: str) -> None:
        await self._store.put(LINKS, key, msgspec.json.encode(text))


def _wordings(entry: Entry) -> Wordings:
    return msgspec.json.decode(entry.value, type=Wordings)


def _decoded(entry: Entry | None) -> Link:
    return Link() if entry is None else msgspec.json.decode(entry.value, type=Link)

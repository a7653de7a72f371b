"""Stores which issue and pull request on GitHub or Gitea (the forge) belong to a tracker item.

An item's `references` show the same to people. The node does not rely on those, because an agent
can edit them.

GitHub calls both an issue and a pull request a *thread*. The node copies comments and reviews from
a thread to the item, if their author may push or has a role. It posts the agent's comments back.
"""

from collections.abc import Callable
from datetime import datetime
from typing import Final

from msgspec import Struct, field
from msgspec.structs import replace

from crewlet.agents.conversation.log_store import digest_of
from crewlet.broker.coordination.store import OWNERSHIP, Bucket, Store
from crewlet.broker.coordination.table import StoreTable
from crewlet.company.sections.forge import Address
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.forge.posts import PostDigest, PostDigests, merged
from crewlet.features.landing.polling.cursors import Cursor
from crewlet.features.work.tracker import results

LINKS: Final = Bucket("forge", log=OWNERSHIP)
"""The rows have no age. sweep.py erases those of ended items."""

_FOR_A_YEAR: Final = Bucket(LINKS.name, age_s=365 * 86_400.0, log=OWNERSHIP)


class Copy(Struct, frozen=True, array_like=True):
    """Where a comment on an item was copied from.

    - `position` is the position of the copy in the tracker's log.
    - `at` is when the original was written, by the forge's clock.
    - `review` is the id of the review that the original belongs to, if any.
    """

    position: int
    at: datetime
    review: int | None = None
    number: int = 0
    """The number of the issue or pull request that has the original."""


class ApprovalComment(Struct, frozen=True, array_like=True):
    """An approver's `crewlet approve` or `crewlet automerge`, in the `post` with this id.

    `number` is that of its thread, and `digest` that of the post's text.
    """

    by: str
    is_automerge: bool
    number: int
    post: str
    digest: str


class QuotedPosts(Struct, frozen=True):
    """The posts that the node is about to quote when it reopens an item.

    - `after` is a position in the tracker's log. The reopening will get a later one.
    - `threads` has the posts, by the number of their thread.
    """

    after: str
    threads: dict[int, PostDigests]


class ForgeLink(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One item's `issue` and `pull` request in the `repository`, by number."""

    repository: str = field(default="", name="place")
    issue: int = 0
    pull: int = 0
    replies_to: int = 0
    """The number of the issue or pull request where the agent's replies are posted.

    That is where a collaborator last commented or reopened, or the pull request that has replaced
    it.
    """
    is_by_stranger: bool = field(default=False, name="is_strangers")
    """A stranger has written the issue."""
    has_outsider_text: bool = field(default=False, name="has_guest")
    """The item has a text by a bot, or by a person without a role."""
    omitted: tuple[str, ...] = ()
    """The ids of strangers' comments, which the item did not get."""
    copies: tuple[Copy, ...] = ()
    """The latest comments of writers."""
    copying: tuple[str, Copy] | None = None
    """The author and origin of a comment that is being copied just now.

    The copy will get a later position than the one that is stored here.
    """
    uncopied: tuple[Act, ...] = ()
    """The latest approving reviews, and the posts of people whose right to push is unknown."""
    login: str = ""
    """The node's account on the forge, at the last copy."""
    ahead_s: float = 0.0
    """How far the forge's clock may have been ahead of the node's, at the last copy."""
    posted_hints: tuple[str, ...] = field(default=(), name="told")
    """The markers of the latest hints that were posted, so that none is posted twice."""
    handed_by: str = ""
    """The login of the person who last gave the issue to an agent."""
    issue_digest: str = field(default="", name="wording")
    """A digest of the issue's title and text, as the agent has them."""
    description: PostDigest = PostDigest("", 0.0)
    """The pull request's description, as the node has written it or last read it."""
    approval_comments: tuple[ApprovalComment, ...] = field(default=(), name="yeses")
    """Each approver's latest approval of each kind, so that its edit or deletion is noticed."""
    quoted: QuotedPosts | None = None
    """Set while the item is being reopened with a quote of the posts that it has missed."""


class StatusComment(Struct, frozen=True, array_like=True):
    """The status comment of the item `key` is on the thread `number`, and says `state`."""

    key: str
    number: int = 0
    state: str = ""


_ENDED: Final = "its item has ended"

ITEMS: Final = StoreTable(LINKS, "item.{item}", ForgeLink, until=_ENDED, erasure="published")

THREADS: Final = StoreTable(
    LINKS, "thread.{repository}.{number}", str, until=_ENDED, erasure="no_text"
)
"""The key of the item of an issue or a pull request."""

POST_DIGESTS: Final = StoreTable(
    LINKS, "wordings.{repository}.{number}", PostDigests, until=_ENDED, erasure="no_text"
)

WITHHELD: Final = StoreTable(_FOR_A_YEAR, "withheld.{repository}.{number}", str, erasure="no_text")
"""Issues that were handed to an agent but got no item. They expire, as no item can end them."""

CURSORS: Final = StoreTable(
    LINKS, "cursor.{repository}", Cursor, until="for good", erasure="no_text"
)
POSTED: Final = StoreTable(LINKS, "posted.{repository}", str, until="for good", erasure="no_text")
UNPOSTED: Final = StoreTable(
    LINKS, "unposted.{repository}", list[results.Entry], until="for good", erasure="published"
)
STATUS_COMMENTS: Final = StoreTable(
    LINKS, "shown.{repository}", dict[str, StatusComment], until="for good", erasure="no_text"
)


def repository_key(address: Address) -> str:
    """Return the digest that names a repository in these tables."""
    return digest_of(f"{address.api} {address.name}".casefold().encode())


class LinkStore:
    """Reads and writes the tables above. Methods raise StoreUnavailable."""

    def __init__(self, store: Store) -> None:
        self._store = store

    async def of_item(self, item_id: str) -> ForgeLink:
        return await ITEMS.get(self._store, item_id) or ForgeLink()

    async def change(self, item_id: str, change: Callable[[ForgeLink], ForgeLink]) -> None:
        await ITEMS.change(self._store, item_id, change, ForgeLink())

    async def key_of(self, address: Address, number: int) -> str:
        """Return the key of the item of an issue or a pull request, or ''."""
        return await THREADS.get(self._store, _thread(address, number)) or ""

    async def keys(self, address: Address) -> dict[int, str]:
        """Return the key of each issue and pull request that has an item, by its number."""
        rows = await THREADS.rows(self._store, f"{repository_key(address)}.")
        return {int(row.key.partition(".")[2]): row.value for row in rows}

    async def attach(self, address: Address, number: int, key: str) -> None:
        await THREADS.put(self._store, _thread(address, number), key)

    async def digests(self, address: Address, number: int) -> PostDigests | None:
        """Return the posts of a thread that its item has got, or None if there is no such row."""
        return await POST_DIGESTS.get(self._store, _thread(address, number))

    async def add_digests(self, address: Address, number: int, added: PostDigests) -> None:
        key = _thread(address, number)
        await POST_DIGESTS.change(self._store, key, lambda old: merged(old or {}, added), None)

    async def settle_quoted(self, address: Address, item_id: str, quoted: QuotedPosts) -> None:
        """Note that the item has got these posts."""
        for number, digests in quoted.threads.items():
            await self.add_digests(address, number, digests)
        await self.change(
            item_id, lambda link: replace(link, quoted=None) if link.quoted == quoted else link
        )

    async def withhold(self, address: Address, number: int) -> None:
        """Note that an issue was handed over, and got no item because of an edit."""
        await WITHHELD.put(self._store, _thread(address, number), "edited")

    async def was_withheld(self, address: Address, number: int) -> bool:
        return bool(await WITHHELD.get(self._store, _thread(address, number)))

    async def posted(self, address: Address) -> str:
        """Return the position of the tracker up to which agents' comments are posted."""
        return await POSTED.get(self._store, repository_key(address)) or ""

    async def set_posted(self, address: Address, position: str) -> None:
        await POSTED.put(self._store, repository_key(address), position)

    async def unposted(self, address: Address) -> list[results.Entry]:
        """Return the agents' comments from before `posted` that could not be posted yet."""
        return await UNPOSTED.get(self._store, repository_key(address)) or []

    async def set_unposted(self, address: Address, comments: list[results.Entry]) -> None:
        await UNPOSTED.put(self._store, repository_key(address), comments)

    async def status_comments(self, address: Address) -> dict[str, StatusComment]:
        """Return the status comments that may still change, by the id of their item."""
        return await STATUS_COMMENTS.get(self._store, repository_key(address)) or {}

    async def set_status_comments(self, address: Address, shown: dict[str, StatusComment]) -> None:
        await STATUS_COMMENTS.put(self._store, repository_key(address), shown)

    async def of_all_items(self) -> dict[str, ForgeLink]:
        """Return every link, by the id of its item."""
        return {row.key: row.value for row in await ITEMS.rows(self._store)}

    async def of_all_threads(self) -> dict[tuple[str, int], str]:
        """Return the key of each thread's item, by the thread's repository and number."""
        found = {}
        for row in await THREADS.rows(self._store):
            repository, number = row.key.split(".")
            found[repository, int(number)] = row.value
        return found

    async def erase_item(self, item_id: str) -> None:
        await ITEMS.discard(self._store, item_id)

    async def erase_thread(self, repository: str, number: int) -> None:
        await POST_DIGESTS.discard(self._store, f"{repository}.{number}")
        await THREADS.discard(self._store, f"{repository}.{number}")


def _thread(address: Address, number: int) -> str:
    return f"{repository_key(address)}.{number}"

"""Gives the merge rules the posts on an item's issue and pull request, with their true times.

It implements `ForgeThreads` of checks/lineage/forge_threads.py.
"""

from collections.abc import Sequence
from datetime import timedelta

from msgspec.structs import replace

from crewlet.features.landing.checks.lineage.forge_threads import ForgeThreads
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.inputs import Stale
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.storage.texts import keys_on, text_key
from crewlet.features.landing.forge.forges import (
    Forges,
    address_for,
    reason_of,
    seats_by_repository,
)
from crewlet.features.landing.forge.issues import may_be_cut
from crewlet.features.landing.forge.links import ForgeLink
from crewlet.features.outbound.failure import PostFailed
from crewlet.features.work.tracker.lookup import read_item
from crewlet.features.work.tracker.requesters import Requesters


class LinkedThreads(ForgeThreads, Requesters):
    # Each item's `ForgeLink` lists the forge's posts that were copied to the item as comments
    # (`copies`), and the others (`uncopied`). `preloaded` reads all links into `_loaded` at once.

    def __init__(self, forges: Forges) -> None:
        self._forges = forges
        self._host = forges.host
        self._links = forges.links
        self._loaded: dict[str, ForgeLink] | None = None

    async def complete(self, item_id: str, acts: Sequence[Act]) -> tuple[list[Act], str]:
        link = await self._link_of(item_id)
        acts = [_as_written(one, link) for one in acts]
        if link.login and any(may_be_cut(one.text) for one in acts):
            stored_keys = await keys_on(self._host.store, item_id)
            acts = [
                _with_key_of_whole_text(one, text_key(item_id, str(one.position)), stored_keys)
                for one in acts
            ]
        return [*acts, *link.uncopied], link.login

    async def is_out_of_reach(self, item_id: str) -> bool:
        link = await self._link_of(item_id)
        has_thread = bool(link.issue or link.pull)
        return has_thread and link.repository not in seats_by_repository(self._host.company())

    async def _link_of(self, item_id: str) -> ForgeLink:
        if self._loaded is None:
            return await self._links.of_item(item_id)
        return self._loaded.get(item_id) or ForgeLink()

    async def read_again(self, landing: Landing) -> str:
        from crewlet.features.landing.forge.intake.lineage import read_again

        try:
            await read_again(self._forges, landing)
        except (PostFailed, Stale) as error:
            return reason_of(error)
        return ""

    async def preloaded(self) -> ForgeThreads:
        threads = LinkedThreads(self._forges)
        threads._loaded = await self._links.of_all_items()
        return threads

    async def of(self, handle: str, key: str) -> str:
        """Return the handle of the person who gave the item's issue to an agent, or ''."""
        company = self._host.company()
        if (address := address_for(company, handle)) is None:
            return ""
        if (item := await read_item(self._host.state_logs, key, stale=True)) is None:
            return ""
        login = (await self._links.of_item(item.id)).handed_by
        seat = company.by_contact(f"{address.vendor}_login", login)
        return "" if seat is None or seat.is_agent else seat.handle


def _with_key_of_whole_text(post: Act, key: str, stored_keys: set[str]) -> Act:
    """Mark a comment as cut if its whole text is stored under `key`, and give it that key."""
    has_whole_text = post.field == "comment" and key in stored_keys
    return replace(post, is_cut=True, text_key=key) if has_whole_text else post


def _as_written(post: Act, link: ForgeLink) -> Act:
    """If the post is a copy from the forge, give it the time and the thread of its original.

    `link.copying` covers a copy that is on the item already, but whose position is not stored yet.
    """
    copy = next((one for one in link.copies if one.position == post.position), None)
    if copy is None and link.copying is not None and post.field == "comment":
        by, pending = link.copying
        copy = pending if post.by == by and post.position > pending.position else None
    if copy is None:
        return post
    thread = copy.number or link.replies_to
    # The original's time is by the forge's clock, which may be `ahead_s` ahead of the node's.
    at = copy.at - timedelta(seconds=link.ahead_s)
    is_cut = may_be_cut(post.text)
    return replace(post, at=at, read_at=post.at, thread=thread, review=copy.review, is_cut=is_cut)

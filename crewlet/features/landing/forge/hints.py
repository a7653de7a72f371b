"""Tells a person who has commented on an issue or a pull request how to get its work merged.

checks/machine/hint.py decides when such a hint is due, and has the wording. If the agent replies to
the comment, the hint is appended to that reply (`for_reply`). Otherwise `post` posts it on its own.
"""

from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from crewlet.agents.conversation.log_store import digest_of
from crewlet.features.landing.checks.consent.hints import awaits_reply, hints_on
from crewlet.features.landing.checks.machine.comment_rules import is_waiting
from crewlet.features.landing.checks.machine.hint import Hint, for_reply
from crewlet.features.landing.checks.machine.landing import Item, Landing
from crewlet.features.landing.checks.machine.snapshot_rules import pull_of
from crewlet.features.landing.checks.people.tracker_reader import ItemRecord
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.features.landing.forge.forges import Forges
from crewlet.features.landing.forge.links import repository_key
from crewlet.features.landing.forge.people import logins_of
from crewlet.features.landing.forge.vendors.client import Forge, unless_refused
from crewlet.features.landing.polling.failures import NO_POSTS, ThreadFailures
from crewlet.features.work.tracker.queries import start_of
from crewlet.storage.statelog.domain import Rejected

MAX_POSTED_HINTS: Final = 10
"""How many posted hints an item's link remembers."""


class HintPoster:
    """Posts the hints of one repository, during one poll.

    Methods raise PostFailed and CrewletError.
    """

    def __init__(self, forges: Forges, forge: Forge) -> None:
        self._host = forges.host
        self._links = forges.links
        self._forge = forge

    async def post(self, failures: ThreadFailures) -> None:
        """Post the hints that are due, and that no reply of the agent has included."""
        for landing in await LandingStore(self._host.store).open():
            for item in landing.items if is_waiting(landing) else ():
                with suppress(Rejected):  # the item was purged
                    await self._post_for(landing, item, failures)

    async def _post_for(self, landing: Landing, item: Item, failures: ThreadFailures) -> None:
        link = await self._links.of_item(item.id)
        # A hint is posted on the forge only if a person has written there, or objects.
        has_readers = link.copies or link.uncopied or pull_of(landing).objections.by
        if link.repository != repository_key(self._forge.address) or not has_readers:
            return
        found, record = await self._hints_on(landing, item.key)
        for hint in found:
            number = hint.post.thread  # of the issue or pull request, or 0 for the item itself
            if not number or (marker := _marker(hint, number)) in link.posted_hints:
                continue
            # The tracker's position up to which the agents' comments have reached the forge.
            posted_up_to = start_of(await self._links.posted(self._forge.address))
            if await awaits_reply(self._host, landing, hint, record, posted_up_to):
                continue  # the agent's reply is still to come, and may include the hint
            async with failures.isolated(number, NO_POSTS):
                await unless_refused(self._forge.comment_once(number, hint.text, marker))
                await self.record_posted(item.id, hint, number)

    async def for_reply(self, key: str, landings: Sequence[Landing]) -> Hint | None:
        """Return the hint to put at the end of the agent's reply on the item `key`, if any."""
        landing = next(
            (
                landing
                for landing in landings
                if is_waiting(landing) and not landing.is_by_non_assignee
            ),
            None,
        )
        if landing is None:
            return None
        found, _ = await self._hints_on(landing, key)
        return for_reply(found)

    async def record_posted(self, item_id: str, hint: Hint, number: int) -> None:
        """Note that the issue or pull request with this number has the hint."""
        marker = _marker(hint, number)
        await self._links.change(
            item_id,
            lambda link: replace(
                link, posted_hints=(*link.posted_hints, marker)[-MAX_POSTED_HINTS:]
            ),
        )

    async def _hints_on(self, landing: Landing, key: str) -> tuple[list[Hint], ItemRecord]:
        company = self._host.company()
        approvers = self._host.disabled.without(company.approvers_of(landing.seat))
        logins = logins_of(company, self._forge.address.vendor)
        return await hints_on(self._host, landing, key, approvers, logins)


def _marker(hint: Hint, number: int) -> str:
    """Return an id that is the same for the same advice in one thread, so it is posted once."""
    return "hint-" + digest_of(f"{number} {hint.since.timestamp()} {hint.next_step}".encode())[:16]

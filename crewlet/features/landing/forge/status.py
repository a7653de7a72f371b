"""Keeps one status comment current for each item: on its issue, or else on its pull request."""

from crewlet.features.landing.checks.consent.hints import has_other_requests
from crewlet.features.landing.checks.machine.advice import Audience
from crewlet.features.landing.checks.machine.comment_rules import is_waiting
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.features.landing.forge import status_text
from crewlet.features.landing.forge.forges import Forges, seats_by_repository
from crewlet.features.landing.forge.links import StatusComment, repository_key
from crewlet.features.landing.forge.people import logins_of
from crewlet.features.landing.forge.tracker import ForgeTracker
from crewlet.features.landing.forge.vendors.client import Forge, unless_refused
from crewlet.features.landing.polling.failures import NO_POSTS, ThreadFailures
from crewlet.features.landing.stalls import rules, survey
from crewlet.features.work.tracker.items import OPEN_STATES
from crewlet.features.work.tracker.reads.progress import OpenItem


class StatusUpdater:
    """Updates the status comments of one repository, during one poll.

    `_shown` has what each comment says now, by item id. Methods raise PostFailed, and the errors of
    `survey`.
    """

    def __init__(self, forges: Forges, forge: Forge, failures: ThreadFailures) -> None:
        self._host = forges.host
        self._links = forges.links
        self._forge = forge
        self._failures = failures
        self._repository = repository_key(forge.address)
        self._shown: dict[str, StatusComment] = {}

    async def update(self) -> None:
        """Bring the comment of each open item up to date, and finish those of closed items."""
        self._shown = await self._links.status_comments(self._forge.address)
        listed = await survey.open_items(self._host)
        items = [one for one in listed.items if await self._is_here(one)]
        for id in sorted(self._shown.keys() - {one.id for one in items}):
            await self._end(id)
        if not items:
            return
        facts = await survey.facts_about(self._host, items)
        for one in items:
            landing = await self._landing(one.id)
            audience = await self._audience(one, landing)
            state = status_text.of_open(rules.wait_of(one, facts).code, landing, audience)
            await self._show(one.id, one.item.key, state, landing)

    async def _audience(self, one: OpenItem, landing: Landing | None) -> Audience:
        """Return the people whom the status tells how to approve, if the work waits for them."""
        if landing is None or not is_waiting(landing) or landing.is_under_way:
            return Audience(())  # it gets no advice
        company = self._host.company()
        return Audience(
            self._host.disabled.without(company.approvers_of(landing.seat)),
            logins_of(company, self._forge.address.vendor),
            await has_other_requests(self._host, landing, one.id, one.item.key),
        )

    async def _is_here(self, one: OpenItem) -> bool:
        """Whether this is an open item whose status belongs in this repository."""
        seats = seats_by_repository(self._host.company())[self._repository]
        is_followed = one.id in self._shown or one.item.assignee in seats
        if not is_followed or one.item.state not in OPEN_STATES:
            return False
        return (await self._links.of_item(one.id)).repository == self._repository

    async def _end(self, id: str) -> None:
        """Show the last status of a closed item, and stop following it."""
        key = self._shown[id].key
        item = await ForgeTracker(self._host).item(key)
        landing = await self._landing(id)
        state = item.state if item else "dropped"
        if state in OPEN_STATES:
            return
        text = status_text.of_closed(state, landing, is_undone=bool(item and item.undone))
        is_shown = await self._show(id, key, text, landing)
        # While its pull request is open, the item may still turn out to be merged.
        if is_shown and (landing is None or not landing.has_pull):
            del self._shown[id]
            await self._save()

    async def _landing(self, id: str) -> Landing | None:
        """Return the landing of the item's own branch, if it has one."""
        landings = await LandingStore(self._host.store).of_item(id)
        return next((landing for landing in landings if not landing.is_by_non_assignee), None)

    async def _show(self, id: str, key: str, state: str, landing: Landing | None) -> bool:
        """Make the item's status comment say `state`. Return False if that must be tried again."""
        link = await self._links.of_item(id)
        if link.issue and landing is not None and landing.pull is not None and landing.pull.number:
            state += f" Pull request: #{landing.pull.number}"
        new = StatusComment(key, link.issue or link.pull, state)
        if link.repository != self._repository or self._shown.get(id) == new:
            return True
        # Store the text as unknown first. After a crash, the comment may have either text.
        self._shown[id] = StatusComment(key)
        await self._save()
        text = status_text.comment_of(state, key, len(link.omitted))
        async with self._failures.isolated(new.number, NO_POSTS):
            await unless_refused(self._forge.keep_comment(new.number, text, f"{id}-status"))
            self._shown[id] = new
            await self._save()
        return self._shown[id] == new

    async def _save(self) -> None:
        await self._links.set_status_comments(self._forge.address, self._shown)

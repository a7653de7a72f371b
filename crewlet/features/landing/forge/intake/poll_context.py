"""Holds what one poll of a repository's issues needs, and reads a thread's history."""

from collections.abc import Iterable, Mapping
from datetime import UTC, datetime
from typing import Final

from msgspec.structs import replace

from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.recording.mentions import keys_of, record_on_named
from crewlet.features.landing.forge import issues, missing_roles
from crewlet.features.landing.forge.ages import AgeRules
from crewlet.features.landing.forge.copying import PostCopier, number_of, sender_of
from crewlet.features.landing.forge.forges import Forges, seats_by_repository
from crewlet.features.landing.forge.links import CURSORS, repository_key
from crewlet.features.landing.forge.ordering import max_clock_offset
from crewlet.features.landing.forge.people import People
from crewlet.features.landing.forge.posts import post_of
from crewlet.features.landing.forge.tracker import ForgeTracker
from crewlet.features.landing.forge.vendors.client import Forge
from crewlet.features.landing.polling.deliveries import Delivery
from crewlet.features.landing.polling.poller import RepositoryPoller
from crewlet.features.work.tracker.results import Detail
from crewlet.sources import fields

UNNAMED: Final = "(someone)"
"""Stands for an editor whom the forge does not name. No account can have this login."""


class PollContext:
    """What filing.py and reading.py share during one poll.

    Methods raise PostFailed and CrewletError.
    """

    def __init__(self, forges: Forges, forge: Forge) -> None:
        host = self.host = forges.host
        self._forges = forges
        self.forge = forge
        self.links = forges.links
        self.tracker = ForgeTracker(host)
        self.company = host.company()
        self.people = People(self.company, forge, host.disabled)
        self.seats = seats_by_repository(self.company)[repository_key(forge.address)]
        self.poller = RepositoryPoller(
            forge.api,
            forge.address.name,
            host.store,
            host.clock,
            name="items",
            cursors=CURSORS,
            with_all_acts=True,
        )

    @property
    def ages(self) -> AgeRules:
        return AgeRules(self.host.clock.now(), self.forge.api.skew, self.forge.address.vendor)

    async def item_of(self, number: int) -> Detail | None:
        """Return the item of the issue or pull request with this number, if it has one."""
        return await self.tracker.item(await self.links.key_of(self.forge.address, number))

    async def history(self, number: int) -> list[Delivery]:
        """Read a thread's history anew. It is empty for the number 0, and for a deleted issue."""
        issue = await self.forge.issue(number) if number else {}
        return await self.poller.history(issue) if issue else []

    async def posts_in(self, history: Iterable[Delivery]) -> list[Delivery]:
        """Return the comments and reviews, without the node's own."""
        return [
            one for one in history if post_of(one) and not await self.forge.is_own(post_of(one))
        ]

    async def copier_for(self, one: Delivery, item: Detail) -> PostCopier:
        return PostCopier(self._forges, self.forge, self.people, one, item, await self.forge.me())

    async def record(self, post: Delivery, keys: Mapping[str, bool]) -> None:
        """Store a forge's post as an objection on tracker items, so that it holds their merges.

        `keys` maps each item's key to whether the post refuses its work outright. Call this for a
        post that is not copied to those items as a comment. A post by a guest, who has no role in
        the company, is ignored.
        """
        text, url = issues.whole_text_of(post_of(post)), fields.short(post_of(post), "html_url")
        await self.record_text(post, keys, text, url)

    async def record_text(
        self, post: Delivery, keys: Mapping[str, bool], text: str, url: str, *, once: bool = False
    ) -> None:
        """Like `record`, for the `text` at `url`. See `record_on_named` for `once`."""
        by, is_unnamed = self.people.author(sender_of(post)), sender_of(post) == UNNAMED
        if keys and (is_unnamed or not by.guest):
            act = Act(
                effect="words",
                by=by.name,
                at=datetime.fromtimestamp(post.at, UTC) - max_clock_offset(self.forge.api.skew),
                text=f"(wrote at {url})",
                is_cut=True,
                thread=number_of(post),
            )
            await record_on_named(self.host, keys, act, text, once=once, by_anyone=is_unnamed)

    async def record_editors(
        self, post: Delivery, item: Detail | None = None, keys: Mapping[str, bool] | None = None
    ) -> bool:
        """If others may have edited the post, store it as their words too, and return True.

        Ada's `automerge` ends her own words, and must not end a "stop" that Bob has edited into her
        comment. `item` is the thread's item. `keys` replace those that the post names.
        """
        if post.payload["action"] != "edited":
            return False
        author, text = sender_of(post), issues.whole_text_of(post_of(post))
        keys = keys or self.keys_by(author, text)
        if not (text and (item or keys)):
            return False
        edits = await self.forge.post_edits(post_of(post))
        editors = [UNNAMED] if edits is None else sorted(edits.keys() - {author})
        url = fields.short(post_of(post), "html_url")
        for login in editors:
            await self.record_edit(sent_by(login, post), item, keys, text, url)
        return bool(editors)

    async def record_edit(
        self, edit: Delivery, item: Detail | None, keys: Mapping[str, bool], text: str, url: str
    ) -> None:
        """Store a new wording as the words of the edit's sender, on `item` and on `keys`."""
        if item is not None:
            await (await self.copier_for(edit, item)).record_edit(text)
            keys = {key: is_no for key, is_no in keys.items() if key != item.key}
        await self.record_text(edit, keys, text, url)

    def keys_by(self, author: str, text: str) -> dict[str, bool]:
        """Like `keys_of`, but a guest's text has none: they could edit it unnamed."""
        return {} if self.people.author(author).guest else keys_of(text, self.company)

    async def check_collaborator(self, one: Delivery) -> bool:
        """Whether the sender may push or has a role. If that is unknown, tell an approver."""
        if await self.needs_role(sender_of(one)):
            await missing_roles.ask_for_role(
                self.forge, self.tracker, self.company, self.seats[0], one
            )
        return await self.people.access_of(sender_of(one)) == "writer"

    async def needs_role(self, login: str) -> bool:
        """Whether the node cannot tell if `login` may push, so that only a role would settle it."""
        is_unknown = await self.people.access_of(login) == "unknown"
        return is_unknown and not self.people.is_disabled(login)

    def op_id(self, one: Delivery) -> str:
        """Return the id for the tracker write that this event causes.

        A comment is dated by its creation, because the event of a comment on a line gets a new time
        when the line changes, and must keep its id.
        """
        is_edit = one.payload["action"] == "edited"
        created = "" if is_edit else fields.moment(one.payload, "comment", "created_at")
        at = datetime.fromisoformat(created) if created else datetime.fromtimestamp(one.at, UTC)
        return self.tracker.op_id(at, one.id)


def sent_by(login: str, one: Delivery) -> Delivery:
    return replace(one, payload={**one.payload, "sender": {"login": login}})

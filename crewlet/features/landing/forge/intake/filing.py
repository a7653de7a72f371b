"""Files, reassigns, drops and reopens the item of an issue, as people ask on the forge.

A person hands an issue over to an agent by a label, by assigning it, or by reopening it. That
counts only if they are a writer (they may push), or have a role. The item's `ForgeLink` then
records its issue.
"""

from collections.abc import Collection, Sequence
from itertools import takewhile
from typing import Any, Final

from msgspec.structs import replace

from crewlet.agents.conversation.log_store import digest_of
from crewlet.features.approvals.grammar import AUTOMERGE, read_comment
from crewlet.features.landing.checks.machine.landing import SetState
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.features.landing.forge import issues, missing_roles
from crewlet.features.landing.forge.copying import number_of, sender_of
from crewlet.features.landing.forge.intake import hand_over
from crewlet.features.landing.forge.intake.poll_context import PollContext
from crewlet.features.landing.forge.links import QuotedPosts, repository_key
from crewlet.features.landing.forge.posts import digests_of, post_of
from crewlet.features.landing.forge.vendors.client import if_allowed, unless_refused
from crewlet.features.landing.polling.deliveries import AT_ONCE_S, Delivery
from crewlet.features.landing.polling.poller import NotYet
from crewlet.features.work.tracker.items import OPEN_STATES
from crewlet.features.work.tracker.results import Detail, Entry
from crewlet.features.work.tracker.writes.commands import UPDATE, CreateItem, UpdateItem
from crewlet.sources import fields
from crewlet.sources.fields import Payload

HAND_OVERS: Final = ("labeled", "assigned", "reopened")
ENDINGS: Final = ("unlabeled", "unassigned", "closed")

UNSET: Final = (
    f"`{AUTOMERGE}` sets nothing in a description, or before the agent has the work. "
    "If it still holds, comment it now."
)


class IssueFiler:
    """Applies an issue's events during one poll. Raises PostFailed, Rejected and CrewletError."""

    def __init__(self, context: PollContext) -> None:
        self._context = context
        self._forge = context.forge
        self._address = context.forge.address
        self._links = context.links
        self._tracker = context.tracker
        self._people = context.people
        self._company = context.company

    async def apply(self, event: Delivery, item: Detail | None) -> None:
        """Apply one event of a thread. `item` is the thread's item, if it has one yet."""
        action = event.payload["action"]
        if event.event == "issues" and action in HAND_OVERS:
            await self._begin(event, item)
        elif event.event == "issues" and action in ENDINGS and item:
            await self._end(event, item)
        elif event.event == "pull_request" and action == "reopened" and item:
            await self._resume(event, item)

    async def expect_pull_followed(self, item: Detail) -> None:
        """Raise NotYet if the item's pull request has ended, and the item does not show that yet.

        The hand-over then waits for the next poll. Otherwise the node would notice that ending
        later, and close the item that the hand-over has just asked for.
        """
        for landing in await LandingStore(self._context.host.store).of_item(item.id):
            if landing.pull is None or not landing.is_for_forge(
                self._company.workspaces.get(landing.seat)
            ):
                continue
            if landing.pull.state == "merged":
                has_ended = any(isinstance(one, SetState) for one in landing.effects)
            elif landing.pull.state == "open":
                found = await if_allowed(self._forge.pull(landing.pull.number))
                has_ended = found is not None and found.state != "open"
            else:
                has_ended = False
            if has_ended:
                raise NotYet

    # -- an issue begins ----------------------------------------------------------------

    async def _begin(self, event: Delivery, item: Detail | None) -> None:
        """Act on a hand-over: file the item, reopen it, or give it to the new seat."""
        is_reopening = event.payload["action"] == "reopened"
        seat = (item and item.assignee) if is_reopening else self._seat_for(event.payload)
        if not seat or seat not in (current_seats := await self._current_seats(event)):
            return
        if await self._is_overruled(event, item):
            return
        if not await self._context.check_collaborator(event):
            is_taken = item is not None and item.state in OPEN_STATES
            if not is_taken and await self._context.needs_role(sender_of(event)):
                await missing_roles.say_not_taken(self._forge, event)
            return
        if not is_reopening and await self._is_superseded(event, current_seats):
            return
        if item is None:
            await self._file(event, seat)
            return
        await self._links.change(item.id, lambda link: replace(link, handed_by=sender_of(event)))
        if item.state not in OPEN_STATES:
            await self._reopen(event, item, seat)
        elif item.assignee != seat:
            await self._change(event, item, assignee=seat)

    async def _is_overruled(self, event: Delivery, item: Detail | None) -> bool:
        """Whether a close, a reassignment or a purge has followed the hand-over."""
        ages = self._context.ages
        if item is None:
            had_item = await self._links.key_of(self._address, number_of(event))
            return bool(had_item) and ages.is_old(event.at)
        ended_at = await self._end_of_pull(item) if ages.node_has_closed(item, event.at) else None
        return ages.overrules_hand_over(event.at, item, ended_at)

    async def _end_of_pull(self, item: Detail) -> float | None:
        """Return when the item's pull request was last closed, or None if it never was."""
        history = await self._context.history((await self._links.of_item(item.id)).pull)
        return max((one.at for one in history if one.payload["action"] == "closed"), default=None)

    async def _is_superseded(self, event: Delivery, current_seats: Collection[str]) -> bool:
        """Whether this is an old hand-over that a later one follows.

        It is skipped, because its change to the item would make the later one look overruled.
        """
        is_old = self._context.ages.is_old(event.at)
        return is_old and (await self._latest_hand_over(event, current_seats)).id != event.id

    async def _latest_hand_over(
        self, first: Delivery, among: Collection[str] | None = None
    ) -> Delivery:
        """Return the last hand-over since `first` by a person who may push, or else `first`.

        With `among`, only a hand-over to one of those seats counts.
        """
        for one in reversed(await self._context.history(number_of(first))):
            if one.at < first.at or one.payload["action"] not in ("labeled", "assigned"):
                continue
            seat = self._seat_for(one.payload)
            is_for_seat = seat and (among is None or seat in among)
            if is_for_seat and await self._people.access_of(sender_of(one)) == "writer":
                return one
        return first

    async def _file(self, event: Delivery, seat: str) -> None:
        """Create the issue's item for `seat`, quoting the writers' comments so far."""
        issue = event.payload["issue"]
        author = author_of(issue)
        is_by_stranger = await self._people.access_of(author) != "writer"
        if is_by_stranger and not (issue := await self._as_handed_over(event, seat)):
            return
        earlier = await self._posts(number_of(event), before=event)
        quoted, omitted = await self._writers_posts(earlier)
        comments = [*map(post_of, quoted)]
        new = CreateItem(
            title=issues.title_of(issue, is_by_stranger=is_by_stranger),
            body=issues.body_of(
                issue, comments, omitted, is_by_stranger=is_by_stranger, vendor=self._address.vendor
            ),
            project=self._company.project_of(seat),
            assignee=seat,
            references=(fields.text(issue, "html_url"),),
        )
        # The turn may start before the link is stored, so the item's author must show a guest.
        logins = [author, sender_of(event), *map(author_of, comments)]
        by = max(map(self._people.author, logins), key=lambda person: person.guest)
        by = replace(by, outsider=is_by_stranger)  # items that are filed for it inherit this
        # Each try quotes these posts anew, so a crash after this write loses none.
        await self._links.add_digests(self._address, number_of(event), digests_of(earlier))
        if item := await self._tracker.file(new, by, self._context.op_id(event)):
            # Quoted posts only become part of the task. A refusal among them is also recorded,
            # because it counts even if it came before the hand-over.
            for one in quoted:
                if read_comment(fields.text(post_of(one), "body")).meaning == "no":
                    await self._context.record(one, {item.key: True})
                    if not self._people.author(sender_of(one)).guest:
                        await self._context.record_editors(one, keys={item.key: True})
            await self._link(event, item, issue, is_by_stranger=is_by_stranger)
            await self._warn_of_early_automerge(
                event, comments if is_by_stranger else [issue, *comments]
            )

    async def _warn_of_early_automerge(self, event: Delivery, quoted: Sequence[Payload]) -> None:
        """If one of these texts has `crewlet automerge`, say that it has come too early."""
        if any(AUTOMERGE in fields.text(one, "body").casefold() for one in quoted):
            marker = f"unset-{digest_of(event.id.encode())}"
            await unless_refused(self._forge.comment_once(number_of(event), UNSET, marker))

    async def _as_handed_over(self, event: Delivery, seat: str) -> Payload:
        """Read a stranger's issue again, and return it if it is unchanged since its hand-over.

        Otherwise return an empty payload, and ask the writer to read it and hand it over again.
        """
        issue = await self._forge.issue(number_of(event))  # the list may be older than the event
        if not issue:
            return {}
        latest = await self._latest_hand_over(event)
        if await hand_over.is_unchanged(self._context, issue, latest.at):
            return issue
        filed = await self._tracker.with_reference(fields.text(issue, "html_url"))
        if filed and filed.state in OPEN_STATES and filed.body.startswith(issues.source_of(issue)):
            # An earlier try has filed the item, so only its link is missing.
            await self._link(event, filed, issue, is_by_stranger=True)
        else:
            await self._links.withhold(self._address, number_of(event))
            await hand_over.ask_again(self._forge, self._tracker, seat, latest)
        return {}

    async def _link(
        self, event: Delivery, item: Detail, issue: Payload, *, is_by_stranger: bool
    ) -> None:
        """Store that the item belongs to the event's issue, in both directions."""
        number = number_of(event)
        facts = {"repository": repository_key(self._address), "issue": number, "replies_to": number}
        facts |= {"handed_by": sender_of(event), "issue_digest": issues.digest_of_issue(issue)}
        await self._links.change(
            item.id, lambda link: replace(link, **facts, is_by_stranger=is_by_stranger)
        )
        await self._links.attach(self._address, number, item.key)

    async def _posts(self, number: int, before: Delivery) -> list[Delivery]:
        """Return what people have posted in a thread, up to that event if the thread has it."""
        earlier = takewhile(lambda one: one.id != before.id, await self._context.history(number))
        return await self._context.posts_in(earlier)

    async def _writers_posts(self, posts: Sequence[Delivery]) -> tuple[list[Delivery], int]:
        """Return the writers' posts that have a text, and how many such posts others wrote."""
        posts = [one for one in posts if issues.copied_text_of(post_of(one))]
        kept = [one for one in posts if await self._people.access_of(sender_of(one)) == "writer"]
        return kept, len(posts) - len(kept)

    # -- it ends, and begins again ------------------------------------------------------

    async def _end(self, event: Delivery, item: Detail) -> None:
        """Close the item if its issue is closed, or no longer given to any agent."""
        is_about_seat = event.payload["action"] == "closed" or self._seat_for(event.payload)
        if item.state not in OPEN_STATES or not is_about_seat or await self._current_seats(event):
            return
        if self._context.ages.overrules_ending(event.at, item):
            return
        link = await self._links.of_item(item.id)
        pull = await if_allowed(self._forge.pull(link.pull)) if link.pull else None
        is_merged = pull is not None and pull.state == "merged"
        await self._change(event, item, state="done" if is_merged else "dropped")

    async def _resume(self, event: Delivery, item: Detail) -> None:
        """Reopen a dropped item whose pull request a writer has reopened.

        An event from before the drop is ignored. It may be the node's own reopening, after which a
        person dropped the item.
        """
        if item.state != "dropped" or self._context.ages.precedes_drop(event.at, item):
            return
        is_open = (await self._forge.pull(number_of(event))).state == "open"
        if is_open and await self._context.check_collaborator(event):
            await self._reopen(event, item, item.assignee)

    async def _reopen(self, event: Delivery, item: Detail, seat: str | None) -> None:
        """Reopen the item, and quote in one comment what writers posted while it was closed."""
        quoted, omitted = await self._writers_posts(await self._missed_posts(event, item))
        link = await self._links.of_item(item.id)
        has_outsider_text = any(self._people.author(sender_of(one)).guest for one in quoted)
        # If the agent's replies have not gone to the forge so far, they start only after a quote.
        is_private = not (link.replies_to or quoted)
        # Stored before the reopening, so that after a crash the node can tell what it has quoted.
        record = QuotedPosts(
            after=item.history[-1].position if item.history else "",
            threads={
                number: digests_of(one for one in quoted if number_of(one) == number)
                for number in set(map(number_of, quoted))
            },
        )
        await self._links.change(
            item.id,
            lambda link: replace(
                link,
                has_outsider_text=link.has_outsider_text or has_outsider_text,
                replies_to=link.replies_to if is_private else number_of(event),
                quoted=record if quoted else None,
            ),
        )
        # The quote is in the reopener's name. Their `automerge` must not end a colleague's words.
        for one in quoted:
            await self._context.record_editors(one, item)
            if sender_of(one) != sender_of(event):
                await (await self._context.copier_for(one, item)).record_without_copy()
        comment = issues.discussion([*map(post_of, quoted)], omitted)
        await self._change(event, item, state="todo", assignee=seat, comment=comment)
        if quoted:
            await self._links.settle_quoted(self._address, item.id, record)
            await self._warn_of_early_automerge(event, [*map(post_of, quoted)])

    async def _missed_posts(self, reopening: Delivery, item: Detail) -> list[Delivery]:
        """Return the uncopied posts on the issue and pull request since the item last opened."""
        link = await self._links.of_item(item.id)
        since = self._context.ages.opened(item)
        copied = {copy.at.timestamp() for copy in link.copies}
        posts = await self._posts(link.issue, reopening) + await self._posts(link.pull, reopening)
        missed = (one for one in posts if one.at >= since and one.at not in copied)
        new = [one for one in missed if not await self._was_quoted(one, since)]
        return sorted(new, key=lambda one: one.at)

    async def _was_quoted(self, post: Delivery, since: float) -> bool:
        """Whether the item's last opening has already quoted this post.

        `since` is a little earlier than that opening, so a post just after `since` may be in it.
        """
        if post.at > since + 2 * AT_ONCE_S:
            return False
        known = await self._links.digests(self._address, number_of(post)) or {}
        return digests_of([post]).items() <= known.items()

    async def _change(self, event: Delivery, item: Detail, **changes: Any) -> None:
        """Update the item in the name of the person who caused the event."""
        by = self._people.author(sender_of(event))
        change = UpdateItem(key=item.key, **changes)
        await self._tracker.write(UPDATE, change, by, self._context.op_id(event))

    async def _current_seats(self, event: Delivery) -> set[str]:
        """Return the seats that the issue is for now. A later event may have undone this one."""
        issue = await self._forge.issue(number_of(event))
        return {self._seat_for(added) for added in issues.additions(issue, event.payload)} - {""}

    def _seat_for(self, change: Payload) -> str:
        return issues.seat_for(change, self._address.vendor, self._company, self._context.seats)


def has_quoted(later: Sequence[Entry]) -> bool:
    """Whether the reopening with its quote was written before a crash.

    `later` are the item's changes since the reopening was noted in its link.
    """
    reopening = next((one.position for one in later if one.field == "state"), None)
    return any(one.field == "comment" and one.position == reopening for one in later)


def author_of(post: Payload) -> str:
    return fields.name(post, "user", "login")

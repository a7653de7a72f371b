"""Reads a repository's issues and pull requests, and applies what people did there to the tracker.

A person hands an issue over to an agent by labelling, assigning or reopening it. The issue then has
an item in the tracker, to which the posts (comments and reviews) of its thread are copied.

Nothing is applied twice. The poll's cursor records the events that are done, and posts.py the
posts. Each write also has an id from its event, so a repeat after a crash changes nothing.

filing.py applies the events, copying.py copies the posts, and edits.py finds the edits that the
forge does not list as events. ages.py decides what is too old.
"""

from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime
from typing import Final

import structlog
from msgspec.structs import replace

from crewlet.company import Company
from crewlet.features.landing.checks.machine.inputs import Stale
from crewlet.features.landing.checks.recording.mentions import keys_of
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.features.landing.forge import acts, description, issues, posts
from crewlet.features.landing.forge.copying import MAX_REMEMBERED_POSTS, sender_of
from crewlet.features.landing.forge.description import commit_title
from crewlet.features.landing.forge.forges import Forges
from crewlet.features.landing.forge.intake.edits import EditFinder
from crewlet.features.landing.forge.intake.filing import ENDINGS, HAND_OVERS, IssueFiler, has_quoted
from crewlet.features.landing.forge.intake.poll_context import UNNAMED, PollContext, sent_by
from crewlet.features.landing.forge.links import ForgeLink
from crewlet.features.landing.forge.people import MAY_ONLY_OBJECT
from crewlet.features.landing.forge.posts import PostDigest, PostDigests
from crewlet.features.landing.forge.vendors.client import Forge
from crewlet.features.landing.polling.cursors import Cursor
from crewlet.features.landing.polling.deliveries import AT_ONCE_S, EDITED_AT, Delivery, seconds
from crewlet.features.landing.polling.failures import ThreadFailures
from crewlet.features.landing.polling.poller import ENTRIES_PER_SAVE, NotYet, Thread
from crewlet.features.outbound.failure import PostFailed
from crewlet.features.work.tracker.items import OPEN_STATES
from crewlet.features.work.tracker.results import Detail
from crewlet.sources import fields
from crewlet.sources.fields import Payload
from crewlet.storage.statelog.domain import Rejected

_EVENTS: Final = (*HAND_OVERS, *ENDINGS)

_NOTED: Final = "noted-"
"""Marks the digest of a post that a closed item has got no copy of. It gets one if it reopens."""

log = structlog.get_logger(__name__)


class Intake:
    """Reads one repository, during one poll. Methods raise PostFailed and CrewletError."""

    def __init__(self, forges: Forges, forge: Forge) -> None:
        self._forges = forges
        self._forge = forge
        self._address = forge.address
        self._links = forges.links
        self._context = PollContext(forges, forge)
        self._filing = IssueFiler(self._context)

    async def poll(self, failures: ThreadFailures) -> None:
        """Apply all threads that have changed. A thread that fails is noted in `failures`."""
        cursor = await self._cursor()
        was_behind = set(cursor.behind)  # the threads that an earlier poll has left unfinished
        await self._context.poller.poll(cursor, self._apply_thread, failures, self._open_threads)
        if cursor.behind.keys() - was_behind - failures.reasons.keys():
            self._forges.wakeups += 1  # a hand-over was put off (NotYet), so poll again soon

    async def catch_up(self, numbers: Sequence[int]) -> None:
        """Apply all that these threads have and their items lack, without waiting for a poll.

        The node does this just before a merge. Also raises Stale, if the pull request has ended.
        """
        cursor = await self._cursor()
        failures = ThreadFailures(self._forge.api, self._address.name)
        for number in numbers:
            async with failures.isolated(number):
                try:
                    if issue := await self._forge.issue(number):
                        thread = await self._context.poller.peek(issue, cursor)
                    elif await self._is_pull(number):
                        raise PostFailed("refused", "the token cannot see it among the issues")
                    else:  # it was deleted, and so was any approval on it
                        thread = Thread(number, {}, [], cursor)
                    await self._apply_thread(thread)
                    await self._record_posts_if_closed(thread)
                except NotYet:
                    raise Stale("its pull request has ended") from None
        if failures.reasons:
            raise PostFailed("refused", failures.summary())

    async def _record_posts_if_closed(self, thread: Thread) -> None:
        """Note the new posts on a closed item's thread, which get no copy and wake no agent.

        Such a post may be an objection, so it can still stop the merge of work that descends from
        the item.
        """
        context = self._context
        if (item := await context.item_of(thread.number)) is None or _is_open(item):
            return
        known = await self._links.digests(self._address, thread.number) or {}
        noted = {id.removeprefix(_NOTED): one for id, one in known.items() if id.startswith(_NOTED)}
        all_posts = await context.posts_in(thread.history)
        for one in posts.unread(all_posts, posts.merged(known, noted), context.ages.on_forge):
            access = await context.people.access_of(sender_of(one.post))
            if access == "writer" or access in MAY_ONLY_OBJECT:
                if access == "writer":  # a request quotes an edit, and an agent can read that
                    await context.record_editors(one.post, item)
                await (await context.copier_for(one.post, item)).record_without_copy()
                prefix = _NOTED if access == "writer" else ""
                digests = {prefix + id: digest for id, digest in one.digests.items()}
                await self._links.add_digests(self._address, thread.number, digests)

    async def _is_pull(self, number: int) -> bool:
        """Whether the number is an open item's pull request.

        A missing issue may have been deleted. A missing pull request means that the token lacks a
        right.
        """
        item = await self._context.item_of(number)
        if item is None or not _is_open(item):
            return False
        return (await self._links.of_item(item.id)).pull == number

    # -- the cursor ---------------------------------------------------------------------

    async def _cursor(self) -> Cursor:
        while (cursor := await self._context.poller.cursor()) is None:
            await self._begin()
        return cursor

    async def _begin(self) -> None:
        """Create the repository's cursor, a day back.

        If the repository already has items, its cursor was lost. It then starts no later than the
        filing of the newest item, the last moment at which it is known to have been read.
        """
        items = await self._items()
        filings = (datetime.fromisoformat(item.opened_at) for item in items.values())
        start = min(
            self._context.ages.first_read_start(), max(filings, default=self._context.ages.now)
        )
        if items:
            log.warning("forge_cursor_missing", repo=self._address.name, reads_from=str(start))
        await self._forge.repository()  # any response tells the client the forge's time
        await self._context.poller.begin(start, self._opened_at_by_thread(items))

    async def _open_threads(self) -> dict[int, float]:
        return self._opened_at_by_thread(await self._items())

    def _opened_at_by_thread(self, items: dict[int, Detail]) -> dict[int, float]:
        """Return when each open item was last opened, by the number of its thread."""
        ages = self._context.ages
        return {n: ages.opened(item) for n, item in items.items() if item.state in OPEN_STATES}

    async def _items(self) -> dict[int, Detail]:
        keys = await self._links.keys(self._address)
        found = {number: await self._context.tracker.item(key) for number, key in keys.items()}
        return {number: item for number, item in sorted(found.items()) if item is not None}

    # -- one thread ---------------------------------------------------------------------

    async def _apply_thread(self, thread: Thread) -> None:
        """Apply a thread's posts and events to its item.

        Their order matters, because a post is copied only while the item is open. So the posts
        before each event are taken first.
        """
        events = [
            (index, one)
            for index, one in enumerate(thread.history)
            if one.payload["action"] in _EVENTS and thread.is_new(one)
        ]
        has_hand_over = any(one.payload["action"] in HAND_OVERS for _, one in events)
        if has_hand_over and (item := await self._context.item_of(thread.number)):
            await self._filing.expect_pull_followed(item)
        for index, event in events:
            await self._copy_posts(thread, thread.history[:index])
            await self._apply_event(thread, event)
        refusal = await self._copy_posts(thread, thread.history)
        if item := await self._context.item_of(thread.number):
            edits = EditFinder(self._context, thread, item)
            if _is_open(item):
                await self._copy_objections(thread, item)
                await edits.copy_text_edits()
            await edits.record_changed_approvals()
        await self._record_description(thread, item)
        if refusal:
            raise PostFailed("refused", refusal)

    async def _record_description(self, thread: Thread, item: Detail | None) -> None:
        """Store the thread's title and text on the items that they name, unless `item` has them."""
        context = self._context
        opening = next((one for one in thread.history if one.payload["action"] == "opened"), None)
        post = {"body": issues.text_of(thread.issue)}
        text = issues.whole_text_of(post)
        keys = keys_of(text, context.company)
        if item is not None and keys:
            link = await self._links.of_item(item.id)
            if thread.number != link.issue:
                return
            keys.pop(item.key, None)
            if _is_open(item) or link.issue_digest in ("", issues.digest_of_issue(thread.issue)):
                keys = _keys_cut_off(post, item, context.company)
        if not (opening and keys):
            return
        if description.START in text and sender_of(opening) == await self._forge.me():
            return  # the node's own pull request, which is not linked to its item yet
        url = fields.short(thread.issue, "html_url")
        for login, at in (await self._writers_of(thread, opening)).items():
            act = sent_by(login, replace(opening, at=at))
            await context.record_text(act, keys, text, url, once=True)

    async def _writers_of(self, thread: Thread, opening: Delivery) -> dict[str, float]:
        """Return when each person has last written the thread's title or text, by login."""
        is_issue = "pull_request" not in opening.payload
        edits = await self._forge.description_edits(thread.number, opening.at, of_issue=is_issue)
        writers = {sender_of(opening): opening.at} if thread.is_new(opening) else {}
        if edits is None and not writers:
            # The forge names no editor, so a new text is its author's and anyone's, as of the last
            # change. Anyone's comes first, because a text is new only until it is stored.
            author, at = sender_of(opening), seconds(thread.issue, "updated_at")
            is_guest = self._context.people.author(author).guest
            if not is_guest and (
                not is_issue or await self._forge.may_be_edited(thread.issue, opening.at)
            ):
                writers[UNNAMED] = at
            writers[author] = at
        for known in (edits or {}, acts.renamers_among(thread.history, opening.at)):
            writers |= {login: max(at, writers.get(login, 0)) for login, at in known.items()}
        return writers

    async def _apply_event(self, thread: Thread, event: Delivery) -> None:
        item = await self._context.item_of(thread.number)
        await self._context.host.disabled.confirm()
        try:
            await self._filing.apply(event, item)
        except (Rejected, ValueError) as error:  # it would hold up all later events
            log.error("forge_event_refused", number=thread.number, error=str(error))
        thread.mark_done(event)

    async def _copy_posts(self, thread: Thread, history: Sequence[Delivery]) -> str:
        """Copy the new posts of `history` to the item. Return why one could not be, or ''."""
        all_posts = await self._context.posts_in(history)
        item = await self._context.item_of(thread.number) if all_posts else None
        refusal = ""
        if len(posts.digests_of(all_posts)) > posts.MAX_POSTS:
            refusal = f"it has over {posts.MAX_POSTS:,} posts" if _is_open(item) else ""
        elif item is not None and _is_open(item):
            refusal = await self._copy_unread(thread, all_posts, item)
        for one in all_posts:
            # A post may name other items. Copying it to an open item records that, so only a post
            # that was not copied is recorded here.
            if thread.is_new(one) and not _is_open(item):
                text = issues.whole_text_of(posts.post_of(one))
                await self._context.record_editors(one)
                await self._context.record(one, keys_of(text, self._context.company))
            thread.mark_done(one)
        return refusal

    async def _copy_unread(
        self, thread: Thread, all_posts: Sequence[Delivery], item: Detail
    ) -> str:
        """Copy each post that is new or edited to the item. Return why one was refused, or ''.

        The stored digests record which text of each post was copied. `new_digests`
        has the new ones that are not saved yet.
        """
        link = await self._links.of_item(item.id)
        # This is set only if a crash has interrupted a reopening that quotes posts (filing.py).
        quoted = link.quoted
        if quoted and has_quoted(await self._context.tracker.changes_after(item, quoted.after)):
            await self._links.settle_quoted(self._address, item.id, quoted)
        new_digests: PostDigests = {}
        if (known := await self._links.digests(self._address, thread.number)) is None:
            known = _known_by_time(thread, all_posts, link, self._context.ages.filed(item))
            new_digests |= known
        refusal = ""
        try:
            for one in posts.unread(all_posts, known, self._context.ages.on_forge):
                if (current := await self._context.item_of(thread.number)) is None:
                    break
                if not _is_open(current):
                    break
                try:
                    await self._copy(thread, one.post, current)
                    new_digests |= one.digests
                except (Rejected, ValueError) as error:  # it would hold up all later events
                    refusal = f"the tracker refuses a post of `{sender_of(one.post)}`: {error}"
                # Each save rewrites all digests, so a long thread saves less often.
                if new_digests and len(new_digests) * ENTRIES_PER_SAVE >= len(all_posts):
                    await self._links.add_digests(self._address, thread.number, new_digests)
                    new_digests = {}
        finally:
            if new_digests:
                await self._links.add_digests(self._address, thread.number, new_digests)
        return refusal

    async def _copy(self, thread: Thread, post: Delivery, item: Detail) -> None:
        """Copy one post to the item if a writer wrote it. A stranger's is only counted."""
        context = self._context
        await context.host.disabled.confirm()
        copier = await context.copier_for(post, item)
        if await context.people.access_of(sender_of(post)) in MAY_ONLY_OBJECT:
            await copier.record_without_copy()
        if await context.check_collaborator(post):
            timing = context.ages.timing_of(
                post.at, item, is_new=thread.is_new(post), read_until=thread.cursor.since
            )
            has_other_editor = await context.record_editors(post, item)
            await copier.copy_post(context.op_id(post), timing, has_other_editor=has_other_editor)
            await context.record(post, _keys_cut_off(posts.post_of(post), item, context.company))
        else:
            await self._links.change(item.id, lambda link: _with_omitted(link, post))

    async def _copy_objections(self, thread: Thread, item: Detail) -> None:
        """Copy new acts without a text, such as labels, to the item.

        They are remembered among the thread's digests, like posts, so that each is copied once.
        """
        context = self._context
        landings = await LandingStore(context.host.store).of_item(item.id)
        titles = {
            one
            for landing in landings
            if landing.pull
            for one in (landing.pull.title, commit_title(landing))
        }
        vendor, filed_at = self._address.vendor, context.ages.filed(item)
        found = acts.objections_among(vendor, thread.history, filed_at, self._seat_for, titles)
        known = (await self._links.digests(self._address, thread.number) if found else None) or {}
        for one in (one for one in found if one.id not in known):
            await context.host.disabled.confirm()
            access = await context.people.access_of(sender_of(one))
            if access == "writer" or access in MAY_ONLY_OBJECT:
                copier = await context.copier_for(one, item)
                is_collaborator = access == "writer"
                text = acts.text_of(one, thread.number, is_collaborator=is_collaborator)
                whole = acts.text_of(one, thread.number, is_collaborator=True)
                with suppress(Rejected):  # the item was purged
                    await copier.copy_act(
                        text, context.op_id(one), is_collaborator=is_collaborator, hidden=whole
                    )
            new_digests = {one.id: PostDigest("", one.at)}
            await self._links.add_digests(self._address, thread.number, new_digests)

    def _seat_for(self, change: Payload) -> str:
        context = self._context
        return issues.seat_for(change, self._address.vendor, context.company, context.seats)


def _known_by_time(
    thread: Thread, all_posts: Sequence[Delivery], link: ForgeLink, filed_at: float
) -> PostDigests:
    """Work out which posts an item already has, for a thread without stored digests.

    A link from before 0.6.0 has none. No migration can add them, as only the forge has the ids.
    """
    copied = {one.at.timestamp() for one in link.copies}
    until = filed_at + AT_ONCE_S if thread.number == link.issue else 0
    old = (one for one in all_posts if not thread.is_new(one))
    return posts.digests_of(one for one in old if one.at in copied or one.at <= until)


def _keys_cut_off(post: Payload, item: Detail, company: Company) -> dict[str, bool]:
    """Return the other items' keys that a long post has only beyond its copy, like `keys_of`."""
    whole, copied = (
        keys_of(text_of(post), company) for text_of in (issues.whole_text_of, issues.copied_text_of)
    )
    return {key: is_no for key, is_no in whole.items() - copied.items() if key != item.key}


def _is_open(item: Detail | None) -> bool:
    return item is not None and item.state in OPEN_STATES


def _with_omitted(link: ForgeLink, one: Delivery) -> ForgeLink:
    """Note a stranger's post as omitted, so that the status comment can count it."""
    id = one.id.partition(EDITED_AT)[0]
    return replace(link, omitted=tuple(dict.fromkeys([*link.omitted, id]))[:MAX_REMEMBERED_POSTS])

"""Applies what people do on a forge to the tracker: it files, comments on and drops items.

Each write has an operation id from the forge's event, so a repeated event changes nothing.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from itertools import takewhile
from math import inf
from typing import Any, Final

import structlog
from msgspec.structs import replace

from crewlet.features.forge import edits, hand_over, issues, item_times, missing_roles
from crewlet.features.forge.board import Board
from crewlet.features.forge.client import Forge, if_allowed
from crewlet.features.forge.copying import MAX_COUNTED, Copying, number_of, post_of, sender_of
from crewlet.features.forge.forges import Forges, seats_by_place
from crewlet.features.forge.links import LINKS, Link, place_of
from crewlet.features.forge.people import People
from crewlet.features.polling.deliveries import AT_ONCE_S, EDITED_AT, Delivery, seconds
from crewlet.features.polling.poller import POLLS, RepositoryPoller
from crewlet.features.tracker.commands import (
    ADD_COMMENT,
    UPDATE,
    AddComment,
    CreateItem,
    UpdateItem,
)
from crewlet.features.tracker.items import OPEN_STATES
from crewlet.features.tracker.results import Detail
from crewlet.sources import fields
from crewlet.sources.fields import Payload
from crewlet.storage.statelog.domain import Rejected

FIRST_LOOK_BACK: Final = timedelta(days=1)
"""An issue that was labelled this long before the node's first start still counts."""

ENDINGS: Final = ("unlabeled", "unassigned", "closed")

log = structlog.get_logger(__name__)


class Intake:
    """For one read of one repository. Methods raise PostFailed and CrewletError."""

    def __init__(self, forges: Forges, forge: Forge) -> None:
        host = self._host = forges.host
        self._forges = forges
        self._forge = forge
        self._address = forge.address
        self._links = forges.links
        self._board = Board(host)
        self._company = host.company()
        self._people = People(self._company, forge, host.disabled)
        self._seats = seats_by_place(self._company)[place_of(forge.address)]
        self._poller = RepositoryPoller(
            forge.api,
            forge.address.name,
            host.store,
            host.clock,
            self._take,
            "items",
            self._take_edit,
            self._take_edited_posts,
            backup=LINKS,
        )
        self._late_before = -inf
        self._quoted_until = -inf

    async def poll(self) -> None:
        start = self._host.clock.now() - FIRST_LOOK_BACK
        if await self._begin_read() is None:
            await self._read_whole(await self._links.keys(self._address))
            await self._poller.begin(start)  # last, because a merge trusts the cursor
        await self._poller.poll(self._host.clock.now())

    async def catch_up(self, numbers: Sequence[int]) -> None:
        """Take the news of these issues now, because a merge follows."""
        if await self._begin_read() is None:
            keys = {one: await self._links.key_of(self._address, one) for one in numbers}
            await self._read_whole(keys)
        for number in numbers:
            if issue := await self._forge.issue(number):
                await self._poller.peek(issue)
                await self._take_edit(issue)

    async def take_earlier_posts(self, number: int) -> None:
        """A poll has passed over those that it read before the pull request had an item."""
        if issue := await self._forge.issue(number):
            for one in filter(post_of, await self._poller.history(issue)):
                await self._take(one)

    async def _begin_read(self) -> float | None:
        """Return how far the forge is read. Without the cursor's own row, posts that an earlier
        read has quoted can come again, and that read is older than the row's lifetime."""
        until = await self._poller.read_until()
        self._late_before = self._late_limit(until)
        expired_at = self._host.clock.now().timestamp() - (POLLS.age_s or inf)
        self._quoted_until = -inf if await self._poller.has_row() else expired_at
        return until

    def _late_limit(self, read_until: float | None) -> float:
        """After a month without a read, a comment from before this time is no yes."""
        now = self._host.clock.now() + self._forge.api.skew
        if read_until is None or now.timestamp() - read_until > (POLLS.age_s or inf):
            return (now - FIRST_LOOK_BACK).timestamp()
        return -inf

    async def _read_whole(self, keys: Mapping[int, str]) -> None:
        """Without a cursor, any post since an item's filing, and any event since it last
        opened, may be unread."""
        for number, key in sorted(keys.items()):
            item = await self._board.item(key)
            if item is None or item.state not in OPEN_STATES:
                continue
            log.warning("forge_cursor_missing", repo=self._address.name, number=number, item=key)
            if issue := await self._forge.issue(number):
                await self._take_posts_before_reopening(issue, item)
                await self._poller.peek(issue, since=self._opened(item))
                await self._take_edit(issue)

    async def _take_posts_before_reopening(self, issue: Payload, item: Detail) -> None:
        filed, opened = self._on_forge(item_times.filed(item)) - AT_ONCE_S, self._opened(item)
        if filed == opened:
            return
        for one in filter(post_of, await self._poller.history(issue)):
            if filed <= one.at < opened:
                await self._take(one, is_before_reopening=True)

    def _opened(self, item: Detail) -> float:
        """Return the forge's time from which the item has been open."""
        return self._on_forge(item_times.last_opened(item)) - AT_ONCE_S

    def _on_forge(self, at: datetime) -> float:
        return (at + self._forge.api.skew).timestamp()

    async def _is_overruled(self, event: Delivery, item: Detail) -> bool:
        """Whether a close or reassignment follows an old event.

        A close in the forge's name counts from the end of the pull request, if that is known."""
        if not self._is_old(event):
            return False
        since = datetime.fromtimestamp(event.at, UTC) - self._forge.api.skew
        authors = item_times.who_closed_or_reassigned(item, since)
        if authors == {self._address.vendor}:
            return not await self._pull_ended_before(event, item)
        return bool(authors)

    async def _pull_ended_before(self, event: Delivery, item: Detail) -> bool:
        number = (await self._links.of_item(item.id)).pull
        pull = await self._forge.issue(number) if number else {}
        history = await self._poller.history(pull) if pull else []
        ends = [one.at for one in history if one.payload["action"] == "closed"]
        return bool(ends) and max(ends) < event.at

    async def _is_superseded(self, event: Delivery, wanted: Collection[str]) -> bool:
        """Whether another hand-over follows an old one, whose change would overrule it."""
        issue = await self._forge.issue(number_of(event)) if self._is_old(event) else {}
        return bool(issue) and (await self._latest_hand_over(event, issue, wanted)).id != event.id

    def _is_old(self, event: Delivery) -> bool:
        """No operation id finds the repeat of such an event."""
        return self._board.is_old(datetime.fromtimestamp(event.at, UTC))

    def _precedes_old_filing(self, post: Delivery, item: Detail) -> bool:
        before = item_times.filed(item) - timedelta(seconds=AT_ONCE_S)
        return self._board.is_old(before) and post.at <= self._on_forge(before)

    async def _take(self, one: Delivery, *, is_before_reopening: bool = False) -> None:
        key = await self._links.key_of(self._address, number_of(one))
        item = await self._board.item(key)
        await self._host.disabled.confirm()
        try:
            match one.event, one.payload["action"]:
                case "issues", "labeled" | "assigned" | "reopened":
                    await self._begin(one, item)
                case "issues", action if item and action in ENDINGS:
                    await self._end(one, item)
                case "pull_request", "reopened" if item:
                    await self._resume(one, item)
                case _, "created" | "edited" | "submitted" if item:
                    await self._copy(one, item, is_before_reopening=is_before_reopening)
        except (Rejected, ValueError) as error:  # it would hold up all later events
            log.error("forge_event_refused", number=number_of(one), error=str(error))

    # -- an issue begins and ends -------------------------------------------------------

    async def _begin(self, one: Delivery, item: Detail | None) -> None:
        is_reopening = one.payload["action"] == "reopened"
        seat = (item and item.assignee) if is_reopening else self._seat_for(one.payload)
        if not seat or seat not in (wanted := await self._wanted(one)):
            return
        if item and await self._is_overruled(one, item):
            return
        if not await self._is_writers(one):
            is_taken = item is not None and item.state in OPEN_STATES
            if not is_taken and await self._needs_role(sender_of(one)):
                await missing_roles.say_not_taken(self._forge, one)
            return
        if not is_reopening and await self._is_superseded(one, wanted):
            return
        if item is None:
            await self._file(one, seat)
            return
        await self._links.change(item.id, lambda link: replace(link, handed_by=sender_of(one)))
        if item.state not in OPEN_STATES:
            await self._reopen(one, item, seat)
        elif item.assignee != seat:
            await self._change(one, item, assignee=seat)

    async def _file(self, one: Delivery, seat: str) -> None:
        issue = one.payload["issue"]
        author = _author(issue)
        is_strangers = await self._people.standing(author) != "writer"
        if is_strangers and not (issue := await self._as_handed_over(one, seat)):
            return
        comments, omitted = await self._of_writers(await self._posts(number_of(one), before=one))
        new = CreateItem(
            title=issues.title_of(issue, is_strangers=is_strangers),
            body=issues.body_of(
                issue, comments, omitted, is_strangers=is_strangers, vendor=self._address.vendor
            ),
            project=self._company.project_of(seat),
            assignee=seat,
            references=(fields.text(issue, "html_url"),),
        )
        # The turn may start before the link is stored, so the item's author must show a guest.
        logins = [author, sender_of(one), *map(_author, comments)]
        by = max(map(self._people.author, logins), key=lambda person: person.guest)
        by = replace(by, outsider=is_strangers)  # items that are filed for it inherit this
        if item := await self._board.file(new, by, self._op_id(one)):
            await self._link(one, item, issue, is_strangers=is_strangers)

    async def _as_handed_over(self, one: Delivery, seat: str) -> Payload:
        """Return a stranger's issue, or nothing if no writer may have seen its present words."""
        issue = await self._forge.issue(number_of(one))  # the list may be older than the event
        if not issue:
            return {}
        latest = await self._latest_hand_over(one, issue)
        if await hand_over.is_unchanged(self._forge, self._people, issue, latest.at):
            return issue
        filed = await self._board.with_reference(fields.text(issue, "html_url"))
        if filed and filed.state in OPEN_STATES and filed.body.startswith(issues.source_of(issue)):
            await self._link(one, filed, issue, is_strangers=True)  # an earlier try has filed it
        else:
            await self._links.withhold(self._address, number_of(one))
            await hand_over.ask_again(self._forge, self._board, seat, latest)
        return {}

    async def _latest_hand_over(
        self, first: Delivery, issue: Payload, among: Collection[str] | None = None
    ) -> Delivery:
        for one in reversed(await self._poller.history(issue)):
            if one.at < first.at or one.payload["action"] not in ("labeled", "assigned"):
                continue
            seat = self._seat_for({**one.payload, "repository": first.payload["repository"]})
            is_for_seat = seat and (among is None or seat in among)
            if is_for_seat and await self._people.standing(sender_of(one)) == "writer":
                return one
        return first

    async def _link(
        self, one: Delivery, item: Detail, issue: Payload, *, is_strangers: bool
    ) -> None:
        number = number_of(one)
        facts = {"place": place_of(self._address), "issue": number, "replies_to": number}
        facts |= {"handed_by": sender_of(one), "wording": issues.wording_of(issue)}
        await self._links.change(
            item.id, lambda link: replace(link, **facts, is_strangers=is_strangers)
        )
        await self._links.attach(self._address, number, item.key)

    async def _posts(self, number: int, before: Delivery) -> list[Delivery]:
        """Return what people have written in a thread, up to that event if the thread has it."""
        issue = await self._forge.issue(number) if number else {}
        history = await self._poller.history(issue) if issue else []
        earlier = takewhile(lambda one: one.id != before.id, history)
        posts = (one for one in earlier if issues.words_of(post_of(one)))
        return [one for one in posts if not await self._forge.is_own(post_of(one))]

    async def _of_writers(self, posts: Sequence[Delivery]) -> tuple[list[Payload], int]:
        """Also return the number of the others."""
        kept = [one for one in posts if await self._people.standing(sender_of(one)) == "writer"]
        return [*map(post_of, kept)], len(posts) - len(kept)

    async def _end(self, one: Delivery, item: Detail) -> None:
        is_about_seat = one.payload["action"] == "closed" or self._seat_for(one.payload)
        if item.state not in OPEN_STATES or not is_about_seat or await self._wanted(one):
            return
        link = await self._links.of_item(item.id)
        pull = await if_allowed(self._forge.pull(link.pull)) if link.pull else None
        is_merged = pull is not None and pull.state == "merged"
        await self._change(one, item, state="done" if is_merged else "dropped")

    async def _resume(self, one: Delivery, item: Detail) -> None:
        """The node reopens a pull request too, and a person may have dropped the item since."""
        changes = (entry.at for entry in reversed(item.history) if entry.field == "state")
        dropped_at = datetime.fromisoformat(next(changes, item.opened_at)) + self._forge.api.skew
        if item.state != "dropped" or one.at + AT_ONCE_S < dropped_at.timestamp():
            return
        if (await self._forge.pull(number_of(one))).state == "open" and await self._is_writers(one):
            await self._reopen(one, item, item.assignee)

    async def _reopen(self, one: Delivery, item: Detail, seat: str | None) -> None:
        """A closed item takes no comments, so it gets those of that time now."""
        comments, omitted = await self._of_writers(await self._missed(one, item))
        if any(self._people.author(_author(post)).guest for post in comments):
            await self._links.change(item.id, lambda link: replace(link, has_guest=True))
        if (await self._links.of_item(item.id)).replies_to or comments:  # else its talk is private
            await self._links.change(item.id, lambda link: replace(link, replies_to=number_of(one)))
        comment = issues.discussion(comments, omitted)
        await self._change(one, item, state="todo", assignee=seat, comment=comment)

    async def _missed(self, reopening: Delivery, item: Detail) -> list[Delivery]:
        """Return the posts in both threads, since the item last opened, that it does not have."""
        link = await self._links.of_item(item.id)
        since = self._opened(item)
        copied = {copy.at.timestamp() for copy in link.copies}
        posts = await self._posts(link.issue, reopening) + await self._posts(link.pull, reopening)
        missed = (one for one in posts if one.at >= since and one.at not in copied)
        return sorted(missed, key=lambda one: one.at)

    async def _take_edit(self, listed: Payload) -> None:
        """No forge names the editor. Only on a writer's issue must that be a writer."""
        number = fields.number(listed, "number") or 0
        key = "" if listed.get("pull_request") else await self._links.key_of(self._address, number)
        if (item := await self._board.item(key)) is None or item.state not in OPEN_STATES:
            return
        link = await self._links.of_item(item.id)
        if link.is_strangers or link.wording == issues.wording_of(listed):
            return
        issue = await self._forge.issue(number)  # the list may be older than the link
        await self._host.disabled.confirm()
        if await self._people.standing(_author(issue)) != "writer":
            return
        wording = issues.wording_of(issue)
        if link.wording not in ("", wording):
            await self._links.change(
                item.id, lambda link: replace(link, replies_to=number, has_guest=True)
            )
            by = replace(self._people.author(_author(issue)), guest=True)
            at = datetime.fromtimestamp(seconds(issue, "updated_at"), UTC)
            comment = AddComment(key=item.key, text=issues.edit_of(issue))
            with suppress(Rejected):  # the item was purged
                await self._board.write(
                    ADD_COMMENT, comment, by, self._board.op_id(at, key, wording)
                )
        await self._links.change(item.id, lambda link: replace(link, wording=wording))

    async def _change(self, one: Delivery, item: Detail, **changes: Any) -> None:
        by = self._people.author(sender_of(one))
        await self._board.write(UPDATE, UpdateItem(key=item.key, **changes), by, self._op_id(one))

    async def _wanted(self, one: Delivery) -> set[str]:
        """Return the seats that the issue is for now. A later event may have undone this one."""
        issue = await self._forge.issue(number_of(one))
        return {self._seat_for(added) for added in issues.additions(issue, one.payload)} - {""}

    def _seat_for(self, change: Payload) -> str:
        return issues.seat_for(change, self._address.vendor, self._company, self._seats)

    # -- comments and reviews -----------------------------------------------------------

    async def _copy(self, one: Delivery, item: Detail, *, is_before_reopening: bool) -> None:
        if item.state not in OPEN_STATES or await self._forge.is_own(post_of(one)):
            return
        is_earlier = self._precedes_old_filing(one, item)
        if is_earlier and number_of(one) == (await self._links.of_item(item.id)).issue:
            return  # the item's description has it
        copying = Copying(
            self._forges, self._forge, self._people, one, item, await self._forge.me()
        )
        if await self._people.standing(sender_of(one)) == "unknown":
            await copying.of_unknown()
        if await self._is_writers(one):
            await copying.of_writer(
                self._op_id(one),
                is_late=one.at < self._late_before,
                is_before_reopening=is_before_reopening,
                quoted_until=self._quoted_until,
            )
        else:
            await self._links.change(item.id, lambda link: _counting(link, one))

    async def _take_edited_posts(self, thread: Sequence[Delivery]) -> None:
        number = number_of(thread[0])
        item = await self._board.item(await self._links.key_of(self._address, number))
        if item is None:
            return
        posts = [one for one in thread if post_of(one)]
        skew = self._forge.api.skew
        await edits.take_edits(
            self._host.store,
            f"{place_of(self._address)}.{number}",
            [one for one in posts if not await self._forge.is_own(post_of(one))],
            self._take,
            since=(datetime.fromisoformat(item.opened_at) + skew).timestamp(),
            now=(self._host.clock.now() + skew).timestamp(),
        )

    async def _is_writers(self, one: Delivery) -> bool:
        if await self._needs_role(sender_of(one)):
            await missing_roles.ask_for_role(
                self._forge, self._board, self._company, self._seats[0], one
            )
        return await self._people.standing(sender_of(one)) == "writer"

    async def _needs_role(self, login: str) -> bool:
        is_unknown = await self._people.standing(login) == "unknown"
        return is_unknown and not self._people.is_disabled(login)

    def _op_id(self, one: Delivery) -> str:
        """The event of a comment on a line gets a new time when that is changed, but no new id."""
        is_edit = one.payload["action"] == "edited"
        created = "" if is_edit else fields.moment(one.payload, "comment", "created_at")
        at = datetime.fromisoformat(created) if created else datetime.fromtimestamp(one.at, UTC)
        return self._board.op_id(at, one.id)


def _counting(link: Link, one: Delivery) -> Link:
    id = one.id.partition(EDITED_AT)[0]
    return replace(link, omitted=tuple(dict.fromkeys([*link.omitted, id]))[:MAX_COUNTED])


def _author(post: Payload) -> str:
    return fields.name(post, "user", "login")

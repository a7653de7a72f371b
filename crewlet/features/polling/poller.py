"""Polls one repository, and publishes what is new as its webhook would.

The cursor is written after the deliveries, whose ids follow from the vendor's. So a crash loses
none, and a repeated one is dropped like a webhook's redelivery.
"""

from __future__ import annotations

import hashlib
from collections.abc import Awaitable, Callable, Sequence
from datetime import UTC, datetime
from typing import Any, Final

import msgspec
import structlog
from msgspec import Struct

from actors.ports import Clock
from crewlet.broker.coordination.store import Bucket, Store
from crewlet.company.sections.answers import GITEA_API
from crewlet.features.outbound.api import VendorApi
from crewlet.features.outbound.failure import PostFailed
from crewlet.features.polling import other_posts
from crewlet.features.polling.deliveries import (
    Delivery,
    as_last_written,
    deliveries,
    of_gitea,
    seconds,
)
from crewlet.sources import fields
from crewlet.sources.fields import Payload

POLLS: Final = Bucket("polls", age_s=30 * 24 * 3600.0)
"""A reader without `backup` that has not polled for this long starts as at its first poll."""

OVERLAP_S: Final = 300.0
"""Each poll looks back this far, because the vendor may list a change late."""

SETTLED_S: Final = 30.0
"""An item that is read this long after its last change is not read again until the next."""

PAGE: Final = 50
"""The most that Gitea gives by default."""

MOST: Final = 2000
"""Entries of one list that are read."""

log = structlog.get_logger(__name__)


class Cursor(Struct):
    """All before `since` is done, and so is what `done` names. Times are the vendor's."""

    since: float
    done: dict[str, float] = {}

    def lacks(self, one: Delivery) -> bool:
        return one.at >= self.since and one.id not in self.done


class RepositoryPoller:
    """Each `reader` has its own cursor. Methods raise PostFailed, StoreUnavailable, BrokerError.

    A reader with `on_change` follows edits. That of a comment is published anew. That of an issue
    has no delivery, so `on_change` gets each changed issue after its deliveries.

    A reader with `on_thread` must miss no words, so it also gets those of other_posts.py. After the
    new deliveries of an issue, `on_thread` gets all that it has ever had.

    `backup` keeps a copy of the cursor for longer. Releases up to 0.9.0 read and advance only the
    row in POLLS, so that row counts while it lasts."""

    def __init__(
        self,
        api: VendorApi,
        repo: str,
        store: Store,
        clock: Clock,
        publish: Callable[[Delivery], Awaitable[None]],
        reader: str = "",
        on_change: Callable[[Payload], Awaitable[None]] | None = None,
        on_thread: Callable[[Sequence[Delivery]], Awaitable[None]] | None = None,
        backup: Bucket | None = None,
    ) -> None:
        self._api = api
        self._path = f"/repos/{repo}"
        self._store = store
        self._clock = clock
        self._publish = publish
        self._on_change = on_change
        self._on_thread = on_thread
        name = f"{api.url} {repo.casefold()} {reader}".rstrip()
        self._key = hashlib.sha256(name.encode()).hexdigest()[:24]
        self._rows = [(POLLS, self._key), *([(backup, f"cursor.{self._key}")] if backup else ())]
        self._is_gitea = api.url.endswith(GITEA_API)

    async def poll(self, start: datetime) -> None:
        """The first poll only notes `start`: a repository's past wakes no seat."""
        repository = await self._api.get(self._path)
        began = (self._clock.now() + self._api.skew).timestamp()
        if (cursor := await self._cursor()) is None:
            await self.begin(start)
            return
        changed = await self._all("/issues", state="all", since=_iso(cursor.since))
        for issue in sorted(changed, key=lambda one: seconds(one, "updated_at")):
            changed_at = seconds(issue, "updated_at")
            version = f"{fields.number(issue, 'number')}@{changed_at:.0f}"
            if version in cursor.done:
                continue
            found = await self._history(issue, None if self._on_thread else cursor.since)
            for one in filter(cursor.lacks, found):
                await self._publish(self._completed(one, repository))
                cursor.done[one.id] = one.at
                await self._save(cursor)
            await self._show_thread(found)
            if self._on_change is not None:
                await self._on_change(issue)
            if changed_at < began - SETTLED_S:
                cursor.done[version] = changed_at
        await self._advance(cursor, began)

    async def begin(self, start: datetime) -> None:
        """Note from when changes count, unless the repository was polled before."""
        if await self._cursor() is None:
            await self._save(Cursor(int((start + self._api.skew).timestamp()) - 1))

    async def read_until(self) -> float | None:
        """Return the vendor's time before which all is done, or None if there is no cursor."""
        cursor = await self._cursor()
        return None if cursor is None else cursor.since

    async def has_row(self) -> bool:
        """Whether the cursor is in POLLS. Its copy may lag behind a read of an earlier release,
        and so may the row that a cut read has made from that copy."""
        return await self._store.get(POLLS, self._key) is not None

    async def peek(self, issue: Payload, since: float | None = None) -> None:
        """Publish the news of one issue ahead of the next poll, which publishes them again.

        With `since`, all from that time on counts as news."""
        cursor = await self._cursor() if since is None else Cursor(since)
        if cursor is not None:
            found = await self._history(issue)
            for one in filter(cursor.lacks, found):
                await self._publish(self._completed(one, await self._api.get(self._path)))
            await self._show_thread(found)

    async def _show_thread(self, found: Sequence[Delivery]) -> None:
        if self._on_thread is not None and found:
            await self._on_thread([self._completed(one, {}) for one in found])

    async def history(self, issue: Payload) -> list[Delivery]:
        """Return all changes of an issue, with the ids under which they are published."""
        return [self._completed(one, {}) for one in await self._history(issue)]

    def _completed(self, one: Delivery, repository: Payload) -> Delivery:
        about = {key: fields.at(repository, key) for key in ("full_name", "html_url", "private")}
        payload = {**one.payload, "repository": about}
        return Delivery(f"{self._key}-{one.id}", one.at, one.event, payload)

    async def _cursor(self) -> Cursor | None:
        for bucket, key in self._rows:
            if entry := await self._store.get(bucket, key):
                return msgspec.json.decode(entry.value, type=Cursor)
        return None

    async def _advance(self, cursor: Cursor, now: float) -> None:
        since = max(cursor.since, now - OVERLAP_S)
        await self._save(Cursor(since, {id: at for id, at in cursor.done.items() if at >= since}))

    async def skip(self) -> None:
        """Move the cursor without a request, over a time in which webhooks could arrive."""
        if (cursor := await self._cursor()) is not None:
            await self._advance(cursor, self._clock.now().timestamp())

    async def _history(self, issue: Payload, since: float | None = None) -> list[Delivery]:
        # The epoch cannot stand for "all": GitHub has answered it with an empty list.
        found = await self._deliveries(issue, {} if since is None else {"since": _iso(since)})
        if self._on_change is None:
            return found
        return sorted(map(as_last_written, found), key=lambda one: one.at)

    async def _deliveries(self, issue: Payload, query: dict[str, str]) -> list[Delivery]:
        number = fields.number(issue, "number")
        read = self._of_gitea if self._is_gitea else self._of_github
        try:
            is_pull = bool(issue.get("pull_request"))
            pull = await self._api.get(f"{self._path}/pulls/{number}") if is_pull else {}
            return await read(issue, pull, query)
        except PostFailed as failure:
            if failure.kind != "permanent":
                raise
            return []  # deleted or moved since it was listed

    async def _of_github(
        self, issue: Payload, pull: Payload, query: dict[str, str]
    ) -> list[Delivery]:
        number = fields.number(issue, "number")
        lines = await self._all(f"/pulls/{number}/comments", **query) if pull else []
        timeline = await self._all(f"/issues/{number}/timeline")
        others = other_posts.of_github(pull, timeline) if pull and self._on_thread else ()
        return [*deliveries(issue, pull, timeline, lines), *others]

    async def _of_gitea(
        self, issue: Payload, pull: Payload, query: dict[str, str]
    ) -> list[Delivery]:
        number = fields.number(issue, "number")
        # Gitea filters a page after it has cut it, so a short page would not be the last.
        entries = await self._api.get(f"{self._path}/issues/{number}/timeline", **query)
        reviews = await self._all(f"/pulls/{number}/reviews") if pull else []
        timeline = [of_gitea(one, reviews) for one in entries]
        if self._on_thread is None:
            return deliveries(issue, pull, timeline, [])
        with_lines = {one.get("id") for one in reviews if one.get("comments_count")}
        for index, one in enumerate(timeline):
            if one["event"] == "reviewed" and one.get("review_id") in with_lines:
                lines = await self._lines(f"/pulls/{number}/reviews/{one['review_id']}")
                timeline[index] = other_posts.with_lines(one, lines, entries)
        others = other_posts.of_gitea(pull, timeline, reviews)
        return [*deliveries(issue, pull, timeline, []), *others]

    async def _lines(self, review: str) -> list[Payload]:
        """Gitea's list has no pages. A review that was just deleted must not hide the thread."""
        try:
            return list(await self._api.get(f"{self._path}{review}/comments"))
        except PostFailed as failure:
            if failure.kind != "permanent":
                raise
            return []

    async def _all(self, path: str, **query: str) -> list[Payload]:
        found: list[Any] = []
        for page in range(1, MOST // PAGE + 1):
            size = {"limit" if self._is_gitea else "per_page": PAGE}
            listed = await self._api.get(self._path + path, page=page, **size, **query)
            if not isinstance(listed, list):
                raise self._api.wrong_url("did not answer with a list")
            found += (one for one in listed if isinstance(one, dict))
            if len(listed) < PAGE:
                return found
        log.error("poll_list_cut", path=self._path + path, read=MOST)
        return found

    async def _save(self, cursor: Cursor) -> None:
        for bucket, key in reversed(self._rows):  # the copy must not lag behind
            await self._store.put(bucket, key, msgspec.json.encode(cursor))


def _iso(at: float) -> str:
    return f"{datetime.fromtimestamp(at, UTC):%Y-%m-%dT%H:%M:%SZ}"

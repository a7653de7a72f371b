"""Polls one repository, and gives each changed issue or pull request to a reader.

The cursor is stored only after the reader has handled the events, so a crash loses none. An event
has the same id in every poll, so one that is repeated is dropped like a redelivered webhook.
"""

from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from typing import Final

import structlog
from msgspec import Struct

from actors.ports import Clock
from crewlet.broker.coordination.store import Store
from crewlet.broker.coordination.table import StoreTable
from crewlet.features.landing.polling.cursors import POLLS, Cursor, cursor_key
from crewlet.features.landing.polling.deliveries import Delivery, seconds
from crewlet.features.landing.polling.failures import ThreadFailures
from crewlet.features.landing.polling.history import HistoryReader, read_issue
from crewlet.features.outbound import lists
from crewlet.features.outbound.api import VendorApi
from crewlet.sources import fields
from crewlet.sources.fields import Payload

OVERLAP_S: Final = 300.0
"""Each poll looks back this far, because the vendor may list a change late."""

SETTLED_S: Final = 30.0
"""A thread that was read this long after its last change is skipped until it changes again."""

ENTRIES_PER_SAVE: Final = 100
"""A cursor of n entries is stored only after each n/100 threads, to bound the bytes written."""

log = structlog.get_logger(__name__)


class Thread(Struct, frozen=True):
    """An issue or a pull request with its whole history, oldest first."""

    number: int
    issue: Payload
    history: list[Delivery]
    cursor: Cursor

    def is_new(self, one: Delivery) -> bool:
        """Whether the event is recent enough for the cursor, and has not been handled."""
        return one.at >= self.cursor.since and _own_id(one) not in self.cursor.done

    def mark_done(self, one: Delivery) -> None:
        if one.at >= self.cursor.since:
            self.cursor.done[_own_id(one)] = one.at


class NotYet(Exception):
    """A reader raises it to get the thread again at the next poll."""


Reader = Callable[[Thread], Awaitable[None]]


class RepositoryPoller:
    """Polls one repository. Methods raise PostFailed, StoreUnavailable, and the reader's errors.

    Its cursor is stored in `cursors`. Pollers with different `name`s have separate cursors.
    """

    def __init__(
        self,
        api: VendorApi,
        repo: str,
        store: Store,
        clock: Clock,
        *,
        name: str = "",
        cursors: StoreTable[Cursor] = POLLS,
        with_all_acts: bool = False,
    ) -> None:
        self._api = api
        self._path = f"/repos/{repo}"
        self._store = store
        self._clock = clock
        self._histories = HistoryReader(api, repo, with_all_acts=with_all_acts)
        self._key = cursor_key(api.url, repo, name)
        self._cursors = cursors
        self._repository: Payload = {}

    async def cursor(self) -> Cursor | None:
        return await self._cursors.get(self._store, self._key)

    async def begin(self, start: datetime, behind: Mapping[int, float] | None = None) -> None:
        """Create the cursor, so that changes count from `start`. An existing one stays.

        `behind` gives single threads a start of their own, by number.
        """
        await self._read_repository()  # any response tells the client the vendor's time
        cursor = Cursor(int((start + self._api.skew).timestamp()) - 1)
        cursor.behind = {number: Cursor(since) for number, since in (behind or {}).items()}
        await self._cursors.try_write(self._store, self._key, cursor)

    async def poll(
        self,
        cursor: Cursor,
        reader: Reader,
        failures: ThreadFailures,
        followed: Callable[[], Awaitable[Iterable[int]]] | None = None,
    ) -> None:
        """Give `reader` each thread that has changed since the cursor, and move the cursor on.

        If too many have changed to list them all, those that `followed` names are read in any case.
        """
        await self._read_repository()
        began = (self._clock.now() + self._api.skew).timestamp()
        changed, is_cut = await self._changed(cursor.since)
        if is_cut and followed:
            for number in set(await followed()) - changed.keys():
                cursor.behind.setdefault(number, _own_cursor(cursor, None))
        # Threads that have fallen behind are read even if unchanged. `_read` fetches their issue.
        unlisted: dict[int, Payload] = {one: {} for one in cursor.behind if one not in changed}
        unsaved = 0
        try:
            for number, issue in (unlisted | changed).items():
                if number in cursor.behind or _version(issue) not in cursor.done:
                    unsaved += await self._read(number, issue, cursor, reader, failures, began)
                if unsaved and unsaved * ENTRIES_PER_SAVE >= len(cursor.done):
                    await self._save(cursor)
                    unsaved = 0
        except Exception:
            await self._save(cursor)
            raise
        await self._advance(cursor, began)

    async def _changed(self, since: float) -> tuple[dict[int, Payload], bool]:
        """Return the issues in the order of their last change, and whether some are left out."""
        found: list[Payload] = []
        is_cut = False
        path = f"{self._path}/issues"
        try:
            async for issue in lists.each(self._api, path, state="all", since=_iso(since)):
                found.append(issue)
        except lists.TooLong:
            log.error("poll_list_cut", path=path, read=len(found))
            is_cut = True
        found.sort(key=lambda one: seconds(one, "updated_at"))
        return {number: one for one in found if (number := fields.number(one, "number"))}, is_cut

    async def _read(
        self,
        number: int,
        issue: Payload,
        cursor: Cursor,
        reader: Reader,
        failures: ThreadFailures,
        began: float,
    ) -> bool:
        """Give one thread to the reader, and return whether it had new events.

        If that fails, the thread gets a cursor of its own, so that the others can go on.
        """
        own = cursor.behind.get(number, cursor)
        known = len(own.done)
        thread = None
        is_read = False
        async with failures.isolated(number):
            with suppress(NotYet):
                issue = issue or await read_issue(self._api, self._path, number)
                thread = Thread(number, issue, await self.history(issue) if issue else [], own)
                await reader(thread)
                is_read = True
        has_new_events = len(own.done) > known
        if thread is not None and is_read:
            _finish(thread, cursor, began)
        elif own is cursor:
            cursor.behind[number] = _own_cursor(cursor, thread)
        return has_new_events

    async def peek(self, issue: Payload, cursor: Cursor) -> Thread:
        """Read one thread now, on a copy of the cursor, so the next poll sees the same events."""
        number = fields.number(issue, "number") or 0
        own = cursor.behind.get(number, cursor)
        return Thread(number, issue, await self.history(issue), Cursor(own.since, dict(own.done)))

    async def history(self, issue: Payload) -> list[Delivery]:
        """Return all changes of an issue, with the ids under which they are published."""
        if not self._repository:
            await self._read_repository()
        about = {"repository": self._repository}
        return [
            Delivery(f"{self._key}-{one.id}", one.at, one.event, one.payload | about)
            for one in await self._histories.of(issue)
        ]

    async def _read_repository(self) -> None:
        found = await self._api.get(self._path)
        keys = ("full_name", "html_url", "private")
        self._repository = {key: fields.at(found, key) for key in keys}

    async def skip(self, cursor: Cursor) -> None:
        """Move the cursor without a request, over a time in which webhooks could arrive."""
        await self._advance(cursor, self._clock.now().timestamp())

    async def _advance(self, cursor: Cursor, now: float) -> None:
        """Move the cursor to OVERLAP_S before `now`, and forget the events before that."""
        # Whole seconds, as in the request: a thread that is still listed must not be forgotten.
        since = max(cursor.since, int(now - OVERLAP_S))
        done = {id: at for id, at in cursor.done.items() if at >= since}
        await self._save(Cursor(since, done, cursor.behind))

    async def _save(self, cursor: Cursor) -> None:
        await self._cursors.put(self._store, self._key, cursor, check=False)


def _finish(thread: Thread, cursor: Cursor, began: float) -> None:
    """Record in the cursor that the thread was read.

    If it has not changed for a while, one entry for its version replaces those of its old events,
    so the cursor stays small.
    """
    cursor.behind.pop(thread.number, None)
    changed_at = seconds(thread.issue, "updated_at")
    is_settled = changed_at < began - SETTLED_S
    for one in thread.history:
        if is_settled and one.at < began - OVERLAP_S:
            cursor.done.pop(_own_id(one), None)
        elif one.at >= cursor.since:
            cursor.done[_own_id(one)] = one.at
    if is_settled:
        cursor.done[_version(thread.issue)] = changed_at


def _own_cursor(cursor: Cursor, thread: Thread | None) -> Cursor:
    """Return a cursor for a thread that falls behind, with its events that are already done.

    If its history could not be read, it is unknown which events belong to it. So all events of the
    last poll are copied.
    """
    if thread is None:
        done = {id: at for id, at in cursor.done.items() if at <= cursor.since + 2 * OVERLAP_S}
    else:
        done = {_own_id(one): one.at for one in thread.history if _own_id(one) in cursor.done}
    return Cursor(cursor.since, done)


def _version(issue: Payload) -> str:
    """Return the thread's number and the time of its last change, as a key for `Cursor.done`."""
    return f"{fields.number(issue, 'number')}@{seconds(issue, 'updated_at'):.0f}"


def _own_id(one: Delivery) -> str:
    """Return the id without the poller's key."""
    return one.id.partition("-")[2]


def _iso(at: float) -> str:
    return f"{datetime.fromtimestamp(at, UTC):%Y-%m-%dT%H:%M:%SZ}"

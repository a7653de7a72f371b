"""The seats' stream as the storage of their mailboxes: `actors.ports.MailboxLog` on JetStream.

A mailbox is one subject of the stream, and an empty marker message says that it exists. Messages
stay until their owner, the node that holds the seat's lease, deletes them. The attempts to handle
them are one row for each mailbox in the bucket `attempts`.

A position is a sequence number of the stream. Each client keeps an index of the mailboxes that
exist and of the newest position on each topic, so that an idle seat costs no requests. The server
announces each stored message to each client, which keeps the index current (`announcements.py`).

Another group that reads a seat's topic gets a copy in a stream of its own (`copies.py`). The
subject of a marker names its mailbox by a short hash, `digest`.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterator, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any, Final

import structlog

from actors.consumer.leased_mailboxes import LeasedMailboxes
from actors.delivery import Delivery, Mailbox
from actors.machines.mailbox_order import Attempts, OwnerRecord, Removal
from actors.machines.ranges import Range, Ranges
from actors.ports import LogState, StoredMessage, Unavailable
from crewlet import topics
from crewlet.broker.jetstream import names, receipts
from crewlet.broker.jetstream.batch_write import EXPECT
from crewlet.broker.jetstream.copies import Copies
from crewlet.broker.jetstream.dead_letters import DeadLetters
from crewlet.broker.jetstream.pull import ID_HEADER
from crewlet.broker.jetstream.seats.announcements import Announcements
from crewlet.broker.jetstream.seats.attempt_rows import AttemptRows, SettledRanges
from crewlet.broker.jetstream.seats.paced_reads import PAGE_BYTES, QUEUED_READ_TIMEOUT_S, PacedReads
from crewlet.broker.jetstream.stream_reader import History
from crewlet.broker.jetstream.wire.api import (
    CALL_TIMEOUT_S,
    CONCURRENT_WRITE,
    STREAM_MISSING,
    WRONG_SEQUENCE,
    Api,
    ApiError,
    StreamMessage,
    as_port_errors,
    timestamp,
)
from crewlet.broker.jetstream.wire.silences import NoAnswer
from crewlet.broker.subjects import is_seat_mailbox, mailbox_of

MAX_CONCURRENT_REQUESTS: Final = 64
"""Requests of one call that are under way at the same time."""

MARKER_TRIES: Final = 100
MARKER_RETRY_S: Final = 0.02

_START: Final = 0, datetime.fromtimestamp(0, UTC)
"""The position and the time before all messages."""

log = structlog.get_logger(__name__)


class SeatStream:
    """One client's access to the seats' stream, with an index that announcements keep current.

    `on_unowned(topic, position)` is called for a message on a topic without a seat's mailbox.
    `on_reset()` is called when the index is loaded, after which old positions mean nothing.
    `checked(wait_s)` returns when the client has checked whether the broker went back in time,
    and `is_checked()` says whether it has.
    """

    def __init__(
        self, api: Api, history: History, dead_letters: DeadLetters, copies: Copies
    ) -> None:
        self.leased = LeasedMailboxes(self)
        self.announcements = Announcements(api, self._on_announced, self._prepare)
        self.on_unowned: Callable[[str, int], None] = lambda topic, position: None
        self.on_reset: Callable[[], None] = lambda: None
        self.checked: Callable[[float], Awaitable[None]] = lambda wait_s: asyncio.sleep(0)
        self.is_checked: Callable[[], bool] = lambda: True
        self.rows = AttemptRows(api)
        self._api = api
        self._connection = api.connection
        self._history = history
        self._dead_letters = dead_letters
        self._copies = copies
        self._reads = PacedReads(api.connection)
        self.announcements.on_large = self._reads.expect_large
        self._created = ""  # the creation time of the stream that the index describes
        self._seen = _START  # the highest position read or listed, and a time when it was stored
        self._checked_until = _START[1]
        self._replicated = False
        # Until `_prepare` has run again: the stream may not exist; the broker was restored.
        self._missing = self._rewound = False
        self._latest: dict[str, int] = {}  # by topic: no known message is above this position
        self._previous: dict[str, int] = {}  # the highest known position below the latest
        self._known_through = 0  # each message up to here was announced, or is this client's own
        self._seat_topics: set[str] = set()  # topics on which the seat's own mailbox exists
        self._other_groups: dict[str, set[str]] = {}  # digests of their mailboxes, by topic
        self._deletions = 0  # counts mailbox deletions, to notice one during a request

    async def start(self) -> None:
        await self.announcements.start()

    def close(self) -> None:
        self.announcements.stop()
        self.leased.close()
        self._created = ""

    def reload(self) -> None:
        """Load the index again, because the broker went back in time."""
        self._missing = self._rewound = True
        self.announcements.restart()

    # -- the index ----------------------------------------------------------------------

    async def _prepare(self, wait_s: float) -> None:
        """Load the index at start, and again if the stream's positions cannot be trusted: it was
        made again, or its only server lost writes that were not synced."""
        # A publish or a read may overtake the answer below.
        known = max(self._latest.values(), default=0)
        newest = self._highest_seen()
        try:
            info = await self._api.call(f"STREAM.INFO.{names.AGENT}", wait_s=wait_s)
        except ApiError as error:
            self._missing |= error.code == STREAM_MISSING
            raise
        self._replicated = info["config"]["num_replicas"] > 1
        is_same_stream = info["created"] == self._created and not self._rewound
        last = info["state"]["last_seq"]
        if not is_same_stream or (
            not self._replicated and await self._lost_writes(known, newest, last)
        ):
            await self._load_index(info["created"])
        self._missing = self._rewound = False

    async def _lost_writes(self, known: int, newest: tuple[int, datetime], last: int) -> bool:
        """Whether a position that this client knows is gone, or names a newer message now.

        `known` is the highest position in the index, `newest` the result of `_highest_seen`, and
        `last` the position at which the server says that the stream ends.
        """
        position, at = newest
        if last < max(position, known):
            return True
        # In an intact stream, each message that was stored after `at` has a higher position.
        next_in_time = await self._first_since(">", at)
        return next_in_time is not None and next_in_time <= position

    def _highest_seen(self) -> tuple[int, datetime]:
        """The highest position that this client has seen, and a time when it was stored."""
        if self.announcements.cursor > self._seen[0] and self.announcements.receipt:
            return self.announcements.cursor, receipts.stored_at(self.announcements.receipt)
        return self._seen

    async def _first_since(self, pattern: str, at: datetime) -> int | None:
        """The position of the first matching message that was stored after `at`."""
        after = (at + timedelta(microseconds=1)).isoformat()
        request = {"start_time": after, "next_by_subj": pattern}
        newer = await self._reads.read(pattern, lambda: self._from_leader(request), CALL_TIMEOUT_S)
        return newer[0].sequence if newer else None

    async def _load_index(self, created: str) -> None:
        last, counts = await self.counts(">", restart=True)
        if self._created:
            log.error("seat_stream_reset", was_at=self.announcements.cursor, is_at=last)
        self._created = created
        self.announcements.cursor = last
        self.announcements.receipt = ""
        self._latest = {}
        self._seat_topics = set()
        self._other_groups = {}
        self._previous = {}
        self._known_through = 0
        for subject in counts:
            if subject.startswith(topics.EXISTS_PREFIX):
                self._index(*marked(subject, topics.EXISTS_PREFIX), exists=True)
            elif not subject.startswith(topics.DELETED_PREFIX):
                self._latest[subject] = last
        self.leased.on_reset()
        self.on_reset()

    def _on_announced(self, subject: str) -> None:
        if subject in self._seat_topics:
            self.on_stored(subject, self.announcements.cursor)
        elif subject.startswith(topics.EXISTS_PREFIX):
            self._index(*marked(subject, topics.EXISTS_PREFIX), exists=True)
        elif subject.startswith(topics.DELETED_PREFIX):
            self._index(*marked(subject, topics.DELETED_PREFIX), exists=False)
        else:
            self.on_stored(subject, self.announcements.cursor)
            self.on_unowned(subject, self.announcements.cursor)

    def on_stored(self, topic: str, position: int) -> None:
        """Note a stored message. A publisher calls this too, ahead of the announcement."""
        latest = self._latest.get(topic, 0)
        if position > latest and mailbox_of(topic) is not None:
            self._previous[topic] = latest
            self._latest[topic] = position
            # The answer to this client's own publish may follow in the same read. If its publisher
            # runs first, it offers the message, and the mailbox need not fetch it.
            asyncio.get_running_loop().call_soon(self.leased.on_message, topic)
        elif self._previous.get(topic, latest) < position < latest:
            self._previous[topic] = position  # the answer to a later publish has overtaken it

    def on_published(self, topic: str, message: StoredMessage) -> None:
        """Offer this client's own message to its mailbox, if every earlier position is known.
        Call `on_stored` first."""
        position = message.position
        known_through = max(self._known_through, self.announcements.cursor)
        follows_a_gap = position > known_through + 1
        if follows_a_gap or not self.announcements.live or self._missing:
            return
        self._known_through = max(known_through, position)
        if self._latest.get(topic) == position and topic in self._previous:
            self.leased.on_published(topic, message, self._previous[topic])

    def _index(self, topic: str, digest: str, *, exists: bool) -> None:
        """Note whether the topic's mailbox with this `digest` exists."""
        seat_mailbox = mailbox_of(topic)
        self._deletions += not exists
        if seat_mailbox is None or topics.digest(seat_mailbox) != digest:  # of another group
            digests = self._other_groups.pop(topic, set())
            if digests := digests | {digest} if exists else digests - {digest}:
                self._other_groups[topic] = digests
        elif exists:
            self._seat_topics.add(topic)
        else:
            self._seat_topics.discard(topic)
            self.leased.on_deleted(topic)

    def covers(self, topic: str) -> bool:
        """Whether the index knows of a mailbox of any group on the topic."""
        return self.announcements.live and (
            topic in self._seat_topics or topic in self._other_groups
        )

    def is_only(self, topic: str) -> bool:
        """Whether the index knows of the seat's own mailbox on the topic, and of no other."""
        return (
            self.announcements.live
            and topic in self._seat_topics
            and topic not in self._other_groups
        )

    async def digests(self, topic: str) -> set[str]:
        """Digests of the topic's mailboxes, as the leader has them."""
        _, markers = await self.counts(f"{topics.EXISTS_PREFIX}{topic}.*")
        return {marked(subject, topics.EXISTS_PREFIX)[1] for subject in markers}

    async def counts(self, pattern: str, *, restart: bool = False) -> tuple[int, dict[str, int]]:
        """The stream's last position, and the number of messages of each matching subject.
        With `restart`, higher positions that were seen before are forgotten."""
        found: dict[str, int] = {}
        last = None
        offset = 0
        while True:
            request = {"subjects_filter": pattern, "offset": offset}
            answer = await self._call("STREAM.INFO", request)
            last = int(answer["state"]["last_seq"]) if last is None else last
            page = answer["state"].get("subjects") or {}
            found |= page
            offset += len(page)
            if not page or offset >= answer.get("total", 0):
                seen = int(answer["state"]["last_seq"]), timestamp(answer["ts"])
                if restart or (self.announcements.live and seen[0] > self._seen[0]):
                    self._seen = seen
                return last, found

    # -- markers ------------------------------------------------------------------------

    async def mark(self, mailbox: Mailbox) -> bool:
        """Write the mailbox's marker; False if it was there. Stored messages are kept."""
        if mailbox.topic in self._seat_topics and await self.has_marker(mailbox):
            return False
        with self._indexing(mailbox):
            for _ in range(MARKER_TRIES):
                try:
                    await self._api.ask(topics.exists_marker(mailbox), b"", headers={EXPECT: "0"})
                except ApiError as error:
                    if error.code == WRONG_SEQUENCE:
                        return False
                    if error.code != CONCURRENT_WRITE:
                        raise
                    await asyncio.sleep(MARKER_RETRY_S)
                else:
                    return True
            raise Unavailable(f"the broker did not decide whether {mailbox} exists")

    async def unmark(self, mailbox: Mailbox) -> bool:
        """Delete the mailbox's marker and announce that; False if there was none."""
        existed = await self._purge(topics.exists_marker(mailbox)) > 0
        digest = topics.digest(mailbox)
        indexed = is_seat_mailbox(mailbox) and mailbox.topic in self._seat_topics
        if existed or indexed or digest in self._other_groups.get(mailbox.topic, ()):
            await self._api.ask(topics.deleted_marker(mailbox), b"")
        self._index(mailbox.topic, digest, exists=False)
        return existed

    async def has_marker(self, mailbox: Mailbox) -> bool:
        """Ask the leader whether the mailbox exists."""
        deletions = self._deletions
        found = await self._message({"last_by_subj": topics.exists_marker(mailbox)}) is not None
        if found and deletions == self._deletions:
            self._index(mailbox.topic, topics.digest(mailbox), exists=True)
        return found

    @contextlib.contextmanager
    def _indexing(self, mailbox: Mailbox) -> Iterator[None]:
        """Index the mailbox when the block succeeds, unless a deletion may have overtaken it."""
        deletions = self._deletions
        yield
        if deletions == self._deletions:
            self._index(mailbox.topic, topics.digest(mailbox), exists=True)

    # -- actors.ports.MailboxLog --------------------------------------------------------

    @property
    def connected(self) -> bool:
        return self._connection.connected

    def announced(self, mailbox: Mailbox) -> int:
        return self._latest.get(mailbox.topic, 0)

    async def exists(self, mailbox: Mailbox) -> bool:
        self._connection.check_live()
        indexed = self.announcements.live and mailbox.topic in self._seat_topics
        return indexed or await self.has_marker(mailbox)

    async def state(self, mailbox: Mailbox) -> LogState:
        announced = self.announced(mailbox)
        last, counts = await self.counts(mailbox.topic)
        if last < announced:
            raise NoAnswer(f"a server at position {last} answered, but {announced} is stored")
        return LogState(counts.get(mailbox.topic, 0), last)

    async def read(
        self, mailbox: Mailbox, after: int, most: int, *, leader: bool, wait_s: float
    ) -> Sequence[StoredMessage]:
        async def read() -> Sequence[StreamMessage]:
            self._check_index()
            topic = mailbox.topic
            first = after + 1
            if leader and self._replicated:
                return await self._from_leader({"seq": first, "next_by_subj": topic})
            page, _ = await self._history.page(
                names.AGENT, topic, first, most, QUEUED_READ_TIMEOUT_S, PAGE_BYTES
            )
            return page

        page = await self._reads.read(mailbox.topic, read, wait_s)
        if page and page[-1].sequence > self._seen[0]:
            self._seen = page[-1].sequence, page[-1].at
        return [StoredMessage(m.sequence, m.headers.get(ID_HEADER, ""), m.body) for m in page]

    async def remove(self, mailbox: Mailbox, removal: Removal) -> None:
        await self.remove_from(mailbox.topic, removal)

    async def claim(self, mailbox: Mailbox, epoch: int) -> None:
        await self.rows.claim(mailbox, epoch)

    async def load_attempts(self, mailbox: Mailbox) -> OwnerRecord:
        """Return the mailbox's stored attempts and the positions that are settled.

        If the mailbox was ever deleted, all positions before that count as settled too.
        """
        attempts, settled = await self.rows.load(mailbox)
        ranges = Ranges(await self._still_valid(mailbox, settled) if settled else ())
        if deletion := await self._message({"last_by_subj": topics.deleted_marker(mailbox)}):
            ranges.add(1, deletion.sequence)
        return OwnerRecord(attempts, ranges)

    async def save_attempts(self, mailbox: Mailbox, record: Sequence[Attempts]) -> None:
        await self.rows.save(mailbox, OwnerRecord.of(record), self._stored_by())

    def send_attempts(self, mailbox: Mailbox, record: Sequence[Attempts]) -> None:
        self.rows.send(mailbox, OwnerRecord.of(record), self._stored_by())

    async def share_attempts(self, mailbox: Mailbox, record: Sequence[Attempts]) -> None:
        await self.rows.share(mailbox, OwnerRecord.of(record), self._stored_by())

    async def dead_letter(self, delivery: Delivery, reason: str) -> None:
        with as_port_errors():
            await self._dead_letters.store(delivery, reason)

    # -- what is settled ----------------------------------------------------------------

    def _stored_by(self) -> datetime:
        """The stream's time up to which this client's positions are known to be right."""
        if self.is_checked():
            _, self._checked_until = self._highest_seen()
        return self._checked_until

    async def _still_valid(self, mailbox: Mailbox, settled: SettledRanges) -> list[Range]:
        """Return the settled ranges, without positions that may name other messages by now.

        A broker that has lost writes gives their positions to new messages, which must not count as
        settled.
        """
        if not settled.ranges:
            return []
        self._check_index()
        end, _ = self._highest_seen()
        if (newer := await self._first_since(mailbox.topic, settled.stored_by)) is not None:
            end = newer - 1
        return [(first, min(last, end)) for first, last in settled.ranges]

    async def returned(self, mailbox: Mailbox) -> tuple[int, ...]:
        """Return the positions of messages that were settled, but are in the stream (again)."""
        settled = Ranges((await self.load_attempts(mailbox)).settled)
        if (box := self.leased.get(mailbox)) is not None:
            settled = Ranges((*settled, *box.order.ever_settled))
        found = []
        position = 0
        while (first := settled.first_from(position + 1)) is not None:
            page = await self.read(mailbox, first - 1, 1, leader=True, wait_s=CALL_TIMEOUT_S)
            if not page:
                break
            if (position := page[0].position) in settled:
                found.append(position)
        return tuple(found)

    # -- deleting -----------------------------------------------------------------------

    async def remove_from(self, topic: str, removal: Removal) -> None:
        """Delete messages of a topic, once every other group's stream has its copy of them."""
        highest = max((removal.through, *removal.single))
        for digest in await self._copies_of(topic, highest):
            await self._copies.wait_until_copied(digest, highest)
        self._check_index()
        # On a restored broker, the positions may name other messages.
        await self.checked(CALL_TIMEOUT_S)
        self._check_index()
        if removal.through:
            await self._purge(topic, removal.through)
        for start in range(0, len(removal.single), MAX_CONCURRENT_REQUESTS):
            await asyncio.gather(
                *map(self.delete_message, removal.single[start : start + MAX_CONCURRENT_REQUESTS])
            )

    async def empty(self, mailbox: Mailbox) -> None:
        """Delete the messages and the attempts of a seat's mailbox."""
        if not (self.announcements.live or self._replicated):
            await self.announcements.wait_until_live(CALL_TIMEOUT_S)
        if (last := await self._message({"last_by_subj": mailbox.topic})) is not None:
            await self.remove_from(mailbox.topic, Removal(last.sequence, ()))
        await self.rows.delete(mailbox)

    async def _copies_of(self, topic: str, position: int) -> set[str]:
        """Digests of the other groups' mailboxes that may need the message at `position`.

        Markers and messages are announced in one order. So once the announcements have reached
        `position`, the index has all such mailboxes. Before that, the leader is asked.
        """
        if self.announcements.cursor >= position:
            return set(self._other_groups.get(topic, ()))
        seat_mailbox = mailbox_of(topic)
        return await self.digests(topic) - (
            {topics.digest(seat_mailbox)} if seat_mailbox else set()
        )

    def _check_index(self) -> None:
        """Raise Unavailable after a reconnect, until `_prepare` has checked the positions.

        A replicated stream loses no writes in a crash, so its positions may be used at once.
        """
        self._connection.check_live()
        if not self._has_index():
            raise Unavailable("the client is reconnecting to the seats' stream")

    def _has_index(self) -> bool:
        return not self._missing and (self.announcements.live or self._replicated)

    def positions_hold(self) -> bool:
        """Whether the known positions still name the same messages, as they may not after a
        reconnect to a restored broker."""
        return self.is_checked() and self._has_index()

    async def _purge(self, subject: str, through: int = 0) -> int:
        request = {"filter": subject} | ({"seq": through + 1} if through else {})
        return int((await self._call("STREAM.PURGE", request))["purged"])

    async def delete_message(self, position: int) -> None:
        """Delete one message, without waiting for copies."""
        # Without `no_erase` the server overwrites the message, which is ten times as slow.
        request = {"seq": position, "no_erase": True}
        try:
            await self._api.call(f"STREAM.MSG.DELETE.{names.AGENT}", request)
        except ApiError as error:  # its codes do not tell "already deleted" from a failure
            if await self._message({"seq": position}) is not None:
                raise Unavailable(f"the broker kept message {position}: {error}") from error

    async def _call(self, verb: str, request: dict[str, Any]) -> dict[str, Any]:
        with as_port_errors():
            return await self._api.call(f"{verb}.{names.AGENT}", request)

    async def _from_leader(self, request: dict[str, Any]) -> Sequence[StreamMessage]:
        one = await self._message(request, QUEUED_READ_TIMEOUT_S)
        return [] if one is None else [one]

    async def _message(
        self, request: dict[str, Any], wait_s: float = CALL_TIMEOUT_S
    ) -> StreamMessage | None:
        with as_port_errors():
            return await self._api.message(names.AGENT, request, wait_s)


def marked(subject: str, prefix: str) -> tuple[str, str]:
    """The topic and the digest of the mailbox that a marker's subject names."""
    topic, _, digest = subject[len(prefix) :].rpartition(".")
    return topic, digest

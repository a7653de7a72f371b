"""The state that all clients of the in-memory broker share."""

import asyncio
import re
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from typing import Final, Protocol

from actors.delivery import Delivery, Mailbox
from actors.ports import NoMailbox, Receipt, TooLarge
from crewlet import topics
from crewlet.broker.memory.blobs import StoredBlobs
from crewlet.broker.memory.broadcast import MemoryBroadcasts
from crewlet.broker.memory.log import MAX_RETAINED, MemoryLog, RetainedMessage
from crewlet.broker.memory.mailbox import MailboxMessage, MemoryMailbox
from crewlet.broker.memory.requests import MemoryRequestReply
from crewlet.broker.memory.state_logs import MemoryLogs
from crewlet.broker.memory.store import MemoryBuckets
from crewlet.broker.port import DeadLetter
from crewlet.broker.subjects import (
    checked_pattern,
    is_seat_mailbox,
    mailbox_of,
    matches,
    namespace_of,
    no_mailbox,
)
from crewlet.events.envelope import MAX_EVENT_BYTES

REASON_BYTES: Final = 2048
"""Longest reason of a dead letter. With it, the headers still fit beside the largest message."""

_BREAKS: Final = re.compile(r"[\x00-\x1f\x7f]+")

_EPOCH: Final = datetime(2026, 1, 1, tzinfo=UTC)


class SeatListener(Protocol):
    """Receives what JetStream tells a client through announcements."""

    def on_message(self, topic: str) -> None: ...

    def on_deleted(self, topic: str) -> None: ...


class MemoryServer:
    """Mailboxes, retained messages, dead letters and buckets. No method waits.

    `now` is the wall clock that dates messages. By default it is the loop's time counted from a
    fixed day, so that runs on a virtual loop are repeatable.
    """

    def __init__(
        self, *, now: Callable[[], datetime] | None = None, ack_window_s: float | None = None
    ) -> None:
        self._ack_window_s = ack_window_s
        self.broadcast = MemoryBroadcasts()
        self.questions = MemoryRequestReply()
        self.shelves = MemoryBuckets()  # the buckets of the coordination store
        self.listeners: list[SeatListener] = []
        """The clients that are told of new messages and of deleted mailboxes of seats."""
        self._now = now or _loop_datetime
        self.logs = MemoryLogs(self._now)
        self.blobs = StoredBlobs()
        self._log = MemoryLog()
        self._mailboxes: dict[str, dict[str, MemoryMailbox]] = {}
        self._dead_letters: dict[str, DeadLetter] = {}
        self._down = False
        self.returns = 0
        """How often the server has come back after being `down`."""

    @property
    def down(self) -> bool:
        """While set, requests raise Unavailable and waiting fetches get nothing. Retry delays and
        ack windows keep running."""
        return self._down

    @down.setter
    def down(self, down: bool) -> None:
        if self._down and not down:
            self.logs.interrupt()
            self.returns += 1
        self._down = down
        if down:
            self.questions.cut()
        for box in self._all_mailboxes():
            box.served = not down
            box.serve()
        if not down:
            self.shelves.came_up()

    def restart(self) -> None:
        """Kill the broker and restart it at once. It loses what JetStream keeps only in memory: the
        redelivery queues, and the ids of messages that every group has settled."""
        self.down = True
        held: dict[str, set[int]] = {}
        for box in self._all_mailboxes():
            box.restarted()
            held.setdefault(topics.namespace(box.mailbox.topic), set()).update(box.positions)
        self._log.restarted(held)
        self.logs.restarted()
        self.down = False

    def ensure(self, mailbox: Mailbox) -> bool:
        """Create the mailbox if it is missing, and return whether it was created.

        It starts empty, even if earlier messages of its topic are retained.
        """
        if not mailbox.group:
            raise ValueError(f"a mailbox on {mailbox.topic} needs a group")
        self._log.of(mailbox.topic)  # raises for an invalid namespace
        boxes = self._mailboxes.setdefault(mailbox.topic, {})
        if mailbox.group in boxes:
            boxes[mailbox.group].looked_at()  # JetStream drops ended fetches at such a request
            return False
        boxes[mailbox.group] = MemoryMailbox(mailbox, self._ack_window_s)
        return True

    def mailbox(self, mailbox: Mailbox) -> MemoryMailbox:
        """Return the mailbox, or raise NoMailbox."""
        box = self.find(mailbox)
        if box is None:
            raise NoMailbox(f"the mailbox {mailbox} does not exist: ensure it first")
        box.looked_at()
        return box

    def find(self, mailbox: Mailbox) -> MemoryMailbox | None:
        return self._mailboxes.get(mailbox.topic, {}).get(mailbox.group)

    def groups(self, topic: str) -> list[str]:
        return list(self._mailboxes.get(topic, ()))

    def matching(self, pattern: str) -> list[MemoryMailbox]:
        """Mailboxes whose topic matches, sorted by topic and group."""
        checked_pattern(pattern)
        for box in self._all_mailboxes():
            box.looked_at()
        found = [box for box in self._all_mailboxes() if matches(pattern, box.mailbox.topic)]
        return sorted(found, key=lambda box: box.mailbox)

    def delete(self, mailbox: Mailbox) -> bool:
        """Delete a mailbox and its messages. False if it did not exist."""
        box = self._mailboxes.get(mailbox.topic, {}).pop(mailbox.group, None)
        if box is None:
            return False
        box.close()
        for listener in self.listeners if is_seat_mailbox(mailbox) else ():
            listener.on_deleted(mailbox.topic)
        return True

    def publish(self, topic: str, body: bytes, message_id: str) -> Receipt:
        """Store a message in every mailbox of the topic, unless its id is a recent duplicate."""
        namespace = self._log.of(topic)
        if len(body) > MAX_EVENT_BYTES:
            raise TooLarge(f"{len(body)} bytes on {topic}: the limit is {MAX_EVENT_BYTES}")
        if not self._mailboxes.get(topic) and mailbox_of(topic) is not None:
            raise no_mailbox(topic)
        known = namespace.known(message_id, _loop_seconds())
        if known is not None:
            return Receipt(known, duplicate=True)
        position = namespace.append(topic, message_id, body, _loop_seconds())
        mail = MailboxMessage(position, message_id, body, self._now())
        for box in self._mailboxes.get(topic, {}).values():
            box.put(mail)
        for listener in self.listeners:
            listener.on_message(topic)
        self.broadcast.tell(topic, body)
        return Receipt(mail.position)

    def recent(self, pattern: str, most: int) -> list[tuple[str, bytes]]:
        """The newest `most` retained messages of the pattern, oldest first."""
        namespace_of(pattern)
        kept = self._log.of(_sample_topic(pattern)).retained(_loop_seconds())
        found = [(one.topic, one.body) for one in kept if matches(pattern, one.topic)]
        return found[-most:] if most > 0 else []

    def events(self) -> list[RetainedMessage]:
        return self._log.of(_sample_topic(topics.EVENTS)).retained(_loop_seconds())

    def erase_events(self, positions: set[int]) -> None:
        self._log.of(_sample_topic(topics.EVENTS)).erase(positions)

    def bury(self, delivery: Delivery, reason: str) -> None:
        """Store a dead letter, once however often it is called for the same message."""
        topic = topics.dead_letter(delivery.mailbox)
        message_id = f"{topics.digest(delivery.mailbox)}:{delivery.position}"
        namespace = self._log.of(topic)
        if namespace.known(message_id, _loop_seconds()) is not None:
            return
        position = namespace.append(topic, message_id, delivery.body, _loop_seconds())
        self._dead_letters[str(position)] = DeadLetter(
            id=str(position),
            mailbox=delivery.mailbox,
            reason=_one_line(reason),
            deliveries=delivery.count or 0,
            at=self._now(),
            message_id=delivery.message_id,
            body=delivery.body,
        )
        if len(self._dead_letters) > MAX_RETAINED:
            del self._dead_letters[next(iter(self._dead_letters))]
        self.broadcast.tell(topic, delivery.body)

    def letters(self) -> list[DeadLetter]:
        """Dead letters, oldest first."""
        return list(self._dead_letters.values())

    def letter(self, id: str) -> DeadLetter | None:
        return self._dead_letters.get(id)

    def drop_letter(self, id: str) -> bool:
        return self._dead_letters.pop(id, None) is not None

    def _all_mailboxes(self) -> Iterator[MemoryMailbox]:
        for boxes in self._mailboxes.values():
            yield from boxes.values()


def _one_line(reason: str) -> str:
    """Shorten a reason, which may be a traceback, to one line that fits a header."""
    flat = _BREAKS.sub(" ", reason).strip().encode(errors="replace")
    return flat[:REASON_BYTES].decode(errors="ignore")


def _sample_topic(pattern: str) -> str:
    """A topic of the pattern's namespace."""
    return pattern.replace("*", "x").replace(">", "x")


def _loop_seconds() -> float:
    return asyncio.get_running_loop().time()


def _loop_datetime() -> datetime:
    return _EPOCH + timedelta(seconds=_loop_seconds())

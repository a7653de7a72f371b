"""Stores, lists and deletes dead letters: messages that a mailbox has given up on.

They are all in one stream. Each has the message's body, and headers that say where it failed and
why. A dead letter's id is its sequence in that stream. A `LetterCursor` has a sequence, and the
time at which it was stored.
"""

import re
from collections import Counter
from collections.abc import AsyncGenerator, Sequence
from datetime import timedelta
from typing import Any, Final

import msgspec
from msgspec import structs

from actors.delivery import Delivery, Mailbox
from actors.ports import Unavailable
from crewlet import topics
from crewlet.broker.dead_letter_reads import (
    Counts,
    EventHead,
    LetterCursor,
    LetterHead,
    cursor_of,
    event_head,
    head_of,
)
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.header_reader import SIZE, HeaderReader
from crewlet.broker.jetstream.pull import ID_HEADER
from crewlet.broker.jetstream.stream_reader import History
from crewlet.broker.jetstream.wire.api import Api, ApiError, StreamMessage, timestamp
from crewlet.broker.port import DeadLetter

TOPIC: Final = "Crewlet-Topic"
GROUP: Final = "Crewlet-Group"
REASON: Final = "Crewlet-Reason"
DELIVERIES: Final = "Crewlet-Deliveries"
MESSAGE_ID: Final = "Crewlet-Message-Id"
EVENT: Final = "Crewlet-Event"
"""The `EventHead` as JSON. A dead letter without this header is listed by reading its body."""

REASON_BYTES: Final = 2048
EVENT_BYTES: Final = 4096
STORE_TIMEOUT_S: Final = 5.0

_BREAKS: Final = re.compile(r"[\x00-\x1f\x7f]+")


class DeadLetters:
    """The dead letters of all mailboxes, in the order in which they were stored."""

    def __init__(self, api: Api, history: History) -> None:
        self._api = api
        self._history = history
        self._headers = HeaderReader(api)

    async def store(self, delivery: Delivery, reason: str) -> None:
        """Store the body unchanged. A repeated call uses the same id, so it stores nothing new."""
        await self._api.ask(
            topics.dead_letter(delivery.mailbox),
            delivery.body,
            headers=_headers(delivery, reason),
            wait_s=STORE_TIMEOUT_S,
        )

    async def newest(self, limit: int) -> Sequence[DeadLetter]:
        """The newest `limit`, newest first."""
        stored = await self._history.last(names.DLQ, topics.ALL_DEAD_LETTERS, limit)
        return [letter for one in reversed(stored) if (letter := _letter(one)) is not None]

    async def last(self) -> LetterCursor | None:
        """Return the cursor of the newest dead letter, or None if there is none."""
        state = await self._state()
        if not state["messages"]:
            return None
        return LetterCursor(state["last_seq"], timestamp(state["last_ts"]))

    async def after(self, cursor: LetterCursor | None) -> AsyncGenerator[DeadLetter]:
        """The dead letters after `cursor`, or all if that is None, oldest first."""
        start = 1 if cursor is None else await self._first_after(cursor)
        async for page in self._history.since(names.DLQ, topics.ALL_DEAD_LETTERS, start):
            for letter in filter(None, map(_letter, page)):
                if cursor is None or not cursor.covers(cursor_of(letter)):
                    yield letter

    async def _first_after(self, cursor: LetterCursor) -> int:
        """Return the first sequence that may have been stored after `cursor`.

        It searches by time too, because a stream that was recreated or has lost its end gives out
        the same sequences again.
        """
        later = cursor.at + timedelta(microseconds=1)
        by_time, _ = await self._history.page(names.DLQ, topics.ALL_DEAD_LETTERS, later, 1)
        return min([cursor.position + 1, *(one.sequence for one in by_time)])

    async def heads(self, limit: int, topic: str) -> Sequence[LetterHead]:
        """Return the newest `limit` dead letters without their bodies, newest first.

        With a `topic`, only its dead letters count. They may be far apart, so the search starts
        further back each time until it has enough.
        """
        state = await self._state()
        if limit <= 0 or not state["messages"]:
            return []
        pattern = topics.dead_letters_of(topic) if topic else topics.ALL_DEAD_LETTERS
        span = limit
        while True:
            start = max(state["last_seq"] - span + 1, 1)
            stored = await self._headers.read(names.DLQ, pattern, start)
            if len(stored) >= limit or start <= state["first_seq"]:
                break
            span *= 8
        after = stored[-1].sequence if stored else start - 1
        stored += await self._from_leader(pattern, after, state["last_seq"])
        heads = [await self._head(one) for one in reversed(stored[-limit:])]
        return [head for head in heads if head is not None]

    async def _from_leader(self, pattern: str, after: int, last: int) -> list[StreamMessage]:
        """Return the matches after the sequence `after` and up to `last`, with their bodies.

        In a cluster, the headers may have come from a replica that lacks the newest messages.
        """
        found = []
        while after < last:
            one = await self._api.message(names.DLQ, {"seq": after + 1, "next_by_subj": pattern})
            if one is None:
                break
            found.append(one)
            after = one.sequence
        return found

    async def _head(self, stored: StreamMessage) -> LetterHead | None:
        letter = _letter(stored)
        if letter is None:
            return None
        if SIZE not in stored.headers:  # it has come with its body
            return head_of(letter)
        if EVENT not in stored.headers:
            whole = await self.get(letter.id)
            return None if whole is None else head_of(whole)
        event = msgspec.json.decode(stored.headers[EVENT], type=EventHead)
        return structs.replace(head_of(letter), size=int(stored.headers[SIZE]), event=event)

    async def count(self) -> Counts:
        state = await self._state(subjects_filter=topics.ALL_DEAD_LETTERS)
        by_seat: Counter[str] = Counter()
        for subject, count in state.get("subjects", {}).items():
            by_seat[topics.seat_of_dead_letter(subject) or ""] += count
        return Counts(dict(by_seat), timestamp(state["first_ts"]) if by_seat else None)

    async def _state(self, **request: str) -> dict[str, Any]:
        info = await self._api.call(f"STREAM.INFO.{names.DLQ}", request)
        return dict(info["state"])

    async def get(self, id: str) -> DeadLetter | None:
        if not _is_id(id):
            return None
        stored = await self._api.message(names.DLQ, {"seq": int(id)})
        return _letter(stored) if stored is not None else None

    async def drop(self, id: str) -> bool:
        if await self.get(id) is None:
            return False
        try:
            await self._api.call(f"STREAM.MSG.DELETE.{names.DLQ}", {"seq": int(id)})
        except ApiError as error:
            if await self.get(id) is None:
                return False  # another client deleted it first
            raise Unavailable(f"the dead letter {id} stays: {error}") from error
        return True


def _headers(delivery: Delivery, reason: str) -> dict[str, str]:
    mailbox = delivery.mailbox
    # A position is never reused, so with the mailbox it identifies the dead letter.
    death = f"dead-{topics.digest(mailbox)}-{delivery.position}"
    headers = {
        ID_HEADER: f"{death}-{_line(delivery.message_id)}",
        TOPIC: _line(mailbox.topic),
        GROUP: _line(mailbox.group),
        REASON: _line(reason),
        DELIVERIES: str(delivery.count or 0),
        MESSAGE_ID: _line(delivery.message_id),
    }
    event = msgspec.json.encode(event_head(delivery.body))
    if len(event) <= EVENT_BYTES:
        headers[EVENT] = event.decode()
    return headers


def _line(text: str) -> str:
    """Make one bounded line for a header: a reason may hold a traceback, and an id any text."""
    flat = _BREAKS.sub(" ", text).strip().encode(errors="replace")
    return flat[:REASON_BYTES].decode(errors="ignore")


def _is_id(id: str) -> bool:
    return id.isascii() and id.isdigit() and 0 < int(id) < 2**63


def _letter(stored: StreamMessage) -> DeadLetter | None:
    """The dead letter; None for a message that crewlet did not store."""
    headers = stored.headers
    if TOPIC not in headers or GROUP not in headers:
        return None
    deliveries = headers.get(DELIVERIES, "")
    return DeadLetter(
        id=str(stored.sequence),
        mailbox=Mailbox(topic=headers[TOPIC], group=headers[GROUP]),
        reason=headers.get(REASON, ""),
        deliveries=int(deliveries) if deliveries.isdigit() else 0,
        at=stored.at,
        message_id=headers.get(MESSAGE_ID, ""),
        body=stored.body,
    )

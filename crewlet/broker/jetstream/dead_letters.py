"""Stores, lists and deletes dead letters."""

from __future__ import annotations

import re
from collections.abc import AsyncGenerator, Sequence
from datetime import UTC, datetime
from typing import Final

from actors.delivery import Delivery, Mailbox
from actors.ports import Unavailable
from crewlet import topics
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.api import Api, ApiError, Stored
from crewlet.broker.jetstream.pull import ID_HEADER
from crewlet.broker.jetstream.stream_reader import History
from crewlet.broker.port import DeadLetter

TOPIC: Final = "Crewlet-Topic"
GROUP: Final = "Crewlet-Group"
REASON: Final = "Crewlet-Reason"
DELIVERIES: Final = "Crewlet-Deliveries"
MESSAGE_ID: Final = "Crewlet-Message-Id"

REASON_BYTES: Final = 2048
STORE_S: Final = 5.0

_BREAKS: Final = re.compile(r"[\x00-\x1f\x7f]+")


class DeadLetters:
    """The dead letters of all mailboxes, in the order in which they were stored."""

    def __init__(self, api: Api, history: History) -> None:
        self._api = api
        self._history = history

    async def store(self, delivery: Delivery, reason: str) -> None:
        """Store the body unchanged. A repeated call uses the same id, so it stores nothing new."""
        await self._api.ask(
            topics.dead_letter(delivery.mailbox),
            delivery.body,
            headers=_headers(delivery, reason),
            wait_s=STORE_S,
        )

    async def newest(self, limit: int) -> Sequence[DeadLetter]:
        """The newest `limit`, newest first."""
        stored = await self._history.last(names.DLQ, topics.ALL_DEAD_LETTERS, limit)
        return [letter for one in reversed(stored) if (letter := _letter(one)) is not None]

    async def oldest_first(self) -> AsyncGenerator[DeadLetter]:
        start = datetime.fromtimestamp(0, UTC)
        async for page in self._history.since(names.DLQ, topics.ALL_DEAD_LETTERS, start):
            for letter in filter(None, map(_letter, page)):
                yield letter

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
    return {
        ID_HEADER: f"{death}-{_line(delivery.message_id)}",
        TOPIC: _line(mailbox.topic),
        GROUP: _line(mailbox.group),
        REASON: _line(reason),
        DELIVERIES: str(delivery.count or 0),
        MESSAGE_ID: _line(delivery.message_id),
    }


def _line(text: str) -> str:
    """Make one bounded line for a header: a reason may hold a traceback, and an id any text."""
    flat = _BREAKS.sub(" ", text).strip().encode(errors="replace")
    return flat[:REASON_BYTES].decode(errors="ignore")


def _is_id(id: str) -> bool:
    return id.isascii() and id.isdigit() and 0 < int(id) < 2**63


def _letter(stored: Stored) -> DeadLetter | None:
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

"""Writes conversation logs as release 0.2.0 did, with a key for each row."""

import secrets

import msgspec

from crewlet.agents.conversation.log_store import FencedValues, decoded, digest_of, encoded
from crewlet.agents.conversation.rows import Start
from crewlet.agents.conversation.transcripts.service import Transcripts
from crewlet.agents.conversation.transcripts.upgrade import Head, OldLog
from crewlet.broker.coordination.store import CONVERSATIONS


class Format2Log:
    def __init__(self, store, handle, conversation):
        self._store = store
        self._handle = handle
        self._conversation = conversation
        self._head_key = f"{handle}.head.{digest_of(conversation.encode())}"
        self.log_id = secrets.token_hex(12)
        self.last = 0

    async def read(self):
        if (entry := await self._store.get(CONVERSATIONS, self._head_key)) is None:
            return []
        head = msgspec.json.decode(entry.value, type=Head)
        if (latest := await OldLog(self._store, self._handle, head).latest()) is None:
            return []
        self.log_id, self.last = head.log_id, latest.last
        return decoded(latest.first, map(bytes, latest.rows))

    async def attempts(self, ids):
        return []

    async def append(self, *rows):
        for row in rows:
            self.last += 1
            key = f"{self._handle}.rows.{self.log_id}.{self.last}"
            await FencedValues(self._store, CONVERSATIONS).create(key, encoded(row))
            if isinstance(row, Start):
                head = Head(
                    conversation=self._conversation, log_id=self.log_id, start=self.last, at=row.at
                )
                await self._store.put(CONVERSATIONS, self._head_key, encoded(head))


class Format2Logs(Transcripts):
    async def open(self, handle, conversation, fence, event_ids=()):
        return Format2Log(self.store, handle, conversation)

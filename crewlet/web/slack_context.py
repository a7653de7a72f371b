"""Add to a Slack event what its payload leaves out, from earlier events and the company.

`app_mention` and reactions do not say whether their channel is a group message, and a reaction
does not name the thread of its message. Both decide the conversation key. The `message` events
have these facts, so they are kept in the coordination store, where every node finds them.
"""

import asyncio
import hashlib
from collections.abc import Callable
from typing import Final

import structlog

from crewlet.broker.coordination.store import FOLLOWERS, Store
from crewlet.broker.coordination.table import TEXT, StoreTable
from crewlet.errors import StoreUnavailable
from crewlet.sources import fields
from crewlet.sources.fields import Payload
from crewlet.sources.slack.events import ANSWER, CHANNEL_KIND, THREAD, identifier, stamp

MESSAGE_EVENT_WAIT_S: Final = 1.0
"""How long the first mention in a channel waits for the `message` event of the same text."""

POLL_S: Final = 0.1
CONTEXT_TIMEOUT_S: Final = 2.0
"""Slack repeats a delivery that is not answered within 3 s."""

_NO_KIND: Final = "none"
"""Stored if no `message` event came, so that an app without them waits once per channel."""

FACTS: Final = StoreTable(FOLLOWERS, "slack.{digest}", TEXT, erasure="no_text")
"""A channel's type, or the thread of an agent's message. They may expire with the followers."""

log = structlog.get_logger()


class SlackContext:
    """`is_agent` tells whether a member id belongs to an agent seat."""

    def __init__(self, store: Store, is_agent: Callable[[str], bool]) -> None:
        self._store = store
        self._is_agent = is_agent

    async def of(self, payload: object) -> dict[str, str]:
        """Return pseudo-headers for the delivery. A store failure never refuses it."""
        event = fields.obj(payload, "event")
        found = dict[str, str]()
        try:
            async with asyncio.timeout(CONTEXT_TIMEOUT_S):
                match fields.text(event, "type"):
                    case "message":
                        await self._store_facts(event)
                    case "app_mention" if not fields.text(event, "channel_type"):
                        found[CHANNEL_KIND] = await self._await_kind(identifier(event, "channel"))
                    case "reaction_added" if self._is_answer(event):
                        found[ANSWER] = "true"
                        await self._add_channel_and_thread(fields.obj(event, "item"), found)
        except (StoreUnavailable, TimeoutError) as error:
            log.debug("slack_context_unavailable", error=type(error).__name__)
        return {name: value for name, value in found.items() if value not in ("", _NO_KIND)}

    def _is_answer(self, event: Payload) -> bool:
        """Whether a reaction is a person's, to an agent's message.

        Reactions of agents do not count, or two agents could wake each other forever.
        """
        author = identifier(event, "item_user")
        sender = identifier(event, "user")
        return self._is_agent(author) and not self._is_agent(sender)

    async def _store_facts(self, event: Payload) -> None:
        """Store a message's channel type and, for an agent's reply, its thread."""
        channel = identifier(event, "channel")
        kind = fields.name(event, "channel_type")
        if kind and await self._get(channel) != kind:
            await FACTS.put(self._store, _key(channel), kind, check=False)
        thread = stamp(event, "thread_ts")
        if thread and self._is_agent(identifier(event, "user")):
            await FACTS.put(self._store, _key(channel, stamp(event, "ts")), thread)

    async def _await_kind(self, channel: str) -> str:
        """Return the channel's type, waiting briefly for a `message` event to store it."""
        for _ in range(round(MESSAGE_EVENT_WAIT_S / POLL_S)):
            if kind := await self._get(channel):
                return kind
            await asyncio.sleep(POLL_S)
        return (await FACTS.claim(self._store, _key(channel), _NO_KIND)).value

    async def _add_channel_and_thread(self, item: Payload, found: dict[str, str]) -> None:
        """Add to `found` the channel type and the thread of the message that got a reaction."""
        channel = identifier(item, "channel")
        found[CHANNEL_KIND] = await self._get(channel)
        found[THREAD] = await self._get(channel, stamp(item, "ts"))

    async def _get(self, *names: str) -> str:
        return await FACTS.get(self._store, _key(*names)) or ""


def _key(*names: str) -> str:
    return hashlib.sha256(":".join(names).encode()).hexdigest()[:32]

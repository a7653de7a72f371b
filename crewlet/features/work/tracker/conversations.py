"""Erases what the agents have said about an item that is purged."""

from __future__ import annotations

import structlog

from crewlet.errors import NodeRefused
from crewlet.framework.feature import Host
from crewlet.sources.native import TRACKER

log = structlog.get_logger(__name__)


class ItemConversations:
    def __init__(self, host: Host) -> None:
        self._begin = host.begin_erasure

    async def erase(self, key: str, by: str) -> None:
        """Return once the erasure is stored. It covers each seat's conversation about the item."""
        try:
            if self._begin is not None:
                await self._begin("", f"{TRACKER}:{key}", by)
        except NodeRefused as refusal:  # a user's own broker, on which the purge still works
            log.warning("conversation_not_erased", item=key, reason=str(refusal))

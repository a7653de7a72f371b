"""Erases what the agents have said about an item that is purged, and lists a chat's items."""

from collections.abc import Iterable

import structlog

from crewlet.broker.queue.decode import CHAT
from crewlet.common.task_status import Kept
from crewlet.common.wording import argument
from crewlet.errors import NodeRefused
from crewlet.framework.erasure import Eraser
from crewlet.framework.feature import Host
from crewlet.sources.native import TRACKER
from crewlet.storage.event_store.scope import Scope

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


class CopiedItems(Eraser):
    """Lists the items that a person has made from an erased chat. They stay."""

    def __init__(self, host: Host) -> None:
        self._logs = host.state_logs

    async def kept(self, scope: Scope) -> Iterable[Kept]:
        from crewlet.features.work.tracker.reads.copied import COPIED_FROM, Chat  # rarely needed

        if not scope.handle or all(one.name != COPIED_FROM.domain for one in self._logs.domains()):
            return ()
        chat = Chat(f"{scope.handle}/{scope.conversation.removeprefix(CHAT)}")
        keys = (await self._logs.read(COPIED_FROM, chat, surface="operator")).value
        return [Kept(f"the item {key}", f"crewlet work purge {argument(key)}") for key in keys]

"""Keeps the order of a conversation whose messages have waited for an erasure. No I/O.

Such a message returns to the inbox as a retry, so that other conversations pass. A newer message of
its own conversation could then pass it too.
"""

from collections.abc import Sequence
from typing import Final

from actors.delivery import ReceivedMessage

FORGET_S: Final = 3600.0
"""After this time, messages that have not returned are forgotten, as when their seat has moved."""


class SetAside:
    """The messages that are set aside. Each must be given the same delay."""

    def __init__(self) -> None:
        self._since: dict[tuple[str, str], dict[int, float]] = {}
        """For each seat and conversation, when each message was last set aside, by its position."""

    def add(self, handle: str, messages: Sequence[ReceivedMessage], now: float) -> None:
        if conversation := messages[0].conversation:
            since = self._since.pop((handle, conversation), {})
            since.update((one.delivery.position, now) for one in messages)
            self._since[handle, conversation] = since
            while max(self._since[oldest := next(iter(self._since))].values()) < now - FORGET_S:
                del self._since[oldest]

    def take_back(self, handle: str, messages: Sequence[ReceivedMessage]) -> list[ReceivedMessage]:
        """Note that these messages are here. Return those that must wait for an earlier one."""
        key = (handle, messages[0].conversation)
        if (since := self._since.get(key)) is None:
            return []
        positions = [one.delivery.position for one in messages]
        if returned := [since.pop(one) for one in positions if one in since]:
            # Retries return in order. So one that was set aside before these has been deleted.
            for position in [one for one, at in since.items() if at < min(returned)]:
                del since[position]
        if not since:
            del self._since[key]
            return []
        first = min(since)
        return [one for one in messages if one.delivery.position > first]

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
    """Remembers the messages that wait for an erasure. All must be retried with the same delay."""

    def __init__(self) -> None:
        self._set_aside_at: dict[tuple[str, str], dict[int, float]] = {}
        """For each seat and conversation, when each message was last set aside, by its position."""

    def add(self, handle: str, messages: Sequence[ReceivedMessage], now: float) -> None:
        if conversation := messages[0].conversation:
            times = self._set_aside_at.pop((handle, conversation), {})
            times.update((one.delivery.position, now) for one in messages)
            self._set_aside_at[handle, conversation] = times
            # The conversations are in the order of their last use. Forget the outdated ones.
            while (
                max(self._set_aside_at[oldest := next(iter(self._set_aside_at))].values())
                < now - FORGET_S
            ):
                del self._set_aside_at[oldest]

    def take_back(self, handle: str, messages: Sequence[ReceivedMessage]) -> list[ReceivedMessage]:
        """Note that these messages were delivered again.

        Return those that must wait, because an earlier one is still set aside.
        """
        key = (handle, messages[0].conversation)
        if (times := self._set_aside_at.get(key)) is None:
            return []
        positions = [one.delivery.position for one in messages]
        if returned := [times.pop(one) for one in positions if one in times]:
            # Retries return in order. So one that was set aside before these has been deleted.
            for position in [one for one, at in times.items() if at < min(returned)]:
                del times[position]
        if not times:
            del self._set_aside_at[key]
            return []
        earliest_waiting = min(times)
        return [one for one in messages if one.delivery.position > earliest_waiting]

"""Collects fetched messages into a batch and splits the batch into partitions."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from actors.delivery import BatchOptions, Partition, ReceivedMessage
from actors.machines.signals import Pull

_NEVER = float("inf")

IDLE_WAIT_S: Final = 3600.0
"""Longest wait of an idle fetch. It can be long: a hold recalls the fetch, and the broker client
keeps it alive through outages."""

SUSPECT_AFTER_DELIVERIES: Final = 3
"""A message with more deliveries than this is suspected of crashing the process.

If an attachment begins with such a message, messages run one at a time until one is not suspect. A
crash then cannot use up the deliveries of the rest of a batch.
"""


def partitions(drain: Iterable[ReceivedMessage]) -> Sequence[Partition]:
    """Split a batch by key, and order messages and partitions by timestamp.

    The partition with the oldest message comes first, so that a busy conversation cannot starve a
    waiting one. Messages without a timestamp come last; ties keep the order of arrival.
    """
    by_key: dict[str, list[ReceivedMessage]] = {}
    for message in drain:
        by_key.setdefault(message.key, []).append(message)
    made = [Partition(key, _in_order(messages)) for key, messages in by_key.items()]
    return sorted(made, key=lambda partition: _age(partition.messages[0]))


def _in_order(messages: list[ReceivedMessage]) -> tuple[ReceivedMessage, ...]:
    return tuple(sorted(messages, key=_age) if len(messages) > 1 else messages)


def _age(message: ReceivedMessage) -> float:
    return _NEVER if message.timestamp is None else message.timestamp


class BatchCollector:
    """The messages of the current batch. Messages beyond the cap start the next batch.

    The first pull of an attachment asks for one message. Its delivery count shows whether the
    messages that a dead owner left are safe to batch.
    """

    def __init__(self) -> None:
        self._messages: list[ReceivedMessage] = []
        self._cap = 1
        self._deadline = 0.0
        self._probing = True  # pull one message at a time; see SUSPECT_AFTER_DELIVERIES
        self._asked = 1
        self._full = False  # the batch's first pull got as many as it asked for

    def __len__(self) -> int:
        return len(self._messages)

    def __iter__(self) -> Iterator[ReceivedMessage]:
        return iter(self._messages)

    def begin(self, options: BatchOptions) -> None:
        """Start a new attachment."""
        self._cap = options.cap
        self._probing = True

    def first_pull(self) -> Pull:
        self._asked = 1 if self._probing else self._cap
        return Pull(self._asked, IDLE_WAIT_S)

    def add(self, messages: Sequence[ReceivedMessage], now: float, options: BatchOptions) -> None:
        """Add the result of a pull. The first message fixes the cap and the linger deadline."""
        if not self._messages:
            self._cap = options.cap
            self._deadline = now + options.window_s
            self._full = len(messages) >= self._asked
        self._messages.extend(messages)

    def next_pull(self, now: float) -> Pull | None:
        """Return the next pull for this batch, or None if the batch is complete.

        If the first pull got all that it asked for, more may be waiting: it may have asked for only
        one message, or used an older cap. So another pull follows, even without a linger.
        """
        probing = self._probing
        self._probing = False
        full = self._full
        self._full = False
        if probing and any(
            (message.delivery.count or 1) > SUSPECT_AFTER_DELIVERIES for message in self._messages
        ):
            self._probing = True
            return None
        room = self._cap - len(self._messages)
        if room > 0 and (full or now < self._deadline):
            return Pull(room, max(0.0, self._deadline - now))
        return None

    def take(self) -> Sequence[Partition]:
        """Remove up to the cap of messages and return them as partitions."""
        taken = self._messages[: self._cap]
        self._messages = self._messages[self._cap :]
        return partitions(taken)

    def take_all(self) -> Sequence[Partition]:
        """Remove all messages and return them as partitions, for requeueing."""
        taken = self._messages
        self._messages = []
        return partitions(taken)

"""Positions, recent message ids and retained messages of the in-memory broker."""

from collections import deque
from collections.abc import Mapping, Set
from dataclasses import dataclass, field
from typing import Final

from crewlet import topics

DEDUPE_S: Final = 120.0
"""How long a message id is remembered. It must outlast the retries of a publish."""

DEAD_DEDUPE_S: Final = 3600.0
"""The same for dead letters. If deleting the original fails, it is declared dead again when its ack
window of 30 minutes has ended."""

MAX_RETAINED: Final = 10_000
"""Most retained messages of a namespace. The newest are kept."""

AGE_S: Final = {
    topics.namespace_of_pattern(topics.EVENTS): 30 * 24 * 3600.0,
    topics.namespace_of_pattern(topics.CONFIG): 3600.0,
}
"""Namespaces that retain messages, and for how long (tests/contract.md 29, 30)."""

_DEAD: Final = topics.namespace_of_pattern(topics.DEAD_LETTERS)


@dataclass(frozen=True, slots=True)
class RetainedMessage:
    """A message that was published on a retained namespace."""

    topic: str
    position: int
    message_id: str
    body: bytes
    at: float


@dataclass(slots=True)
class Namespace:
    """A namespace of topics, with its own positions and its own duplicate window."""

    age_s: float | None = None
    dedupe_s: float = DEDUPE_S
    _last: int = 0
    _seen: dict[str, tuple[int, float]] = field(default_factory=dict)
    _retained: deque[RetainedMessage] = field(default_factory=lambda: deque(maxlen=MAX_RETAINED))

    def known(self, message_id: str, now: float) -> int | None:
        """Position of the message that was published under this id within the window, or None."""
        while self._seen:
            oldest, (_, at) = next(iter(self._seen.items()))
            if now - at < self.dedupe_s:
                break
            del self._seen[oldest]
        seen = self._seen.get(message_id) if message_id else None
        return None if seen is None else seen[0]

    def append(self, topic: str, message_id: str, body: bytes, now: float) -> int:
        """Assign the next position to a message, and keep it if the namespace retains."""
        self._last += 1
        if message_id:
            self._seen[message_id] = (self._last, now)
        if self.age_s is not None:
            self._retained.append(RetainedMessage(topic, self._last, message_id, body, now))
        return self._last

    def restarted(self, held: Set[int]) -> None:
        """Forget the ids of messages that are not `held`, as JetStream does at a restart."""
        if self.age_s is None:
            self._seen = {id: seen for id, seen in self._seen.items() if seen[0] in held}

    def erase(self, positions: Set[int]) -> None:
        kept = (one for one in self._retained if one.position not in positions)
        self._retained = deque(kept, maxlen=MAX_RETAINED)

    def retained(self, now: float) -> list[RetainedMessage]:
        """The retained messages that have not expired, oldest first."""
        while self.age_s is not None and self._retained:
            if now - self._retained[0].at < self.age_s:
                break
            self._retained.popleft()
        return list(self._retained)


class MemoryLog:
    """All namespaces. Each is created at its first use."""

    def __init__(self) -> None:
        self._namespaces: dict[str, Namespace] = {}

    def of(self, topic: str) -> Namespace:
        """The namespace of a topic or pattern. Raises ValueError if it names none."""
        name = topics.namespace(topic)
        if name not in self._namespaces:
            self._namespaces[name] = Namespace(
                age_s=AGE_S.get(name),
                dedupe_s=DEAD_DEDUPE_S if name == _DEAD else DEDUPE_S,
            )
        return self._namespaces[name]

    def restarted(self, held: Mapping[str, Set[int]]) -> None:
        """Apply a broker restart. `held` has the stored positions of each namespace. Dead letters
        stay stored, so their ids are kept."""
        for name, namespace in self._namespaces.items():
            if name != _DEAD:
                namespace.restarted(held.get(name, frozenset()))

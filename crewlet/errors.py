"""The exception hierarchy. Each class has a stable `code` and a `blame`:

- caller: the input is wrong, so a retry does not help.
- peer: a dependency did not answer or refused, so a retry may help.
- node: this process is in the wrong state for the request.
"""

from __future__ import annotations

from typing import ClassVar, Literal

Blame = Literal["caller", "peer", "node"]


class CrewletError(Exception):
    """Base class. `code` is stable and machine-readable; the message names a remedy."""

    code: ClassVar[str] = "error"
    blame: ClassVar[Blame] = "node"


class ConfigError(CrewletError):
    """A company file or node file is invalid. None of it was loaded."""

    code = "config"
    blame = "caller"


class CorruptEvent(CrewletError, ValueError):
    """The bytes are not a valid event."""

    code = "corrupt_event"
    blame = "caller"


class PublishUnknown(CrewletError):
    """The broker did not confirm that it stored the event. A retry with the same id is safe."""

    code = "unknown"
    blame = "peer"

    def __init__(self, message_id: str, topic: str, waited_s: float) -> None:
        super().__init__(
            f"the broker did not say within {waited_s:.0f} s whether it stored message "
            f"{message_id} on {topic}; publishing it again under this id is safe"
        )
        self.message_id = message_id


class StoreUnavailable(CrewletError):
    """The coordination store did not answer, so the result of the operation is unknown."""

    code = "store_unavailable"
    blame = "peer"


class StorageFull(CrewletError):
    """The broker's disk has no room for a new message, which was not stored."""

    code = "storage_full"
    blame = "peer"


class BrokerRefused(CrewletError):
    """The broker is unusable: a limit is too small, or another process holds its store."""

    code = "broker_refused"
    blame = "peer"


class NodeRefused(CrewletError):
    """The node refuses to start or to act, for example because its data folder is in use."""

    code = "node_refused"
    blame = "node"


class TurnStopped(CrewletError):
    """An operator asked the turn to stop. A handler lets it propagate to end the turn."""

    code = "turn_stopped"
    blame = "caller"


class AskRefused(CrewletError):
    """The seat may not ask this question. A retry does not help."""

    code = "ask_refused"
    blame = "caller"


class ReplyRefused(CrewletError):
    """The channel of an answer is closed, unknown, or belongs to another seat."""

    code = "reply_refused"
    blame = "caller"

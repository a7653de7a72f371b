"""What a broker reports about its own server and its background work."""

from collections.abc import Callable
from datetime import datetime
from typing import Final, Protocol, runtime_checkable

from msgspec import Struct

from crewlet.common.chores import Chores, Failure

STORAGE_FULL: Final = "storage_full"
SERVER_DOWN: Final = "broker_down"


class Trouble(Struct, frozen=True):
    """Why the server cannot take new messages. `summary` is safe to show to any HTTP client;
    `detail` names the folder and the remedy."""

    code: str
    summary: str
    detail: str

    def __str__(self) -> str:
        return f"{self.summary}: {self.detail}"


class Damage(Struct, frozen=True):
    """What was found damaged in the server's files. The file `report` has the same `lines`."""

    lines: tuple[str, ...]
    since: datetime
    report: str


@runtime_checkable
class HasOwnServer(Protocol):
    """A broker with a server of its own.

    `on_failure(reason)` is called once if the server cannot be restarted. `linger_s` is how long
    `stop` keeps the server running after the client has left."""

    on_failure: Callable[[str], None]
    linger_s: float

    def trouble(self) -> Trouble | None:
        """Return the current trouble. Cheap enough to call for each delivery."""


def trouble_of(broker: object) -> Trouble | None:
    """Return the trouble of the broker's own server; None for a broker without one."""
    trouble: Callable[[], Trouble | None] | None = getattr(broker, "trouble", None)
    return None if trouble is None else trouble()


def damage_of(broker: object) -> Damage | None:
    """Return the damage that the broker's own server has had; None for a broker without one."""
    damage: Callable[[], Damage | None] | None = getattr(broker, "damage", None)
    return None if damage is None else damage()


def failing_chores_of(broker: object) -> list[Failure]:
    """Return the failures of the broker's supervised background jobs.

    The node's chores do not include them, because the broker starts before the node.
    """
    chores: Chores | None = getattr(broker, "chores", None)
    return [] if chores is None else chores.failing()

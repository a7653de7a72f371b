"""What a client needs of one node: a verb's rows, or a `Miss` that says why there are none."""

from __future__ import annotations

import re
from collections.abc import Mapping
from enum import Enum, auto
from typing import Any, Final, Literal, Protocol

from msgspec import Struct

from crewlet.errors import StorageFull

Verb = Literal["send", "answer", "task.show", "task.cancel", "task.delayed"]


class Cause(Enum):
    DOWN = auto()
    """No connection was made."""
    SILENT = auto()
    """The request may have reached the node, and no reply of the node came back."""
    FAILING = auto()
    """The node could not finish the request now."""
    LIMITED = auto()
    """The token is over its rate."""
    UNFIT = auto()
    """This address cannot serve a client, but another one may."""
    REFUSED = auto()
    """The token or an argument is wrong."""
    FULL = auto()
    """The broker's disk has no room."""


class Miss(Struct, frozen=True):
    cause: Cause
    reason: str
    retry_after_s: float = 0.0


TOO_OLD: Final = Miss(Cause.UNFIT, "the node is older than 0.9.0 and lacks this call: upgrade it")

Reply = list[Any] | Miss


class Transport(Protocol):
    """It keeps no connection, so any thread, event loop or forked child can use it."""

    name: str

    def call(self, verb: Verb, args: Mapping[str, Any], within_s: float) -> Reply: ...

    async def acall(self, verb: Verb, args: Mapping[str, Any], within_s: float) -> Reply: ...


_CAUSES: Final = {
    "stopping": Cause.FAILING,
    "too_many": Cause.LIMITED,
    "no_mailbox": Cause.REFUSED,
    "unknown_verb": Cause.UNFIT,
    StorageFull.code: Cause.FULL,
}

_NEW_ARGUMENT: Final = re.compile(r"unknown field (`(?:outsider|delay_s|expires_s)`)")


def miss_of(code: str, message: str, *, temporary: bool, retry_after_s: float = 0.0) -> Miss:
    """Read a node's error. `temporary` is what its exit code or HTTP status says."""
    if code == "bad_args" and "unknown field `id`" in message:  # msgspec's text; no field says it
        return Miss(Cause.UNFIT, "the node is older than 0.5.0 and takes no id: upgrade it")
    if code == "bad_args" and (new := _NEW_ARGUMENT.search(message)):
        return Miss(Cause.UNFIT, f"the node is older than 0.9.0 and takes no {new[1]}: upgrade it")
    if code == "unknown_verb" and "task." in message.partition(";")[0]:
        return TOO_OLD
    cause = _CAUSES.get(code, Cause.FAILING if temporary else Cause.REFUSED)
    return Miss(cause, message, retry_after_s)

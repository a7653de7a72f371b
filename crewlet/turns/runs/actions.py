"""Says in words what the node's own requests for approval ask for. No I/O."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

import msgspec
from msgspec import Struct

from crewlet.turns.runs.publication import publication_of

RAISE: Final = "item.raise_budget"
"""The name of the call that is approved. No tool can have it, because of the dot."""


class Raise(Struct, frozen=True):
    item: str
    from_usd: float
    to_usd: float


def action_of(tool: str, arguments: str) -> str:
    """Empty for the call of another tool, whose arguments a person must see as they are."""
    if asked := publication_of(tool, arguments):
        return asked.action
    if more := raise_of(tool, arguments):
        amounts = f"from {more.from_usd:.12g} to {more.to_usd:.12g} USD"
        return f"raise the budget of {more.item} {amounts}"
    return ""


def raise_of(tool: str, arguments: str) -> Raise | None:
    with suppress(msgspec.DecodeError):
        return msgspec.json.decode(arguments, type=Raise) if tool == RAISE else None
    return None

"""Runs a handler beside its consumer actor, and turns its result or error into an outcome.

The call runs in an asyncio task of its own, so an error in it cannot fail the actor.
"""

import asyncio
from typing import Final, cast

from msgspec import Struct

from actors.delivery import Ack, Defer, Nak, Outcome, PartialOutcome, Partition
from actors.fleet.lease import Fenced
from actors.ports import RunPartition
from actors.system import EffectEnded
from actors.system.running_cell import describe

REASON_LENGTH = 500

_OUTCOMES: Final = (Ack, Nak, Defer, PartialOutcome)


class TurnTag(Struct, frozen=True):
    """Names the effect of one turn: its mailbox, and its number there."""

    box: str
    number: int


async def run_turn(run: RunPartition, partition: Partition) -> Outcome | PartialOutcome:
    """Call the handler inside the effect, so that an error of the call cannot fail the actor."""
    return await run(partition)


def outcome_of(ended: EffectEnded) -> Outcome | PartialOutcome | None:
    """Turn the handler's result into an outcome.

    An exception is a Nak and a cancellation is a Defer. None means that the seat was fenced, so
    nothing may be settled.
    """
    if isinstance(ended.error, Fenced):
        return None
    if isinstance(ended.error, asyncio.CancelledError):
        return Defer(reason="cancelled")
    if ended.error is not None:
        return Nak(reason=describe(ended.error)[:REASON_LENGTH])
    if issubclass(type(ended.value), _OUTCOMES):  # isinstance can run the value's own code
        return cast("Outcome | PartialOutcome", ended.value)
    return Nak(reason=f"the handler returned {type(ended.value).__name__}, not an outcome")

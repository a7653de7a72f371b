"""The record of a finished turn, which the ledger and the reply outbox both read."""

from __future__ import annotations

from datetime import datetime

from msgspec import Struct

from actors.delivery import ReceivedMessage
from crewlet.events import Trace


class CompletedTurn(Struct, frozen=True, kw_only=True):
    """A finished or abandoned turn. `epoch` is that of its seat lease, 0 without one."""

    handle: str
    turn_id: str
    messages: tuple[ReceivedMessage, ...]
    answer: str
    trace: Trace
    at: datetime
    epoch: int = 0

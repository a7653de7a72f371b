"""Encodes the stored state of a branch (`Landing`) as JSON, and reads older rows too. No I/O."""

from __future__ import annotations

import msgspec

from crewlet.features.landing.checks.machine.row import Landing
from crewlet.features.landing.checks.machine.upgrade import upgraded


def encode(row: Landing) -> bytes:
    """An empty `claim` is written too, because upgrade.py knows older rows by its absence."""
    return msgspec.json.encode({**msgspec.to_builtins(row), "claim": row.claim})


def decode(value: bytes) -> Landing:
    """Read a row of this or an earlier release. Raises MsgspecError."""
    fields = msgspec.json.decode(value)
    return upgraded(msgspec.convert(fields, Landing), fields)

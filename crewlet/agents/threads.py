"""The earlier messages of a conversation, as a feature reads them for a seat that is new to it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from datetime import datetime
from typing import TypeAlias

from msgspec import Struct

from crewlet.turns.contract.turn import Turn


class Post(Struct, frozen=True):
    by: str
    at: datetime | None
    text: str


class Thread(Struct, frozen=True):
    """What a conversation had before a turn's events. The oldest post is first."""

    description: str = ""
    posts: Sequence[Post] = ()


class ThreadUnreadable(Exception):
    """The text says why."""


ReadThread: TypeAlias = Callable[[Turn], Awaitable[Thread | None]]
"""Returns None if it has nothing to read for this turn. Raises ThreadUnreadable."""

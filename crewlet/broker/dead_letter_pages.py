"""Reads all dead letters, however many there are."""

from __future__ import annotations

import sys
from collections.abc import AsyncGenerator, AsyncIterator
from typing import Protocol, runtime_checkable

from crewlet.broker.port import CompanyBroker, DeadLetter


@runtime_checkable
class PagesDeadLetters(Protocol):
    """An optional part of `CompanyBroker`, for one whose `dead_letters` has a limit of its own."""

    def all_dead_letters(self) -> AsyncIterator[DeadLetter]:
        """The oldest first."""


async def all_dead_letters(broker: CompanyBroker) -> AsyncGenerator[DeadLetter]:
    """Yield the oldest first."""
    if isinstance(broker, PagesDeadLetters):
        async for letter in broker.all_dead_letters():
            yield letter
    else:
        for letter in reversed(await broker.dead_letters(sys.maxsize)):
            yield letter

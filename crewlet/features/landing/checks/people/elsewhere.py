"""What a forge adds to the thread of an item. features/landing/forge provides it."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Sequence

from msgspec import Struct

from crewlet.features.landing.checks.machine.thread import Post


class OnForge(Struct, frozen=True):
    """`login` is the node's account there."""

    posts: Sequence[Post]
    login: str = ""


class ForgeThreads(ABC):
    @abstractmethod
    async def complete(self, item_id: str, posts: Sequence[Post]) -> OnForge:
        """Give each copy its original's time and place, and add the posts that have no copy.

        Raises StoreUnavailable."""

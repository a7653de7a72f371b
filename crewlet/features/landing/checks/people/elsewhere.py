"""The interface through which the merge rules read an item's issue and pull request.

features/landing/forge implements it, so that the checks need not import the forge.
"""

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

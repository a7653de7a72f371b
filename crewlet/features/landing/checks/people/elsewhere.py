"""The interface through which the merge rules read an item's issue and pull request.

features/landing/forge implements it, so that the checks need not import the forge.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Sequence

from msgspec import Struct

from crewlet.features.landing.checks.machine.thread import Post


class OnForge(Struct, frozen=True):
    """An item's posts, with those of its issue and pull request. `login` is the node's there."""

    posts: Sequence[Post]
    login: str = ""


class ForgeThreads(ABC):
    @abstractmethod
    async def complete(self, item_id: str, posts: Sequence[Post]) -> OnForge:
        """Return the item's `posts`, completed from its issue and pull request.

        A post that was copied from the forge gets its original time and place. Posts on the forge
        that the item has no copy of are added. Raises StoreUnavailable.
        """

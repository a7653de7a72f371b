"""The interface through which the merge rules read an item's issue and pull request.

features/landing/forge implements it, so that the checks need not import the forge.
"""

from abc import ABC, abstractmethod
from collections.abc import Sequence

from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.landing import Landing


class ForgeThreads(ABC):
    """Only `read_again` asks a forge. Methods raise StoreUnavailable."""

    @abstractmethod
    async def complete(self, item_id: str, acts: Sequence[Act]) -> tuple[list[Act], str]:
        """Return the item's `acts` with those on its forge, and the node's login there.

        A post that was copied from the forge gets its original time and thread. Posts on the forge
        that the item has no copy of are added.
        """

    @abstractmethod
    async def is_out_of_reach(self, item_id: str) -> bool:
        """Whether the item has an issue or a pull request in a repository that no seat has now."""

    @abstractmethod
    async def read_again(self, landing: Landing) -> str:
        """Fetch what the forges have about the work's lineage. Return why that failed, or ''."""

    @abstractmethod
    async def preloaded(self) -> ForgeThreads:
        """Return a reader that has read what it needs for all items at once."""

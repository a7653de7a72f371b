"""What the tracker's tools need to know beyond its rows: what moves an open item now."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Sequence


class Statuses(ABC):
    """The feature that knows turns, requests and merges provides it."""

    @abstractmethod
    async def of(self, keys: Sequence[str]) -> dict[str, str]:
        """Return a sentence for each of these open items, or none if they cannot be read."""

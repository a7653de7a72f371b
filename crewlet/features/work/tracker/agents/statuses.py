"""The interface through which the tracker's tools learn what each open item waits for.

The tracker's rows do not say that. The feature that knows turns, requests and merges provides it.
"""

from abc import ABC, abstractmethod
from collections.abc import Sequence


class Statuses(ABC):
    """The feature that knows turns, requests and merges provides it."""

    @abstractmethod
    async def of(self, keys: Sequence[str]) -> dict[str, str]:
        """Return a sentence for each of these open items, or none if they cannot be read."""

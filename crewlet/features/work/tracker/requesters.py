"""Finds the people whom an agent asks about an item."""

from abc import ABC, abstractmethod

from crewlet.framework.feature import Host
from crewlet.inbound.disabled import whom_to_ask


class Requesters(ABC):
    """A feature that files items for people provides it."""

    @abstractmethod
    async def of(self, handle: str, key: str) -> str:
        """Return the human seat that has handed the item to this agent, or ''."""


async def people_to_ask(host: Host, handle: str, key: str) -> tuple[str, ...]:
    """Return the person who handed it over, and then the approvers. Raises CrewletError."""
    first = [await one.of(handle, key) for one in host.provided() if isinstance(one, Requesters)]
    people = dict.fromkeys(filter(None, [*first, *host.company().approvers_of(handle)]))
    return whom_to_ask(tuple(people), host.disabled.known)

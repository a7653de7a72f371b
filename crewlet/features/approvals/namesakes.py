"""Finds a person whose login is also an agent's handle.

Their comment on an item cannot approve anything, and they are told why.
"""

from contextlib import suppress

from actors.admin import Refused
from crewlet.framework.feature import Host
from crewlet.framework.people import People


async def namesake_of(host: Host, handle: str) -> str:
    """Return the seat of the person whose login is this agent's handle, or ''."""
    if not host.company().iam:
        return ""
    people = next((one for one in host.provided() if isinstance(one, People)), None)
    with suppress(Refused):  # only the advice depends on it
        if people and (person := await people.find("login", handle)):
            return person.seat
    return ""

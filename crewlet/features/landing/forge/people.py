"""Decides who may direct an agent from a forge: a person who has a role or may push."""

from typing import Final, Literal

from crewlet.company import Company, Seat
from crewlet.features.landing.forge.vendors.client import Forge
from crewlet.features.landing.forge.vendors.facts import Access
from crewlet.inbound.disabled import DisabledSeats
from crewlet.storage.statelog.envelope import OPERATOR, Author

type AccountAccess = Access | Literal["agent"]
"""A person with a seat is a `writer`, whatever the forge lets them do."""

MAY_ONLY_OBJECT: Final[tuple[AccountAccess, ...]] = ("triager", "unknown")
"""The acts of these people hold a merge, and do not direct an agent."""


def logins_of(company: Company, vendor: str) -> dict[str, str]:
    """Return the login of each role that has one, by its handle."""
    logins = ((seat.handle, seat.account(f"{vendor}_login")) for seat in company.seats)
    return {handle: login for handle, login in logins if login}


class People:
    """Looks up the forge's accounts.

    Make a new one for each read of the forge. It caches rights, and one that was taken away must
    count at once.
    """

    def __init__(
        self, company: Company, forge: Forge, disabled: DisabledSeats | None = None
    ) -> None:
        self._disabled = disabled or DisabledSeats()
        self._company = company
        self._forge = forge
        self._vendor = forge.address.vendor
        self._known: dict[str, AccountAccess] = {}

    def seat(self, login: str) -> Seat | None:
        """Return the seat that has this login, or None. A disabled person's counts as none."""
        return None if self.is_disabled(login) else self._in_file(login)

    def is_disabled(self, login: str) -> bool:
        seat = self._in_file(login)
        return seat is not None and seat.handle in self._disabled.known

    def _in_file(self, login: str) -> Seat | None:
        return self._company.by_contact(f"{self._vendor}_login", login)

    async def access_of(self, login: str) -> AccountAccess:
        """Return what the account is to the company. Raises PostFailed."""
        if seat := self.seat(login):
            return "agent" if seat.is_agent else "writer"
        if login not in self._known:
            self._known[login] = await self._without_role(login)
        return self._known[login]

    async def _without_role(self, login: str) -> AccountAccess:
        if not login or login.endswith("[bot]"):
            return "stranger"
        return await self._forge.access(login)

    async def has_only_a_role(self, login: str) -> bool:
        """Whether the forge says that a person with a role may not push. Raises PostFailed."""
        seat = self.seat(login)
        return bool(seat and not seat.is_agent) and await self._forge.may_push(login) is False

    def login_of(self, name: str) -> str:
        """Return the login for which `author` gives this name, or ''."""
        if name.startswith(prefix := f"{self._vendor}:"):
            return name.removeprefix(prefix)
        return logins_of(self._company, self._vendor).get(name, "")

    def author(self, login: str) -> Author:
        """Return the author under whom this account's comments are copied to an item.

        A person without a seat is a guest, whose comments cannot approve anything.
        """
        seat = self.seat(login)
        if seat is None or seat.is_agent:
            return Author(name=f"{self._vendor}:{login}", role=OPERATOR, guest=True)
        return Author(name=seat.handle, role=OPERATOR, seat=seat.handle, copied=True)

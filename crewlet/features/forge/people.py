"""Decides who may direct an agent from a forge: a person who has a role or may push."""

from __future__ import annotations

from typing import Literal, TypeAlias

from crewlet.company import Company, Seat
from crewlet.features.forge.client import Forge
from crewlet.storage.statelog.envelope import OPERATOR, Author

Standing: TypeAlias = Literal["writer", "agent", "stranger", "unknown"]


class People:
    """For one read of the forge, so that a right that was taken away counts at once."""

    def __init__(self, company: Company, forge: Forge) -> None:
        self._company = company
        self._forge = forge
        self._vendor = forge.address.vendor
        self._known: dict[str, Standing] = {}

    def seat(self, login: str) -> Seat | None:
        return self._company.by_contact(f"{self._vendor}_login", login)

    async def standing(self, login: str) -> Standing:
        """Raises PostFailed."""
        if login not in self._known:
            self._known[login] = await self._standing(login)
        return self._known[login]

    async def _standing(self, login: str) -> Standing:
        if seat := self.seat(login):
            return "agent" if seat.is_agent else "writer"
        if not login or login.endswith("[bot]"):
            return "stranger"
        if (may_push := await self._forge.may_push(login)) is None:
            return "unknown"
        return "writer" if may_push else "stranger"

    async def has_only_a_role(self, login: str) -> bool:
        """Whether the forge says that a person with a role may not push. Raises PostFailed."""
        seat = self.seat(login)
        return bool(seat and not seat.is_agent) and await self._forge.may_push(login) is False

    def author(self, login: str) -> Author:
        """A person without a role is a guest, whose words answer no request for an approval."""
        seat = self.seat(login)
        if seat is None or seat.is_agent:
            return Author(name=f"{self._vendor}:{login}", role=OPERATOR, guest=True)
        return Author(name=seat.handle, role=OPERATOR, seat=seat.handle)

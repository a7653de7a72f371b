"""Tickets: secrets in a URL that open one version of an artifact for a login, on any node."""

import hashlib
import secrets
from datetime import datetime, timedelta
from typing import Final

from msgspec import Struct

from actors.admin import Refused
from actors.ports import Clock
from crewlet.broker.coordination.store import Bucket, Store
from crewlet.broker.coordination.table import StoreTable
from crewlet.web.api.guard import Login
from crewlet.web.api.tokens import Grant

VALID_S: Final = 3600.0


class Ticket(Struct, frozen=True, kw_only=True):
    """`parent` is the origin of the dashboard that may frame the files."""

    artifact: str
    version: int
    parent: str
    grant: Grant
    expires: datetime


TICKETS: Final = StoreTable(Bucket("tickets", age_s=VALID_S), "{digest}", Ticket, erasure="no_text")


class Tickets:
    def __init__(self, store: Store, login: Login, clock: Clock) -> None:
        self._store = store
        self._login = login
        self._clock = clock

    async def create(
        self, grant: Grant, artifact: str, version: int, parent: str
    ) -> tuple[str, Ticket]:
        """Store a ticket, and return its secret with it. Only the secret's digest is stored."""
        expires = self._clock.now() + timedelta(seconds=VALID_S)
        ticket = Ticket(
            artifact=artifact, version=version, parent=parent, grant=grant, expires=expires
        )
        secret = secrets.token_urlsafe(24)
        await TICKETS.write(self._store, _key(secret), ticket)
        return secret, ticket

    async def check(self, secret: str) -> Ticket:
        """Raises Refused if the ticket is unknown, has expired, or its login has ended."""
        ticket = await TICKETS.get(self._store, _key(secret))
        if ticket and self._clock.now() < ticket.expires and await self._is_live(ticket.grant):
            return ticket
        raise Refused("not_found", "this address has ended; open the artifact in the dashboard")

    async def _is_live(self, grant: Grant) -> bool:
        """Whether the login that made a ticket is still valid, and its person still has access."""
        login = self._login
        row = grant
        if grant.kind != "proxy":  # a trusted proxy's grant has no stored token
            found = await login.authenticator.tokens.get(grant.name)
            if found is None or found.digest != grant.digest:
                return False
            if (row := found).expires_at <= self._clock.now():
                return False
        return login.bindings is None or await login.bindings.resolve(row) is not None


def _key(secret: str) -> str:
    return hashlib.sha256(secret.encode(errors="replace")).hexdigest()

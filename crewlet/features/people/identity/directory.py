"""Answers the API's questions about people: who has which login, role and seat.

The answers come from this node's copy of the identity log. Its modules are imported on first use,
because only a company with `iam: true` needs them.
"""

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final

from actors.admin import Caller, Refused
from crewlet.company import Company
from crewlet.errors import NodeRefused
from crewlet.framework.domains.parts import LogAccess
from crewlet.framework.domains.verbs import refused
from crewlet.framework.feature import Host
from crewlet.framework.people import Lookup, Person, Teammate, Visitor
from crewlet.storage.statelog.answers import Surface
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.envelope import SYSTEM, Author
from crewlet.storage.statelog.refusals import LogRefusal
from crewlet.storage.statelog.service import StateLogService

if TYPE_CHECKING:
    from crewlet.features.people.identity.arguments import HeldSeats

CACHE_S: Final = 1.0
STREAM: Final = "CREWLET_IAM_LOG"


class Directory:
    """Looks people up in the identity log, and signs them in. Implements `People`."""

    def __init__(
        self, service: StateLogService, company: Callable[[], Company], host: Host | None = None
    ) -> None:
        self._host = host
        self._service = service
        self._company = company
        self._cache: dict[tuple[str, str], Person | None] = {}
        self._period: object = None

    async def find(self, by: Lookup, value: str = "", *, fresh: bool = False) -> Person | None:
        """Return the person with this value of the field `by`, or None. Raises Refused.

        With `fresh`, the cache is not used, and the read sees every write that was confirmed
        before.
        """
        from crewlet.features.people.identity import arguments, domain, verbs

        cache = self._current_cache()
        if not fresh and (by, value) in cache:
            return cache[by, value]
        question = arguments.Find(by=by, value=value)
        access = self._access("operator" if fresh else "rest", "identity")
        with _errors_as_refusals():
            found = (await access.read(domain.FIND, question)).value
            # The node has just started, and the log does not have the file's human seats yet.
            if fresh and not found.adopted:
                await verbs.adopt_seats(access)
                found = (await access.read(domain.FIND, question)).value
        cache[by, value] = found.person
        return found.person

    async def all(self) -> list[Person]:
        from crewlet.features.people.identity import verbs

        with _errors_as_refusals():
            return await verbs.all_people(self._access("rest", "identity"))

    async def held_seats(self, *, fresh: bool) -> HeldSeats:
        from crewlet.features.people.identity import verbs

        with _errors_as_refusals():
            return await verbs.held_seats(self._access("operator" if fresh else "rest", "identity"))

    async def sign_in(self, visitor: Visitor) -> Person:
        """Return the active person for a visitor whom a provider or proxy has identified.

        An unknown visitor's first sign-in is written to the log, which may link it to a person or
        create one. Raises Refused if the visitor then has no access.
        """
        from crewlet.features.people.identity import arguments, domain, rules

        email = rules.folded(visitor.email)
        subject = visitor.subject
        by: Lookup = "subject" if subject else "email"
        person = await self.find(by, subject or email, fresh=bool(subject))
        if person is None or person.state != "active":
            person = await self.find(by, subject or email, fresh=True)
        # A first sign-in can link a provider's `subject` to the person with this address, or create
        # a person if the address may join. Without either there is nothing to write.
        if person is None and email and (subject or visitor.joins_as):
            login = self._login_for(email)
            first_sign_in = arguments.SignIn(
                email=email, subject=subject, login=login, role=visitor.joins_as
            )
            with _errors_as_refusals():
                written = await self._access("operator", "sign-in").write(
                    domain.SIGN_IN, first_sign_in
                )
            if written.outcome == "unknown":
                raise Refused("no_answer", "the broker did not confirm the sign-in; try again", 1)
            person = await self.find(by, subject or email, fresh=True)
        if person is None or person.state != "active":
            why = f"{email[:100]} has no access" if email else "the account has no verified address"
            raise Refused("unknown_person", f"{why}; ask an admin of this company")
        return person

    async def add(self, new: Teammate, caller: Caller) -> list[str]:
        from crewlet.features.people.identity import teammate

        assert self._host is not None
        with _errors_as_refusals():
            return await teammate.add(self._host, new, caller)

    def _login_for(self, email: str) -> str:
        """Derive a login from an e-mail address.

        It is never a seat's handle, because others would take the person for that seat.
        """
        login = re.sub(r"[^a-z0-9._-]+", "-", email.partition("@")[0]).strip("._-")[:48] or "user"
        return f"{login}.user" if self._company().seat(login) else login

    def _current_cache(self) -> dict[tuple[str, str], Person | None]:
        """Return the cache. It is emptied every CACHE_S, and when this node writes to the log."""
        service = self._service
        period = (service.clock.monotonic() // CACHE_S, service.floors.of(STREAM))
        if period != self._period:
            self._period = period
            self._cache = {}
        return self._cache

    def _access(self, surface: Surface, name: str) -> LogAccess:
        by = Author(name=name, role=SYSTEM)
        return LogAccess(service=self._service, company=self._company(), by=by, surface=surface)


@contextmanager
def _errors_as_refusals() -> Iterator[None]:
    """Turn the errors of the identity log into Refused, with a reason for the caller."""
    try:
        yield
    except LogRefusal as error:
        cause = refused(error).failure
        why = f"this node cannot tell who has access: {cause.message}"
        raise Refused(cause.code, why, 1, cause.details) from None
    except Rejected as error:
        raise refused(error) from None
    except NodeRefused:  # a revision has just turned the log on or off
        raise Refused("behind", "this node does not run the identity log yet", 1) from None

"""Signs in the person whom a trusted proxy names in a header.

The proxy proves itself with a shared secret. Its IP address would prove nothing, because agents run
on the same machine.
"""

from datetime import timedelta

from starlette.requests import HTTPConnection

from actors.admin import Refused
from actors.ports import Clock
from crewlet.company.secret import Secret
from crewlet.company.sign_in import PROXY_SECRET_HEADER, JoinSettings, ProxySettings
from crewlet.framework.people import Visitor
from crewlet.web.api.bindings import Bindings
from crewlet.web.api.tokens import SESSION_S, Grant


def visitor_of(email: str, subject: str, join: JoinSettings | None) -> Visitor:
    """Describe who signs in, and the role in which their address lets them join, if any."""
    role = join.role if join is not None and join.covers(email) else None
    return Visitor(email=email, subject=subject, joins_as=role)


class TrustedProxy:
    def __init__(
        self, settings: ProxySettings, join: JoinSettings | None, bindings: Bindings, clock: Clock
    ) -> None:
        self._header = settings.header
        self._secret = Secret(settings.secret.reveal().strip())
        self._join = join
        self._bindings = bindings
        self._clock = clock

    def speaks_in(self, connection: HTTPConnection) -> bool:
        """Whether the request has the proxy's header, in a company that uses `iam`."""
        return self._header in connection.headers and self._bindings.company().iam

    async def grant_of(self, connection: HTTPConnection) -> Grant:
        """Return a grant for the person whose e-mail address the proxy sent. Raises Refused.

        A repeated header is refused, because one copy may be the client's own. The role `admin` is
        only a ceiling: the person's own role is applied later.
        """
        emails, secrets = (_values(connection, one) for one in (self._header, PROXY_SECRET_HEADER))
        if len(emails) != 1 or len(secrets) != 1 or Secret(secrets[0]) != self._secret:
            why = f"{self._header} counts only once, and with the proxy's {PROXY_SECRET_HEADER}"
            raise Refused("unauthorized", why)
        is_read = connection.scope.get("method") in ("GET", "HEAD")
        if not is_read and "origin" not in connection.headers:  # the proxy's login is a cookie too
            raise Refused("bad_origin", "through the proxy this request needs an Origin")
        person = await self._bindings.people.sign_in(visitor_of(emails[0], "", self._join))
        now = self._clock.now()
        return Grant(
            name=f"{person.login}@proxy",
            kind="proxy",
            role="admin",
            digest="",
            created_by="proxy",
            created_at=now,
            expires_at=now + timedelta(seconds=SESSION_S),
            person=person.login,
            person_id=person.id,
            epoch=person.epoch,
        )


def _values(connection: HTTPConnection, name: str) -> list[str]:
    found = connection.headers.getlist(name)
    return [one.encode("latin-1").decode(errors="replace") for one in found]

"""Tokens, login links and browser sessions, kept as SHA-256 digests in the coordination store.

A secret is `crewlet_NAME_RANDOM`, and its row has the key NAME. A login link becomes a session by a
conditional write to its row, so it works once in the whole fleet.
"""

import hashlib
import hmac
import re
import secrets
from datetime import datetime, timedelta
from typing import Final, Literal

import msgspec
from msgspec import Struct

from actors.admin import Refused
from actors.ports import Clock
from crewlet.broker.coordination.store import TOKENS, Entry, Store
from crewlet.broker.coordination.table import Row, StoreTable
from crewlet.common.redaction import OWN_TOKEN
from crewlet.framework.people import Person
from crewlet.framework.people import Role as Role

type Kind = Literal["token", "link", "session", "proxy"]
"""A grant of the kind `proxy` stands for one request that a proxy vouches for. It has no row."""

SESSION_S: Final = 12 * 3600
INVITE_S: Final = 24 * 3600
INVITED_SESSION_S: Final = 30 * 24 * 3600
MAX_PER_PERSON: Final = 100
"""The most tokens of one person. The same limit applies to their links and sessions together."""
NAME: Final = re.compile(r"[a-z0-9][a-z0-9_-]{0,62}")
MAX_TOKEN_CHAIN: Final = 8
"""The longest chain of tokens that made each other. Each request checks all of them."""

_KEPT_EXPIRED: Final = timedelta(minutes=5)
"""Allows for clock differences before an expired link or session is deleted."""


class Holder(Struct, frozen=True):
    """The person whom a grant belongs to. Their `epoch` rises when all their logins are ended.

    Without `iam: true`, `person` is a human seat and the rest is empty.
    """

    person: str = ""
    person_id: str = ""
    epoch: int = 0


UNBOUND: Final = Holder()
MACHINE: Final = Holder(epoch=1)
"""The holder of a token that belongs to no person. Its epoch tells it from one before `iam`."""


def holder_of(person: Person) -> Holder:
    return Holder(person.login, person.id, person.epoch)


class Grant(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What a secret allows, and until when. The secret is a token, a login link or a session.

    - `digest` is the SHA-256 of the secret, which is itself never stored.
    - `role` is only a ceiling in the stored row, and `seat` is empty there. `Bindings.resolve`
      finds the real values for each request.
    - `person`, `person_id` and `epoch` say whom the grant belongs to; see `Holder`.
    - `invited` marks the login of an invited person. Such a session is renewed when it is used.
    - `makers` is the chain of tokens that led to this grant, by `id`, with its direct maker last.
      The grant ends when any of them does.
    - `inviter` is who has made an invitation link. The unused link ends with that person's logins.
    """

    name: str
    kind: Kind
    role: Role
    digest: str
    created_by: str
    created_at: datetime
    expires_at: datetime
    person: str = ""
    invited: bool = False
    person_id: str = ""
    epoch: int = 0
    seat: str = ""
    makers: tuple[str, ...] = ()
    inviter: Holder | None = None

    @property
    def id(self) -> str:
        """Tells a token from a later one with the same name."""
        return f"{self.name}/{self.digest[:16]}"

    @property
    def holder(self) -> Holder:
        return Holder(self.person, self.person_id, self.epoch)

    @property
    def predates_iam(self) -> bool:
        return not self.epoch

    @property
    def session_s(self) -> int:
        return INVITED_SESSION_S if self.invited else SESSION_S

    def matches(self, secret: str) -> bool:
        return hmac.compare_digest(self.digest, _digest(secret))


GRANTS: Final = StoreTable(
    TOKENS, "{name}", Grant, until="it is revoked, or a login has expired", erasure="no_text"
)


def name_in(secret: str) -> str | None:
    """Return the name in a secret, or None if the text is not shaped like one."""
    found = OWN_TOKEN.fullmatch(secret)
    return found[1] if found else None


def _digest(secret: str) -> str:
    return hashlib.sha256(secret.encode()).hexdigest()


def _new_secret(name: str) -> str:
    return f"crewlet_{name}_{secrets.token_hex(32)}"


def _made_by(maker: Grant, grant: Grant) -> Grant:
    """Return the grant with `maker` added to its makers, and expiring no later than that."""
    if len(maker.makers) >= MAX_TOKEN_CHAIN:
        why = (
            f"{maker.name} is at the end of a chain of {MAX_TOKEN_CHAIN} tokens; use an earlier one"
        )
        raise Refused("forbidden", why)
    until = min(grant.expires_at, maker.expires_at)
    return msgspec.structs.replace(grant, makers=(*maker.makers, maker.id), expires_at=until)


class Tokens:
    """Writes and lists the rows. Each method raises StoreUnavailable if the store is silent."""

    def __init__(self, store: Store, clock: Clock) -> None:
        self._store = store
        self._clock = clock

    async def create(
        self,
        name: str,
        role: Role,
        valid_s: float,
        by: str,
        kind: Kind = "token",
        *,
        holder: Holder = UNBOUND,
        invited: bool = False,
        maker: Grant | None = None,
        inviter: Holder | None = None,
    ) -> tuple[Grant, str]:
        """Return the new grant and its secret, which cannot be read again."""
        if NAME.fullmatch(name) is None:
            rule = "use lower-case letters, digits, '-' and '_', at most 63"
            raise Refused("bad_args", f"{name[:64]!r} is not a valid token name: {rule}", exit=2)
        if kind == "token" and holder.person_id:
            await self._check_room(holder)
        now = self._clock.now()
        secret = _new_secret(name)
        grant = Grant(
            name=name,
            kind=kind,
            role=role,
            digest=_digest(secret),
            created_by=by,
            created_at=now,
            expires_at=now + timedelta(seconds=valid_s),
            invited=invited,
            inviter=inviter,
            **msgspec.structs.asdict(holder),
        )
        if maker is not None:
            grant = _made_by(maker, grant)
        if not await GRANTS.try_write(self._store, name, grant):
            fix = f"choose another name, or run `crewlet token revoke {name}`"
            raise Refused("conflict", f"a token named {name} exists; {fix}")
        return grant, secret

    async def _check_room(self, holder: Holder) -> None:
        own = [one for one in await self.all() if one.person_id == holder.person_id]
        if sum(one.kind == "token" for one in own) >= MAX_PER_PERSON:
            why = f"{holder.person} has {MAX_PER_PERSON} tokens; `crewlet token revoke` ends one"
            raise Refused("too_many", why, details={"limit": MAX_PER_PERSON})

    async def login_code(
        self,
        role: Role,
        valid_s: float,
        by: str,
        *,
        holder: Holder = UNBOUND,
        invited: bool = False,
        maker: Grant | None = None,
        inviter: Holder | None = None,
    ) -> str:
        """Return the code of a login link. Its session is named after its person, else `by`.

        Deletes expired links and sessions, and the person's oldest beyond the limit."""
        stale = self._clock.now() - _KEPT_EXPIRED
        logins = [grant for grant in await self.all() if grant.kind != "token"]
        own = [one for one in logins if holder.person_id and one.person_id == holder.person_id]
        surplus = sorted(own, key=lambda one: one.created_at)[: 1 - MAX_PER_PERSON]
        for grant in {*surplus, *(one for one in logins if one.expires_at < stale)}:
            await GRANTS.delete(self._store, grant.name)
        user = re.sub(r"[^a-z0-9]+", "-", (holder.person or by).lower()).strip("-")[:32]
        name = f"{user or 'browser'}-{secrets.token_hex(4)}"
        _, code = await self.create(
            name,
            role,
            valid_s,
            by,
            "link",
            holder=holder,
            invited=invited,
            maker=maker,
            inviter=inviter,
        )
        return code

    async def bind(self, grant: Grant, holder: Holder) -> tuple[Grant, bool]:
        """Give a holder to a grant from before `iam: true`.

        Return the bound grant, and whether this call was the one that stored it.
        """
        fields = msgspec.structs.asdict(holder)

        def bound(stored: Grant | None) -> Grant | None:
            if stored and stored.created_at == grant.created_at and stored.predates_iam:
                return msgspec.structs.replace(stored, **fields)
            return None

        row = await GRANTS.change(self._store, grant.name, bound, None, touch=True)
        if row.value is None or row.value.created_at != grant.created_at:
            return msgspec.structs.replace(grant, **fields), False
        return row.value, row.written

    async def get(self, name: str) -> Grant | None:
        return await GRANTS.get(self._store, name) if NAME.fullmatch(name) else None

    async def redeem(self, link: Grant, revision: int) -> tuple[Row[Grant], str] | None:
        """Turn a link into a session. Return its row and secret, or None if the link is used."""
        secret = _new_secret(link.name)
        session = msgspec.structs.replace(
            link, kind="session", digest=_digest(secret), inviter=None
        )
        row = await self.renew(session, revision)
        return None if row is None else (row, secret)

    async def renew(self, session: Grant, revision: int) -> Row[Grant] | None:
        """Let a session last from now on. Return its row, or None if that has changed."""
        until = self._clock.now() + timedelta(seconds=session.session_s)
        renewed = msgspec.structs.replace(session, expires_at=until)
        revision = await GRANTS.try_write(self._store, session.name, renewed, revision)
        return Row(session.name, renewed, revision) if revision else None

    async def all(self) -> list[Grant]:
        return [row.value for row in await GRANTS.readable(self._store)]

    async def revoke(self, name: str) -> Entry | None:
        """Delete a grant's row and return it, or None if there is none.

        The grants that it made end with it. A row that this version cannot read is deleted too,
        because a later version might accept it.
        """
        entry = await self._store.get(TOKENS, name) if NAME.fullmatch(name) else None
        if entry is not None:
            await GRANTS.delete(self._store, name)
        return entry

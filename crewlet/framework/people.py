"""Roles, and what the API asks about people. A feature answers through `Parts.people`."""

from typing import Final, Literal, Protocol, get_args, runtime_checkable

from msgspec import Struct

from actors.admin import Caller

Role = Literal["viewer", "operator", "admin"]
ROLES: Final[tuple[Role, ...]] = get_args(Role)
"""Each role includes those before it."""

type Lookup = Literal["login", "seat", "email", "subject", "only"]
"""`only` takes no value, and finds the active person if there is exactly one."""


def includes(role: str, needed: Role) -> bool:
    """Whether `role` is `needed` or a higher one."""
    return role in ROLES[ROLES.index(needed) :]


def lower(one: Role, other: Role) -> Role:
    """Return the role with fewer rights."""
    return min(one, other, key=ROLES.index)


def is_local(caller: Caller) -> bool:
    """Whether the call came through a node's socket. A token has no uid."""
    return caller.uid >= 0


def is_admin(caller: Caller) -> bool:
    return is_local(caller) or caller.role == "admin"


def speaks_as_person(caller: Caller, *, iam: bool) -> bool:
    """Whether the caller's words count as a person's own.

    An assistant's, which come over MCP, never do. With `iam: true` the caller must also be local,
    or be a person who has a seat or is an admin.
    """
    is_member = bool(caller.person and (caller.seat or is_admin(caller)))
    return caller.transport != "mcp" and (not iam or is_local(caller) or is_member)


class Person(Struct, frozen=True, kw_only=True):
    """A token or a session is valid only while the `id` and the `epoch` that it has are current.

    `subject` is the issuer and the `sub` of the person's first sign-in."""

    id: str
    login: str
    role: Role
    seat: str = ""
    email: str = ""
    subject: str = ""
    state: Literal["active", "disabled"] = "active"
    epoch: int = 1


class Visitor(Struct, frozen=True, kw_only=True):
    """A user who signs in, as an identity provider or a proxy has identified them.

    - `email` is empty unless it is verified.
    - `subject` is the provider's issuer and its `sub` claim for the visitor.
    - `joins_as`, if set, is the role with which an unknown visitor becomes a person.
    """

    email: str = ""
    subject: str = ""
    joins_as: Literal["viewer", "operator"] | None = None


class Teammate(Struct, frozen=True, kw_only=True):
    """A person to add. `name` is that of their seat."""

    login: str
    name: str
    role: Role
    email: str = ""


@runtime_checkable
class People(Protocol):
    """Looks up and adds people. Methods raise Refused, exit code 1, if they cannot be read."""

    async def find(self, by: Lookup, value: str = "", *, fresh: bool = False) -> Person | None:
        """Return the person, or None. Without `fresh`, the last seconds' changes may be missing."""

    async def all(self) -> list[Person]:
        """Return all people, also the disabled ones."""

    async def sign_in(self, visitor: Visitor) -> Person:
        """Return the visitor's active person. Raises Refused `unknown_person` if there is none."""

    async def add(self, new: Teammate, caller: Caller) -> list[str]:
        """Add the person and, unless they are a viewer, their seat. Return warnings."""

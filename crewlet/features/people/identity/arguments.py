"""The arguments and the results of the writes and reads about people.

Each change to a person goes into an audit trail. When `iam` is first turned on, a person is added
for each human seat of the company file.
"""

from datetime import datetime
from typing import Annotated, Any, Final

from msgspec import UNSET, Meta, Struct, UnsetType

from crewlet.framework.people import Lookup, Person, Role

MAX_ROWS: Final = 1000

type Text = Annotated[str, Meta(max_length=254)]
type Limit = Annotated[int, Meta(ge=1, le=MAX_ROWS)]


class Arguments(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """Unknown fields are refused, so that a misspelt one is not ignored."""


class OfPerson(Arguments, frozen=True, kw_only=True):
    login: Text


class AddPerson(OfPerson, frozen=True, kw_only=True):
    """`seat` is a human seat. A sign-in finds the person by `email`."""

    role: Role
    seat: Text = ""
    email: Text = ""


class ChangePerson(OfPerson, frozen=True, kw_only=True):
    """An absent field stays as it is, and null clears it.

    `unlink` forgets the account of the first sign-in, so that the next one goes by `email`."""

    role: Role | UnsetType = UNSET
    seat: Text | UnsetType | None = UNSET
    email: Text | UnsetType | None = UNSET
    disabled: bool | UnsetType = UNSET
    unlink: bool = False


class EndAll(Arguments, frozen=True, kw_only=True):
    """Without `login`, the tokens and sessions of all people end."""

    login: Annotated[str, Meta(min_length=1, max_length=254)] | None = None


class Adopt(Arguments, frozen=True, kw_only=True):
    """People to add for the human seats. Many take several writes, and `last` marks the final."""

    people: tuple[AddPerson, ...]
    last: bool


class SignIn(Arguments, frozen=True, kw_only=True):
    """A first sign-in. An unknown visitor with a `role` joins, under `login` if that is free."""

    email: str
    subject: str
    """Names the visitor's account at the sign-in provider."""
    login: str = ""
    role: Role | None = None


class Find(Arguments, frozen=True, kw_only=True):
    by: Lookup
    value: str


class Found(Struct, frozen=True):
    """The person, or None. `adopted` says whether the human seats were already adopted."""

    person: Person | None
    adopted: bool


class ListPeople(Arguments, frozen=True, kw_only=True):
    """`after` is the `next` of the previous page."""

    after: Text = ""
    limit: Limit = MAX_ROWS


class PeoplePage(Struct, frozen=True):
    people: list[Person]
    next: str | None


class HeldSeats(Struct, frozen=True):
    """The seats that have ever had a person, and those of an active operator or admin."""

    ever: list[str]
    with_rights: list[str]


class ListTrail(Arguments, frozen=True, kw_only=True):
    """`before` is the `next` of the previous page."""

    login: Text = ""
    before: Annotated[int, Meta(ge=1, le=2**53)] | None = None
    limit: Limit = 100


class TrailEntry(Struct, frozen=True, kw_only=True):
    """`on` is a login, or empty for all people. `changes` has the new values."""

    number: int
    at: datetime
    act: str
    by: str
    on: str
    changes: dict[str, Any]
    position: str


class TrailPage(Struct, frozen=True):
    entries: list[TrailEntry]
    next: int | None

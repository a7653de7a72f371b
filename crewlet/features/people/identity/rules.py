"""Computes the effects of each command on the list of people. It reads the tables, and writes none.

The node that takes a command runs these functions to refuse it early. Each node runs them again
when it applies the record. So of two records that claim one login or seat, the first in the log
wins.

A person's `subject` is their account at the OpenID Connect provider. Raising their `epoch` ends all
their tokens and sessions.
"""

import hashlib
import re
from itertools import count
from typing import Any, Final

from msgspec import UNSET, Struct
from msgspec.structs import replace

from crewlet.common.wording import argument
from crewlet.features.people.identity import rows
from crewlet.features.people.identity.arguments import (
    AddPerson,
    Adopt,
    ChangePerson,
    EndAll,
    OfPerson,
    SignIn,
)
from crewlet.framework.people import Lookup, Person
from crewlet.storage.statelog.domain import Rejected, Tables

MAX_PEOPLE: Final = 10_000

_LOGIN: Final = re.compile(r"[a-z0-9_][a-z0-9._-]{0,62}")
_EMAIL: Final = re.compile(r"[^@\s]+@[^@\s]+")
_UNIQUE: Final[tuple[Lookup, ...]] = ("login", "seat", "email", "subject")


class Effect(Struct, frozen=True):
    """A change of one person, which also becomes an entry of the audit trail.

    `before` is None for a new person, and `after` for a removed one. Both are None if it concerns
    everyone.
    """

    act: str
    before: Person | None
    after: Person | None

    @property
    def login(self) -> str:
        person = self.after or self.before
        return "" if person is None else person.login

    def changes(self) -> dict[str, Any]:
        """Return the fields that have changed, with their new values."""
        names = ("role", "seat", "email", "subject", "state") if self.after else ()
        new = {name: getattr(self.after, name) for name in names}
        # A new person is compared with the defaults: active, and empty in all other fields.
        old = {"state": "active"} if self.before is None else {}
        return {k: v for k, v in new.items() if v != getattr(self.before, k, old.get(k, ""))}


def folded(email: str) -> str:
    """Return an address in the form that is compared.

    Only ASCII letters are put in lower case. `str.lower` would turn the Kelvin sign into `k`.
    """
    return email.strip().encode(errors="replace").lower().decode()


def add(tables: Tables, args: AddPerson, op_id: str) -> list[Effect]:
    return [Effect("add", None, _new(tables, args, op_id))]


def change(tables: Tables, args: ChangePerson, op_id: str) -> list[Effect]:
    """Set the given fields of a person. Return no effect if nothing differs. Raises Rejected."""
    before = after = rows.get(tables, args)
    if args.role is not UNSET:
        after = replace(after, role=args.role)
    if args.seat is not UNSET:
        after = replace(after, seat=args.seat or "")
    if args.email is not UNSET:
        after = replace(after, email=_email(args.email or ""))
    if args.disabled is not UNSET:
        after = replace(after, state="disabled" if args.disabled else "active")
    if args.unlink:
        after = replace(after, subject="")
    if after == before:
        return []
    # End the tokens and sessions of a person who is disabled, so that enabling them later revives
    # none. The same goes for a person whose account is unlinked.
    if (after.state, before.state) == ("disabled", "active") or after.subject != before.subject:
        after = replace(after, epoch=after.epoch + 1)
    _check_unique(tables, after)
    if not _is_admin(after):
        _check_not_last_admin(tables, before)
    return [Effect("set", before, after)]


def remove(tables: Tables, args: OfPerson, op_id: str) -> list[Effect]:
    person = rows.get(tables, args)
    _check_not_last_admin(tables, person)
    return [Effect("remove", person, None)]


def end_all(tables: Tables, args: EndAll, op_id: str) -> list[Effect]:
    """End all tokens and sessions of one person, or of everyone if `args.login` is None."""
    if args.login is None:
        return [Effect("end-all", None, None)]
    person = rows.get(tables, OfPerson(login=args.login))
    return [Effect("end-all", person, replace(person, epoch=person.epoch + 1))]


def adopt(tables: Tables, args: Adopt, op_id: str) -> list[Effect]:
    """Add a person for each of the company's human seats, unless that was done before.

    A seat is skipped if its login or seat is taken. An address that is taken or invalid is dropped.
    """
    effects: list[Effect] = []
    room = MAX_PEOPLE - rows.count(tables)
    emails = set[str]()
    for one in () if rows.is_adopted(tables) else args.people:
        email = folded(one.email)
        if email in emails or not _is_email(email) or rows.find(tables, "email", email):
            email = ""
        taken = rows.find(tables, "login", one.login) or rows.find(tables, "seat", one.seat)
        if not taken and len(effects) < room:
            emails.add(email)
            effects.append(Effect("adopt", None, _person(replace(one, email=email), op_id)))
    return effects


def sign_in(tables: Tables, args: SignIn, op_id: str) -> list[Effect]:
    """Link an account at its first sign-in to the person with its address, or add a new person.

    A person who is already linked to another account is not linked again, whatever the address.
    """
    if rows.find(tables, "subject", args.subject) is not None:
        return []
    person = rows.find(tables, "email", args.email)
    if person is None and args.role is not None:
        logins = (f"{args.login}-{number}" if number > 1 else args.login for number in count(1))
        login = next(one for one in logins if rows.find(tables, "login", one) is None)
        new = _new(tables, AddPerson(login=login, role=args.role, email=args.email), op_id)
        return [Effect("join", None, replace(new, subject=args.subject))]
    if person is None or person.subject or person.state != "active" or not args.subject:
        return []
    return [Effect("link", person, replace(person, subject=args.subject))]


def _new(tables: Tables, args: AddPerson, op_id: str) -> Person:
    """Return a new person. Raises Rejected for a bad or taken value, or if there are too many."""
    if _LOGIN.fullmatch(args.login) is None:
        rule = "use lower-case letters, digits, '.', '-' and '_', at most 63"
        raise Rejected("invalid", f"{args.login[:64]!r} is not a valid login: {rule}")
    person = _person(replace(args, email=_email(args.email)), op_id)
    _check_unique(tables, person)
    if rows.count(tables) >= MAX_PEOPLE:
        why = f"a company has at most {MAX_PEOPLE:,} people; `crewlet iam rm` removes one"
        raise Rejected("too_many", why, limit=MAX_PEOPLE)
    return person


def _person(args: AddPerson, op_id: str) -> Person:
    """Build a person. The id derives from `op_id`, so that every node computes the same."""
    id = hashlib.blake2b(f"{op_id}/{args.login}".encode(), digest_size=8).hexdigest()
    return Person(id=id, login=args.login, role=args.role, seat=args.seat, email=args.email)


def _is_email(text: str) -> bool:
    return _EMAIL.fullmatch(text) is not None and text.isprintable()


def _email(text: str) -> str:
    if (email := folded(text)) and not _is_email(email):
        raise Rejected("invalid", f"{text[:64]!r} is not an e-mail address")
    return email


def _check_unique(tables: Tables, person: Person) -> None:
    for name in _UNIQUE:
        other = rows.find(tables, name, value := getattr(person, name))
        if other is not None and other.id != person.id:
            why = f"the {name} {value} belongs to {other.login}"
            if name == "login":
                why = f"the person {value} exists; `crewlet iam set {argument(value)}` changes them"
            raise Rejected("taken", why, field=name, holder=other.login)


def _is_admin(person: Person) -> bool:
    return person.role == "admin" and person.state == "active"


def _check_not_last_admin(tables: Tables, person: Person) -> None:
    if _is_admin(person) and not rows.has_other_admin(tables, person.login):
        why = f"{person.login} is the last admin; make another person an admin first"
        raise Rejected("last_admin", why)

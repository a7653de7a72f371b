"""The verbs and routes of identity, and the people that a company starts with."""

import dataclasses
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

from msgspec.structs import replace

from actors.admin import Caller
from crewlet.features.people.identity import domain, leaving
from crewlet.features.people.identity.arguments import (
    AddPerson,
    Adopt,
    Find,
    HeldSeats,
    ListPeople,
    PeoplePage,
)
from crewlet.framework.domains.parts import DomainParts, LogAccess, Run, read_verb
from crewlet.framework.operation import MAX_LISTED_SEATS, MAX_QUOTED_CHARS, Nothing, Operation
from crewlet.framework.people import Person, Role, is_admin
from crewlet.storage.statelog.answers import Answer, Written
from crewlet.storage.statelog.domain import Command, Question, Rejected
from crewlet.storage.statelog.refusals import LogRefusal, WriteRefused

ADOPT_BATCH_SIZE: Final = 50
"""How many people fit into one record, even with the longest handles and addresses."""


async def adopt_seats(access: LogAccess) -> None:
    """Add a person for each human seat, once in the life of the log."""
    if (await access.read(domain.FIND, Find(by="login", value=""))).value.adopted:
        return
    people = [
        AddPerson(
            login=seat.handle,
            role="admin" if seat.handle == access.company.first_admin else "operator",
            seat=seat.handle,
            email=seat.email[:254],
        )
        for seat in access.company.seats
        if not seat.is_agent
    ]
    # Even without people one record is written, because it marks the seats as adopted.
    for start in range(0, len(people) or 1, ADOPT_BATCH_SIZE):
        end = start + ADOPT_BATCH_SIZE
        batch = Adopt(people=tuple(people[start:end]), last=end >= len(people))
        if (await access.write(domain.ADOPT, batch)).outcome in ("unknown", "pending"):
            raise WriteRefused("behind", "the people of the human seats are not applied yet")


async def all_people(access: LogAccess) -> list[Person]:
    people: list[Person] = []
    after: str | None = ""
    while after is not None:
        page = (await access.read(domain.LIST, ListPeople(after=after))).value
        people += page.people
        after = page.next
    return people


async def held_seats(access: LogAccess) -> HeldSeats:
    return (await access.read(domain.SEATS, Nothing())).value


def _check_seat(access: LogAccess, handle: object) -> None:
    """Raise Rejected if `handle` is given and is not a human seat of the company."""
    humans = [seat.handle for seat in access.company.seats if not seat.is_agent]
    if isinstance(handle, str) and handle and handle not in humans:
        known = ", ".join(humans[:MAX_LISTED_SEATS]) or "none; add a role with `kind: human`"
        why = f"{handle[:MAX_QUOTED_CHARS]!r} is not a human seat; there are: {known}"
        raise Rejected("unknown_seat", why, seats=humans[:MAX_LISTED_SEATS])


def _read(about: str, path: str, question: Question[Any, Any], role: Role) -> Operation[Run]:
    async def ask(access: LogAccess, args: Any) -> Answer[Any]:
        answer = await access.read(question, args)
        return replace(answer, value=_shown_to(access.caller, answer.value))

    return read_verb(about, path, question, ask, role=role, people_only=True)


def _shown_to(caller: Caller | None, value: object) -> object:
    """Blank out people's addresses and accounts, unless the caller is an admin or that person."""
    if isinstance(value, PeoplePage):
        return replace(value, people=[_shown_to(caller, one) for one in value.people])
    if not isinstance(value, Person):
        return value
    may_see = caller is not None and (is_admin(caller) or caller.person == value.login)
    return value if may_see else replace(value, email="", subject="")


def _write(about: str, route: str, command: Command[Any]) -> Operation[Run]:
    async def write(access: LogAccess, args: Any) -> Written:
        _check_seat(access, getattr(args, "seat", None))
        if command in (domain.CHANGE, domain.REMOVE):
            return await _write_and_warn(access, command, args)
        return await access.write(command, args)

    return Operation(
        command.args, write, route=route, about=about, role="admin", counts_as="harmless"
    )


async def _write_and_warn(access: LogAccess, command: Command[Any], args: Any) -> Written:
    """Change or remove a person, and add warnings about the approvals that they leave behind.

    If the reads for the warnings fail, the write is made anyway: an admin must be able to end
    access.
    """
    exact = dataclasses.replace(access, surface="operator")  # its reads see every confirmed write
    before = None
    with suppress(LogRefusal):
        before = (await exact.read(domain.FIND, Find(by="login", value=args.login))).value.person
    written = await access.write(command, args)
    if before is None or written.outcome == "unknown":
        return written
    with suppress(LogRefusal):
        if found := list(leaving.warnings(before, await held_seats(exact), access.company)):
            return replace(written, result={**written.result, "warnings": found})
    return written


VERBS: Final[Mapping[str, Operation[Run]]] = {
    "iam.ls": _read("The people", "/iam/people", domain.LIST, "viewer"),
    "iam.show": _read("A person", "/iam/people/{login}", domain.GET, "viewer"),
    "iam.trail": _read("The changes to people, newest first", "/iam/trail", domain.TRAIL, "admin"),
    "iam.add": _write("Add a person", "POST /iam/people", domain.ADD),
    "iam.set": _write("Change or disable a person", "PATCH /iam/people/{login}", domain.CHANGE),
    "iam.rm": _write("Remove a person", "DELETE /iam/people/{login}", domain.REMOVE),
    "iam.end_all": _write("End people's tokens and sessions", "POST /iam/end-all", domain.END_ALL),
}

PARTS: Final = DomainParts(domain=domain.IDENTITY, verbs=VERBS, declare=adopt_seats)

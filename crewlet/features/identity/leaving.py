"""Says which rights a change to a person leaves, and which requests it leaves waiting. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence, Set
from typing import Final

from msgspec.structs import astuple

from crewlet.company import Company, Seat
from crewlet.features.domains.seats import is_person
from crewlet.features.people import Person
from crewlet.wording import argument

NAMED: Final = 5


def disabled_seats(people: Iterable[Person], company: Company) -> frozenset[str]:
    seats = (one.seat for one in people if one.state == "disabled")
    return frozenset(seat for seat in seats if is_person(company, seat))


def warnings(before: Person, people: Sequence[Person], company: Company) -> Iterator[str]:
    """`people` are all people after the change."""
    after = next((one for one in people if one.login == before.login), None)
    disabled = disabled_seats(people, company)
    if after is not None and after.seat in disabled:
        yield from _without_approver(after.seat, disabled, company)
        if any(one.forge for one in company.workspaces.values()):
            yield (
                f"Also take away the right of {after.login} to push on the forge: any account "
                "that may push directs agents, and its review approves a merge."
            )
    seat = company.seat(before.seat)
    if seat is None or seat.is_agent or seat.handle in disabled:
        return
    if after is None or after.seat != seat.handle or after.role == "viewer":
        yield _rights_remain(seat, before.login, after)


def _without_approver(handle: str, disabled: Set[str], company: Company) -> Iterator[str]:
    approvers = {seat.handle: set(company.approvers_of(seat.handle)) for seat in company.agents()}
    left = [agent for agent, people in approvers.items() if handle in people and people <= disabled]
    if left:
        more = f" and {len(left) - NAMED} more" if len(left) > NAMED else ""
        yield (
            f"No approver is left for {', '.join(left[:NAMED])}{more}. Only an admin can answer "
            "those requests, with `crewlet approve` or in the dashboard. For new requests, name "
            "another person in `approvers` and run `crewlet apply`."
        )


def _rights_remain(seat: Seat, login: str, after: Person | None) -> str:
    rights = "gets its requests and notices"
    if seat.email or any(astuple(seat.contact)):
        rights += ", and its accounts in chats and forges approve, answer and teach as before"
    name = argument(login)
    way = f"run `crewlet iam set {name} --disable`"
    if after is None:
        way = f"run `crewlet iam add {name} --role viewer --seat {seat.handle}`, then {way}"
    elif after.seat != seat.handle:
        way = "take its role out of the company file"
    return f"The seat {seat.handle} still {rights}. To end that, {way}."

"""Decides which human seat a browser session acts as. No I/O."""

from actors.admin import Refused
from crewlet.company import Company
from crewlet.framework.operation import MAX_LISTED_SEATS, MAX_QUOTED_CHARS


def is_person(company: Company, handle: str) -> bool:
    seat = company.seat(handle)
    return seat is not None and not seat.is_agent


def person_for(company: Company, named: str | None) -> str:
    """Return the human seat that a new session acts as, or ''.

    Raises Refused if `named` is not a human seat. Without a name, it is the company's only human,
    unless acting as that seat would cost the session its right to approve some agent's requests.
    """
    humans = [seat.handle for seat in company.seats if not seat.is_agent]
    if named is None:
        approves_all = all(company.approvals.approvers.values())
        return humans[0] if len(humans) == 1 and approves_all else ""
    if named and named not in humans:
        known = ", ".join(humans[:MAX_LISTED_SEATS]) or "none; add a role with `kind: human`"
        raise Refused(
            "unknown_seat", f"{named[:MAX_QUOTED_CHARS]!r} is not a human seat; there are: {known}"
        )
    return named

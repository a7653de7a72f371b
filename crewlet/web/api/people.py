"""Decides which human seat a browser session acts as. No I/O."""

from actors.admin import Refused
from crewlet.company import Company
from crewlet.framework.operation import KNOWN, SHOWN


def is_person(company: Company, handle: str) -> bool:
    seat = company.seat(handle)
    return seat is not None and not seat.is_agent


def person_for(company: Company, named: str | None) -> str:
    """The handle to bind a session to, or ''. Raises Refused if `named` is no human seat.

    Without a name it is the only human, unless the binding would take the right to approve."""
    humans = [seat.handle for seat in company.seats if not seat.is_agent]
    if named is None:
        approves_all = all(company.approvals.approvers.values())
        return humans[0] if len(humans) == 1 and approves_all else ""
    if named and named not in humans:
        known = ", ".join(humans[:KNOWN]) or "none; add a role with `kind: human`"
        raise Refused("unknown_seat", f"{named[:SHOWN]!r} is not a human seat; there are: {known}")
    return named

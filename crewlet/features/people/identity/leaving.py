"""Finds the human seats whose person has lost their rights, and warns of their open requests.

Such a seat can no longer approve anything, so those requests would wait. No I/O.
"""

from collections.abc import Iterator, Set
from typing import TYPE_CHECKING, Final

from crewlet.company import Company
from crewlet.framework.domains.seats import is_person
from crewlet.framework.people import Person

if TYPE_CHECKING:
    from crewlet.features.people.identity.arguments import HeldSeats

MAX_LISTED: Final = 5
"""The most agents that a warning lists by name."""


def disabled_seats(held: HeldSeats, company: Company) -> frozenset[str]:
    """Return the human seats that once had a login, and now have no active operator or admin."""
    seats = set(held.ever).difference(held.with_rights)
    return frozenset(seat for seat in seats if is_person(company, seat))


def warnings(before: Person, held: HeldSeats, company: Company) -> Iterator[str]:
    """Yield what an admin should know after changing a person's rights.

    `before` is the person before the change, and `held` describes the seats after it.
    """
    disabled = disabled_seats(held, company)
    if before.seat in disabled:
        yield from _without_approver(before.seat, disabled, company)
        if any(one.forge for one in company.workspaces.values()):
            yield (
                f"Also take away the right of {before.login} to push on the forge: any account "
                "that may push directs agents, and its review approves a merge."
            )


def _without_approver(handle: str, disabled: Set[str], company: Company) -> Iterator[str]:
    """Warn of the agents for which `handle` approves, and whose approvers are now all disabled."""
    approvers = {seat.handle: set(company.approvers_of(seat.handle)) for seat in company.agents()}
    left = [agent for agent, people in approvers.items() if handle in people and people <= disabled]
    if left:
        more = f" and {len(left) - MAX_LISTED} more" if len(left) > MAX_LISTED else ""
        yield (
            f"No approver is left for {', '.join(left[:MAX_LISTED])}{more}. Only an admin can "
            "answer those requests, with `crewlet approve` or in the dashboard. For new requests, "
            "name another person in `approvers` and run `crewlet apply`."
        )

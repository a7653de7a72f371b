"""Finds the seat that a caller names in a write or a filter."""

import difflib
from typing import Final

from crewlet.company import Company
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.envelope import Author

MAX_LISTED: Final = 60
ME: Final = "me"
"""Names the caller's own seat, unless a seat has this handle."""

NAMESAKE: Final = "user:"
"""The prefix for the name of a user who has the same name as an agent.

Without it, the user's writes would count as the agent's own, and so would not wake the agent.
"""


def known_handle(company: Company, name: str, by: Author) -> str | None:
    """Return the handle of the seat with this handle or role name, or None. ME means `by`'s."""
    seat = company.resolve(name) or company.seat(name.lower())
    if seat is None and name == ME:
        return own_seat(by)
    return None if seat is None else seat.handle


def handle_of(company: Company, name: str, by: Author) -> str:
    """Like `known_handle`, but raises Rejected with the list of seats."""
    if (handle := known_handle(company, name, by)) is not None:
        return handle
    handles = [seat.handle for seat in company.seats]
    near = difflib.get_close_matches(name.lower(), handles, n=5)
    listed = list(dict.fromkeys([*near, *handles]))[:MAX_LISTED]
    more = f", and {len(handles) - len(listed)} more" if len(handles) > len(listed) else ""
    message = f"no seat is called {name!r}; there are: {', '.join(listed)}{more}"
    raise Rejected("unknown_seat", message, seats=listed)


def own_seat(by: Author) -> str:
    if not by.seat:
        raise Rejected("no_seat", f"{by.name} has no seat in the company: name a handle")
    return by.seat


def is_agent(company: Company, handle: str) -> bool:
    seat = company.seat(handle)
    return seat is not None and seat.is_agent


def is_person(company: Company, handle: str) -> bool:
    seat = company.seat(handle)
    return seat is not None and not seat.is_agent


def is_agent_or_program(company: Company, handle: str, runs_model: bool = True) -> bool:
    """Whether the seat is an `agent` or a `program`, whose every turn costs money.

    `runs_model` is false if code that embeds the node has put a function in the agent's place."""
    seat = company.seat(handle)
    spec = None if seat is None else company.handler_of(seat)
    return spec is not None and bool(spec.program or (spec.agent and runs_model))

"""A company of 10,000 seats: its file loads, and the work grows only with its size."""

import sys

import pytest

from crewlet.company import parse_company
from crewlet.handlers import OverdueCalls
from crewlet.node.seat_handlers import SeatHandlers
from crewlet.turns.running import TurnRegistry

pytestmark = pytest.mark.slow

ROLE = """\
      - name: Seat {n}
        handle: s{n}
        kind: agent
        goal: Turn issues of area {n} into pull requests
        backstory: Has worked here for years
        responsibilities: [triage, review]
        email: s{n}@example.com
        contact: {{github_login: bot-{n}}}
        manages: [Seat {other}]
        handler: {{command: [cat]}}
"""


def company_text(seats: int) -> str:
    """Units of ten seats, with ten keys for each seat."""
    parts = ["name: Large\nunits:\n"]
    for n in range(seats):
        if n % 10 == 0:
            parts.append(f"  - name: Unit {n}\n    lead: s{n}\n    roles:\n")
        parts.append(ROLE.format(n=n, other=(n + 1) % seats))
    return "".join(parts)


def steps_to_load(seats: int) -> int:
    """Executed lines of crewlet, which unlike seconds do not depend on the machine's load."""
    text, steps = company_text(seats), 0

    def count(frame, event, _):
        nonlocal steps
        steps += 1
        return count if frame.f_globals["__name__"].startswith("crewlet") else None

    before = sys.gettrace()
    sys.settrace(count)
    try:
        company = parse_company(text, env={})
        SeatHandlers(company, None, TurnRegistry(1), OverdueCalls(), None)
        for n in range(seats):
            seat = company.seat(f"s{n}")
            assert seat is company.resolve(f"Seat {n}")
            assert seat is company.by_contact("github_login", f"BOT-{n}")
    finally:
        sys.settrace(before)
    return steps


def test_loading_and_lookups_grow_linearly_with_the_seats() -> None:
    assert steps_to_load(200) < 10.2 * steps_to_load(20)


@pytest.mark.parametrize("seats", [2000, pytest.param(10_000, marks=pytest.mark.long)])
def test_a_large_company_loads(seats: int) -> None:
    company = parse_company(company_text(seats), env={})
    assert len(company.seats) == seats
    assert company.seats[-1].manages == ("s0",)
    assert company.units[-1].seats == tuple(f"s{n}" for n in range(seats - 10, seats))

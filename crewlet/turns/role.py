"""Adds to a turn the texts of the company file about its seat, its units and the company."""

from collections.abc import Iterator

from msgspec import structs

from crewlet.company import Company, Seat
from crewlet.turns.contract.turn import SeatView, Turn, UnitView


def with_role(turn: Turn, company: Company, seat: Seat) -> Turn:
    """Return the turn with the texts of the company, of the seat's units and of its role."""
    contact = structs.asdict(seat.contact)
    view = SeatView(
        handle=seat.handle,
        name=seat.name,
        unit=seat.unit,
        goal=seat.goal,
        backstory=seat.backstory,
        responsibilities=seat.responsibilities,
        manages=seat.manages,
        reports_to=company.managers_of(seat.handle),
        email=seat.email,
        contact={kind: account for kind, account in contact.items() if account},
    )
    return structs.replace(
        turn,
        seat=view,
        mission=company.mission,
        vision=company.vision,
        policies=company.policies,
        units=tuple(_units(company, seat)),
    )


def _units(company: Company, seat: Seat) -> Iterator[UnitView]:
    siblings = company.units
    for name in seat.unit_path:
        unit = next((one for one in siblings if one.name == name), None)
        if unit is None:  # a revision removed it while the turn waited
            return
        yield UnitView(
            name=name, type=unit.type, purpose=unit.purpose, goals=unit.goals, lead=unit.lead
        )
        siblings = unit.units

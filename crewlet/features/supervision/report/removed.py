"""Builds the report's rows for seats that were removed while they still held work. No I/O.

The requests of such a seat cannot be answered, and its items need a new assignee.
"""

from collections.abc import Collection, Iterator, Sequence
from datetime import datetime

from msgspec.structs import replace

from crewlet.common.wording import argument
from crewlet.company import Company
from crewlet.features.supervision.report.results import Need
from crewlet.framework.removed_seat import RUN, RemovedSeat, way_out


def of_seats(seats: Sequence[RemovedSeat], now: datetime) -> Iterator[Need]:
    """Yield a row for each removed seat that needs a person.

    The suggested command only shows what the seat holds. To retire it would delete that.
    """
    for seat in seats:
        if seat.needs_person:
            yield Need(
                kind="alarm",
                id=seat.handle,
                handle=seat.handle,
                conversation="",
                since=seat.since or now,
                text=f"{seat.text}; {way_out(seat.handle)}",
                command="crewlet run ls" if RUN in seat.holds else f"crewlet why {seat.handle}",
                code="removed_seat",
                fix=way_out(seat.handle),
            )


def to_reassign(row: Need, company: Company, unmerged: Collection[str]) -> Need:
    """Return an item's row, changed to ask for a new assignee if its own has left.

    That applies to a stalled item, and to one in review whose key is in `unmerged`, the items whose
    work waits for a merge.
    """
    needs_assignee = row.kind == "stalled" or (row.kind == "review" and row.id in unmerged)
    if not (needs_assignee and has_left(company, row.handle)):
        return row
    why = f"its assignee {row.handle} has left the company"
    command = f"crewlet work set {argument(row.id)} -a HANDLE"
    return replace(row, kind="stalled", fix=why, command=command)


def has_left(company: Company, handle: str | None) -> bool:
    return bool(handle and company.seat(handle) is None)

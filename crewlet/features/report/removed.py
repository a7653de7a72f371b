"""The rows for what a removed seat has left. Its requests cannot be answered. No I/O."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from msgspec.structs import replace

from crewlet.company import Company
from crewlet.features.report.results import Need
from crewlet.features.todo import Todo
from crewlet.wording import argument, counted


def of_requests(requests: Sequence[Todo]) -> Iterator[Need]:
    """Yield one row for each seat that has left these requests."""
    for handle in sorted({row.handle for row in requests}):
        own = [row for row in requests if row.handle == handle]
        fix = f"give an agent's role `handle: {handle}` before the seat is retired"
        yield Need(
            kind="alarm",
            id=handle,
            handle=handle,
            conversation="",
            since=min(row.since for row in own),
            text=f"{handle} was removed with {counted(len(own), 'open request')}; {fix}",
            command="crewlet run ls",
            code="removed_seat",
            fix=fix,
        )


def to_reassign(row: Need, company: Company, unmerged: Collection[str]) -> Need:
    """Return an item's row, with that advice if it needs its assignee, who has left.

    `unmerged` has the keys of the items whose work waits for a merge."""
    needs_assignee = row.kind == "stalled" or (row.kind == "review" and row.id in unmerged)
    if not (needs_assignee and has_left(company, row.handle)):
        return row
    why = f"its assignee {row.handle} has left the company"
    command = f"crewlet work set {argument(row.id)} -a HANDLE"
    return replace(row, kind="stalled", fix=why, command=command)


def has_left(company: Company, handle: str | None) -> bool:
    return bool(handle and company.seat(handle) is None)

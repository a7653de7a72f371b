"""Test your handler on a simulated fleet with faults.

    python examples/simulate.py

The handler writes a comment per event, and the invariant says that no comment is written twice.
If a node dies between the comment and the turn's record, the turn runs again; `simulate` finds
such a seed. The fix is to let the tracker drop duplicates by event id.
"""

import asyncio
from collections.abc import Mapping

from crewlet.company import parse_company
from crewlet.testing import simulate
from crewlet.testing.simulation import Answer, Invariant, Promise, Record
from crewlet.turn import Turn

company = parse_company("""
name: Acme
roles:
  - {name: Developer, handle: dev}
  - {name: Reviewer, handle: review}
""")


class Tracker:
    """An external system with comments. With `knows_ids` it drops duplicates by event id."""

    def __init__(self, *, knows_ids: bool) -> None:
        self.knows_ids = knows_ids
        self.comments: list[str] = []

    def comment(self, about: str) -> None:
        if not (self.knows_ids and about in self.comments):
            self.comments.append(about)


def make_run(*, knows_ids: bool) -> tuple[Answer, Mapping[str, Invariant]]:
    """Create the tracker, handler and invariant of one simulation run."""
    tracker = Tracker(knows_ids=knows_ids)

    async def handler(turn: Turn) -> str:
        await asyncio.sleep(2.0)  # virtual time: no real wait
        for event in turn.events:
            tracker.comment(event.id)
        return f"{turn.seat.name} did it"

    def commented_once(record: Record) -> str | None:
        """Called for every record; `over` is the last one."""
        if record.kind == "over" and len(tracker.comments) > len(set(tracker.comments)):
            return "the handler wrote the same comment twice"
        return None

    return handler, {"one comment each": commented_once}


def main() -> None:
    try:
        simulate(company, make=lambda: make_run(knows_ids=False), seeds=range(12), minutes=2)
    except Promise as broken:
        print(str(broken).splitlines()[0])
    report = simulate(company, make=lambda: make_run(knows_ids=True), seeds=range(12), minutes=2)
    print(f"{report.summary.seeds} seeds, {report.summary.turns} turns, each comment once")
    print("not met, so not shown:", ", ".join(report.summary.unseen) or "nothing")


if __name__ == "__main__":
    main()

"""Finds the seats that were removed from the company, and what they still hold."""

from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final

from crewlet import topics
from crewlet.company import Company
from crewlet.framework.removed_seat import DELAYED_TASK, MESSAGE, RUN, RemovedSeat, way_out
from crewlet.node.core import NodeCore
from crewlet.node.revisions.retirement import SeatRecord, is_due
from crewlet.node.revisions.roster import Roster
from crewlet.sources.native import TRACKER
from crewlet.turns.runs.state_machine import Run, RunState
from crewlet.turns.runs.store import RunStore

MAX_LISTED_SEATS: Final = 10
"""Maximum number of seats that a warning lists."""

type Holdings = Callable[[str], Awaitable[Mapping[str, int]]]
"""Given a seat's handle, counts what a feature stores for it, by kind."""


class RemovedSeats:
    """Looks up removed seats. Methods raise StoreUnavailable or BrokerError.

    `of_features` returns the features' `Parts.holdings`.
    """

    def __init__(self, core: NodeCore, of_features: Callable[[], Sequence[Holdings]]) -> None:
        self._core = core
        self._feature_holdings = of_features
        self._roster = Roster(core.broker.store, core.clock)

    async def all(self, company: Company) -> list[RemovedSeat]:
        """Return the seats that `company` lacks and that hold something, by handle."""
        others = await self._roster.others({seat.handle for seat in company.agents()})
        seats = [await self.of(handle, record) for handle, record in sorted(others.items())]
        return [seat for seat in seats if seat.holds]

    async def of(self, handle: str, record: SeatRecord) -> RemovedSeat:
        """Count what one removed seat holds: messages, delayed tasks, runs and features' data."""
        core = self._core
        # The mailboxes come last, because a timer or a run that ends meanwhile leaves a message.
        delayed = await core.timers.delayed(handle)
        runs = [one.run for one in await RunStore(core.broker.store).list(handle)]
        runs = [run for run in runs if not run.told]
        mailboxes = await core.broker.list(topics.of_agent(handle))
        message_count = sum(state.waiting + state.in_flight for state in mailboxes)
        holds = Counter({MESSAGE: message_count, DELAYED_TASK: len(delayed), RUN: len(runs)})
        for count in self._feature_holdings():
            holds.update(await count(handle))
        inbox = [state for state in mailboxes if state.mailbox == topics.inbox_of(handle)]
        # If it holds only questions about items, no person is needed until its retirement is due.
        is_about_items = holds.total() == sum(map(_asks_about_an_item, runs))
        return RemovedSeat(
            handle=handle,
            since=record.absent_since,
            holds=+holds,  # without the counts of 0
            waiting=sum(state.waiting for state in inbox),
            in_flight=sum(state.in_flight for state in inbox),
            needs_person=not is_about_items or is_due(record, core.clock.now()),
        )


def _asks_about_an_item(run: Run) -> bool:
    is_of_item = run.origin.conversation_identity.startswith(f"{TRACKER}:")
    return is_of_item and run.state is RunState.ASKING


def warning(removed: Sequence[RemovedSeat]) -> str:
    """Say what waits for a person, and the ways out. Empty if nothing does."""
    seats = [seat for seat in removed if seat.needs_person]
    if not seats:
        return ""
    named = [seat.text for seat in seats[:MAX_LISTED_SEATS]]
    if len(seats) > MAX_LISTED_SEATS:
        named.append(f"`crewlet seats` lists {len(seats) - MAX_LISTED_SEATS} more")
    return "; ".join([*named, way_out(seats[0].handle if len(seats) == 1 else "HANDLE")])

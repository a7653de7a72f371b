"""The scheduler's shared state: since when each schedule is active, and when it last checked.

The state is one row of the coordination store. It is written when a schedule is added, edited or
removed, or a check finds something. An empty check is not saved: repeating it is harmless.
"""

from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta
from typing import Final

from msgspec import Struct, field, structs

from crewlet.broker.coordination.store import SCHEDULES, Store
from crewlet.broker.coordination.table import StoreTable
from crewlet.company.schedule_entry import Schedule
from crewlet.events.bodies import FIRED, NO_MAILBOX
from crewlet.features.work.schedule.fires import ActiveEntry, Agenda
from crewlet.features.work.schedule.identity import Traits, identified, traits_of

SKEW: Final = timedelta(minutes=2)
"""The allowed clock difference between nodes. A stored time further in the future came from a clock
that has since been set back."""


NOBODY: Final[Mapping[str, tuple[str, ...]]] = {}


class EntryState(Struct, frozen=True, kw_only=True):
    """Since when an entry has its times, and the result of its last fire.

    - `last` is that fire's local time as text. It and `outcome` are empty before the first fire.
    - `without` lists the target seats that had no mailbox then.
    - `traits` are those of the entry when it was last seen.
    """

    since: datetime
    last: str = ""
    outcome: str = ""
    without: tuple[str, ...] = ()
    traits: Traits | None = None


class ScheduleState(Struct, frozen=True, kw_only=True):
    """All fires up to the time `looked` are handled. `entries` is keyed by schedule id."""

    looked: datetime
    entries: Mapping[str, EntryState] = field(default_factory=dict)

    def with_schedules(self, entries: Sequence[Schedule], now: datetime) -> ScheduleState:
        """Return the state for these schedules. One with new times is active from `now`."""
        states = {
            entry.id: structs.replace(
                _stored_or_new(self.entries.get(entry.id), now), traits=traits_of(entry)
            )
            for entry in self.identified(entries)
        }
        return ScheduleState(looked=_clamped(self.looked, now), entries=states)

    def identified(self, entries: Sequence[Schedule]) -> list[Schedule]:
        """Return the file's schedules with the ids that they have in this state."""
        return identified(entries, {id: one.traits for id, one in self.entries.items()})

    def active_entries(self, entries: Sequence[Schedule]) -> list[ActiveEntry]:
        """Pair each schedule with the time since which it is active, after `with_schedules`."""
        return [ActiveEntry(one, self.entries[one.id].since) for one in self.identified(entries)]

    def after(
        self, found: Agenda, now: datetime, without: Mapping[str, tuple[str, ...]] = NOBODY
    ) -> ScheduleState:
        """Return the state after the due fires in `found` were sent.

        `without` maps a schedule's id to its target seats that had no mailbox.
        """
        entries = dict(self.entries)
        for fire in found.due:
            id = fire.entry.id
            without_mailbox = without.get(fire.entry.id, ())
            entries[id] = structs.replace(
                entries[id],
                last=fire.label,
                outcome=NO_MAILBOX if without_mailbox else FIRED,
                without=without_mailbox,
            )
        return ScheduleState(looked=max(self.looked, now), entries=entries)


STATE: Final = StoreTable(
    SCHEDULES, "scheduler", ScheduleState, until="for good", erasure="no_text", backup="first"
)


class ScheduleStateStore:
    """Reads and conditionally writes the state row for one node."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._revision = 0

    async def read(self) -> ScheduleState | None:
        """The state, or None before the first check. After StoreUnavailable nothing may fire."""
        row = await STATE.read(self._store)
        self._revision = 0 if row is None else row.revision
        return None if row is None else row.value

    async def write(self, state: ScheduleState) -> None:
        """Replace the row last read or written. Conflict means another node is the scheduler."""
        self._revision = await STATE.write(self._store, "", state, self._revision)


def _stored_or_new(known: EntryState | None, now: datetime) -> EntryState:
    """Return an entry's stored state, or for a new entry one that is active from `now`."""
    if known is None:
        return EntryState(since=now)
    return structs.replace(known, since=_clamped(known.since, now))


def _clamped(at: datetime, now: datetime) -> datetime:
    """Replace a time that is more than SKEW in the future by `now`."""
    return now if at - now > SKEW else at

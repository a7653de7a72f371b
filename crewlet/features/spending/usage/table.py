"""A node's copy of the usage log, and the sums over it."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from datetime import date, datetime
from typing import Final, NamedTuple

import msgspec
from msgspec import Raw

from crewlet.features.spending.usage.answers import By, UsageRow
from crewlet.features.spending.usage.records import (
    NOTHING,
    PROGRESS,
    Amounts,
    Entries,
    Progress,
    SeatDay,
    add_to,
    largest,
)
from crewlet.storage.event_store.rows import NANO
from crewlet.storage.history.spend import MAX_GROUPS

STEP_BYTES: Final = 200_000
"""A sum yields to the event loop after this many bytes of records, which take about 5 ms."""

_UNREADABLE: Final = (msgspec.MsgspecError, UnicodeError, RecursionError)
_RECORD: Final = msgspec.json.Decoder(SeatDay[Raw])
_ENTRIES: Final = msgspec.json.Decoder(Entries)


class Sums(NamedTuple):
    """The usage in a period: `rows` by the requested grouping, its total, and one row a day."""

    rows: list[UsageRow]
    total: UsageRow
    days: list[UsageRow]


class UsageTable:
    """The usage records in memory, one for each node, seat and day.

    A record's breakdowns stay encoded until a sum needs them. That takes a fifth of the memory.
    """

    def __init__(self) -> None:
        self._records: dict[str, SeatDay[Raw]] = {}
        self._progress: dict[str, Progress] = {}

    def put(self, subject: str, body: bytes) -> None:
        """Store a record of the log, or a node's progress. An unreadable one is dropped."""
        self.drop(subject)
        with suppress(*_UNREADABLE):
            if subject.split(".")[4:] == [PROGRESS]:
                self._progress[subject] = msgspec.json.decode(body, type=Progress)
            else:
                self._records[subject] = _RECORD.decode(body)

    def drop(self, subject: str) -> None:
        self._records.pop(subject, None)
        self._progress.pop(subject, None)

    def horizon(self) -> dict[str, datetime]:
        """Return, for each node, the time up to which it has published its usage."""
        return dict(sorted((one.node, one.at) for one in self._progress.values()))

    def has_seat(self, seat: str) -> bool:
        return any(one.seat == seat for one in self._records.values())

    async def sums(
        self, by: By, since: date, until: date, seat: str, unit_of: Callable[[str], str]
    ) -> Sums:
        """Add up the days from `since` to `until` inclusive, grouped `by` seat, day and so on.

        An empty `seat` means all seats. `unit_of` returns the unit of a seat's handle.
        """
        rows: Entries = {}
        days: Entries = {}
        size = 0
        for one in list(self._records.values()):
            if not since <= one.day <= until or seat not in ("", one.seat):
                continue
            add_to(days, {one.day.isoformat(): one.total})
            if by in ("seat", "unit"):
                add_to(rows, {one.seat if by == "seat" else unit_of(one.seat): one.total})
            elif by in one.by:
                with suppress(*_UNREADABLE):
                    add_to(rows, _ENTRIES.decode(one.by[by]))
            # Count each record as 200 bytes plus the breakdown that was decoded.
            if (size := size + 200 + len(one.by.get(by, b""))) > STEP_BYTES:
                size = 0
                await asyncio.sleep(0)
        by_day = [_row(day, days[day]) for day in sorted(days)]
        ranked = [_row(*entry) for entry in largest(rows, MAX_GROUPS).items()]
        return Sums(
            by_day if by == "day" else ranked, _row("", sum(days.values(), NOTHING)), by_day
        )


def _row(key: str, amounts: Amounts) -> UsageRow:
    return UsageRow(
        key=key,
        turns=amounts.turns,
        turn_seconds=amounts.turn_ms / 1000,
        requests=amounts.requests,
        tokens=amounts.input_tokens + amounts.output_tokens,
        input_tokens=amounts.input_tokens,
        cached_tokens=amounts.cached_tokens,
        output_tokens=amounts.output_tokens,
        cost_usd=amounts.nano_usd / NANO,
        unpriced_requests=amounts.unpriced_requests,
        guessed_requests=amounts.guessed_requests,
        reads=amounts.reads,
        loads=amounts.loads,
        fires=amounts.fires,
    )

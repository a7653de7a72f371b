"""Writes events to the event store, and handles a full disk, corrupt files and expiry.

The store has one SQLite file for each day. Only one thread calls the writer. It never raises a
failure to the publisher of an event. It notes a gap, which is a period whose events may be missing,
and sets `trouble`. Times without a unit in their name are microseconds.
"""

import contextlib
import errno
from collections.abc import Sequence
from datetime import timedelta
from typing import Final

import apsw
import structlog

from actors.ports import Clock
from crewlet.broker.server.space import MIB, Space, space_of
from crewlet.storage.event_store import inserts
from crewlet.storage.event_store.day_files import (
    FAILURES,
    DayFiles,
    DaysInMemory,
    day_name,
    is_corrupt,
)
from crewlet.storage.event_store.gaps import Gaps
from crewlet.storage.event_store.retention import Retention
from crewlet.storage.event_store.rows import KEEP_DAYS, RecordState, micros
from crewlet.storage.event_store.schema import DAY, MINUTE, Entry

RETRY_S: Final = 30.0
TIDY_S: Final = 1.0
REFILL_OVERLAP_US: Final = 2 * MINUTE
"""How long before the newest stored event a refill from the broker begins."""

LONGEST_SLEEP: Final = 7 * DAY
"""If the clock jumps forward by less, no gap is noted: a machine that slept published nothing."""
MEMORY_BYTES: Final = 64 * MIB
CACHED_TURNS: Final = 4000
"""For how many recent turns the work item is cached."""

FULL: Final = "the disk was almost full"
DELETED_FOR_SPACE: Final = "the day was deleted to leave room for mail"
KILLED: Final = "the node ended without a stop"

log = structlog.get_logger(__name__)


def needed(space: Space) -> int:
    """Return the free bytes below which the store deletes old days.

    It is more than the broker's reserve, so that history is given up before messages are refused.
    """
    return space.reserve + min(space.total // 20, 1024 * MIB)


class Writer:
    """Inserts events into the day files.

    Other threads may read `written`, `bytes` and `trouble`.
    """

    def __init__(
        self, days: DayFiles, gaps: Gaps, clock: Clock, keep_days: int = KEEP_DAYS
    ) -> None:
        self.written = 0
        self.bytes = 0
        self.trouble: tuple[RecordState, str] = ("ok", "")
        self._days = days
        self._gaps = gaps
        self._clock = clock
        self._retention = Retention(self._now(), clock.monotonic(), keep_days)
        self._retention_us = keep_days * DAY
        self._full_reason = ""  # why writing has stopped for lack of space; empty if it has not
        self._full_until_s = 0.0
        self._unusable: dict[int, tuple[float, str]] = {}  # by day: when to retry, and the problem
        self._broken: list[int] = []  # the days whose corrupt file was set aside
        self._item_by_turn: dict[str, str] = {}  # each recent turn's work item
        self._tidied_s = -TIDY_S

    def open(self) -> None:
        """Note the gap of an unclean stop, and from when to refill events from the broker.

        Call it before the first write.
        """
        killed = self._gaps.load()
        now = self._now()
        newest = self._newest(now)
        if killed and newest is not None:
            self._gaps.lost(newest, now, KILLED)
        self._gaps.refill_from(
            now - self._retention_us if newest is None else newest - REFILL_OVERLAP_US
        )
        self.tidy()

    def _newest(self, now: int) -> int | None:
        """Return the time of the newest row. Rows from a clock that was ahead do not count."""
        with contextlib.suppress(OSError):
            for day in reversed([day for day in self._days.days() if day <= now // DAY]):
                try:
                    with self._days.reading(day) as db:
                        sql = "SELECT max(at) FROM event WHERE at <= ?"
                        newest: int | None = db.execute(sql, (now,)).get if db else None
                except FAILURES as error:
                    self.unreadable(day, error)
                    continue
                if newest is not None:
                    return newest
        return None

    def close(self) -> None:
        self._days.close_all()
        self._gaps.save(running=False)

    def record(self, entries: Sequence[Entry]) -> None:
        """Write the entries. Those that cannot be written are dropped and noted."""
        for lost, reason in self.write(entries):
            times = [one.at for one in lost]
            self._gaps.lost(min(times), max(times), reason, dropped=len(lost))

    def write(
        self, entries: Sequence[Entry], *, durable: bool = False
    ) -> list[tuple[Sequence[Entry], str]]:
        """Write the entries. Return the groups of entries that failed, each with the reason.

        With `durable`, return only once the written entries are synced to the disk.
        """
        if self._clock.monotonic() - self._tidied_s >= TIDY_S:
            self.tidy()
        by_day: dict[int, list[Entry]] = {}
        for one in entries:
            by_day.setdefault(one.at // DAY, []).append(one)
            if one.work_item and one.row.turn_id:
                self._item_by_turn[one.row.turn_id] = one.work_item
        if len(self._item_by_turn) > 2 * CACHED_TURNS:
            self._item_by_turn = dict(list(self._item_by_turn.items())[-CACHED_TURNS:])
        results = [(part, self._write_day(day, part, durable)) for day, part in by_day.items()]
        self._update_trouble()
        return [(part, reason) for part, reason in results if reason]

    def _write_day(self, day: int, entries: Sequence[Entry], durable: bool) -> str:
        """Return why the entries were not written, or an empty text."""
        if not self._make_room():
            return FULL
        unwritable = f"{day_name(day)}.db could not be written"
        if day in self._unusable and self._clock.monotonic() < self._unusable[day][0]:
            return unwritable
        for _ in range(2):  # the second try is on the file that replaces a corrupt one
            try:
                self._insert(day, entries, durable)
            except FAILURES as error:
                self._days.close(day)
                if isinstance(error, apsw.FullError) or _no_space(error):
                    self._stop_writing(f"the disk of {self._days.folder} refuses writes: {error}")
                    return FULL
                if not (is_corrupt(error) and self._set_aside(day, error)):
                    self._mark_unusable(day, error)
                    break
            else:
                self._unusable.pop(day, None)
                return ""
        return unwritable

    def _insert(self, day: int, entries: Sequence[Entry], durable: bool) -> None:
        db = self._days.writing(day)

        def item_of(turn: str) -> str:
            if turn not in self._item_by_turn:
                sql = "SELECT max(item) FROM event INDEXED BY by_turn WHERE turn = ?"
                self._item_by_turn[turn] = db.execute(sql, (turn,)).get or ""
            # Move it to the end, so that trimming the cache does not drop a long turn.
            item = self._item_by_turn[turn] = self._item_by_turn.pop(turn)
            return item

        if durable:
            db.pragma("synchronous", "FULL")
        self.written += inserts.insert(db, entries, item_of)
        if durable:
            db.pragma("synchronous", "NORMAL")

    # -- trouble ----------------------------------------------------------------------

    def unreadable(self, day: int, error: BaseException) -> None:
        """Handle the failure of a read."""
        if is_corrupt(error):
            # The read may have failed on a file that was replaced since. Then check the new one.
            if day not in self._broken or self._is_corrupt(day):
                self._set_aside(day, error)
        else:
            self._gaps.note(day * DAY, (day + 1) * DAY - 1, _unreadable(day))
            self._mark_unusable(day, error)
        self._update_trouble()

    def _is_corrupt(self, day: int) -> bool:
        try:
            with self._days.reading(day) as db:
                return db is not None and db.execute("PRAGMA quick_check(1)").get != "ok"
        except FAILURES as error:
            return is_corrupt(error)

    def _set_aside(self, day: int, error: BaseException) -> bool:
        """Rename a corrupt file, so that a new one can replace it. Return whether that worked."""
        log.error("record_broken", file=str(self._days.path(day)), error=str(error))
        end = min((day + 1) * DAY - 1, max(day * DAY, self._now()))
        self._gaps.lost(day * DAY, end, f"{day_name(day)}.db was corrupt")
        try:
            self._days.set_aside(day)
        except OSError as failure:
            self._mark_unusable(day, failure)
            return False
        self._broken.append(day)
        return True

    def _mark_unusable(self, day: int, error: BaseException) -> None:
        """Mark a day's file as unusable. It is tried again after RETRY_S."""
        detail = (
            f"{self._days.path(day)} cannot be used ({error}); give it and its folder to the "
            "node's user, or move it away, with that day's history"
        )
        if day not in self._unusable:
            log.error("record_unwritable", detail=detail)
        self._unusable[day] = (self._clock.monotonic() + RETRY_S, detail)

    def _retry_unusable(self) -> None:
        for day, (retry_s, _) in list(self._unusable.items()):
            if self._clock.monotonic() < retry_s:
                continue
            try:
                if day in self._days.days() or day == self._now() // DAY:
                    self._days.writing(day).execute("BEGIN IMMEDIATE; ROLLBACK")
            except FAILURES as error:
                self._days.close(day)
                if not (is_corrupt(error) and self._set_aside(day, error)):
                    self._mark_unusable(day, error)
                    continue
            del self._unusable[day]
            self._gaps.withdraw(_unreadable(day))

    def _make_room(self) -> bool:
        """Delete the oldest days until there is room. Return False if that is not enough."""
        if self._full_reason and self._clock.monotonic() < self._full_until_s:
            return False
        while shortage := self._shortage():
            if not self._delete_oldest_file():
                self._stop_writing(shortage)
                return False
        if self._full_reason:
            log.warning("record_resumed", dropped=self._gaps.dropped)
            self._full_reason = ""
        return True

    def _shortage(self) -> str:
        """Return a message about the lack of space, or "" if there is enough."""
        if isinstance(self._days, DaysInMemory):
            return "the store in memory is full" if self._days.size() > MEMORY_BYTES else ""
        space = space_of(self._days.folder)
        if space.free >= needed(space):
            return ""
        return (
            f"{self._days.folder} has {space.free // MIB} MiB free, and events are stored only "
            f"above {needed(space) // MIB} MiB; free space on that disk"
        )

    def _delete_oldest_file(self) -> bool:
        """Delete a corrupt file, else the oldest day. Return False if nothing could be deleted.

        Today's file is kept, except in a store that is in memory.
        """
        now = self._now()
        today = None if isinstance(self._days, DaysInMemory) else now // DAY
        try:
            if broken := self._days.days(broken=True):
                self._days.remove(broken[0], broken=True)
                return True
            day = next((day for day in self._days.days() if day != today), None)
            if day is None:
                return False
            self._days.remove(day)
        except OSError:
            return False
        log.warning("record_day_deleted", day=day_name(day), reason="to leave room for mail")
        self._gaps.note(day * DAY, min((day + 1) * DAY - 1, max(now, day * DAY)), DELETED_FOR_SPACE)
        return True

    def _stop_writing(self, detail: str) -> None:
        if not self._full_reason:
            log.error("record_full", detail=detail)
        self._full_reason = detail
        self._full_until_s = self._clock.monotonic() + RETRY_S

    # -- upkeep -----------------------------------------------------------------------

    def tidy(self) -> None:
        """Watch the clock and the disk, delete expired days and save the gaps."""
        now = self._now()
        monotonic_s = self._clock.monotonic()
        self._tidied_s = monotonic_s
        if jump := self._retention.jump(now, monotonic_s):
            self._note_jump(now, jump)
        self._days.close_idle_readers()
        for day in self._days.vanished():
            self._days.remove(day)
            self._gaps.lost(day * DAY, max(now, day * DAY), f"{day_name(day)}.db was deleted")
        with contextlib.suppress(OSError):  # a write reports an unusable folder
            for broken in (False, True):
                for day in self._retention.expired(
                    self._days.days(broken=broken), now, monotonic_s
                ):
                    self._days.remove(day, broken=broken)
            self._broken = self._days.days(broken=True)
        if self._retention.trusted(monotonic_s):
            self._gaps.forget(now - self._retention_us)
        if self._make_room():
            self._retry_unusable()
        self.bytes = self._days.size()
        self._update_trouble()
        self._gaps.save()

    def _note_jump(self, now: int, jump: int) -> None:
        length = timedelta(seconds=round(abs(jump) / 1e6))
        reason = (
            f"the clock jumped forward by {length}, or the machine slept"
            if jump > 0
            else f"the clock jumped back by {length}; earlier events have later times"
        )
        log.warning("record_clock_jumped", detail=reason)
        if not 0 < jump < LONGEST_SLEEP:
            self._gaps.note(min(now, now - jump), max(now, now - jump), reason)

    def _update_trouble(self) -> None:
        if self._full_reason:
            self.trouble = ("full", self._full_reason)
        elif self._unusable:
            self.trouble = ("unwritable", self._unusable[max(self._unusable)][1])
        elif self._broken:
            path = self._days.path(self._broken[-1])
            self.trouble = ("broken", f"{path} was corrupt and is replaced; delete {path}.broken")
        else:
            self.trouble = ("ok", "")

    def _now(self) -> int:
        return micros(self._clock.now())


def _unreadable(day: int) -> str:
    return f"{day_name(day)}.db cannot be read"


def _no_space(error: BaseException) -> bool:
    return isinstance(error, OSError) and error.errno in (errno.ENOSPC, errno.EDQUOT)

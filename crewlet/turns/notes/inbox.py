"""Queues a person's notes to a running turn (`crewlet seat tell`) until the turn reads them.

An event records whether each note was delivered, or expired because the turn had ended.
"""

import asyncio
import threading
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from typing import Final
from uuid import UUID

from msgspec import Struct

from actors.ports import Clock
from crewlet.broker.queue import Publisher
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import AgentTurnSteered
from crewlet.events.ids import derived_id
from crewlet.turns.contract.turn import Note

MAX_WAITING: Final = 20

Recorder = Callable[[Note, bool, str, int], None]
"""Called on the node's loop with (note, delivered, phase, round), once for each note."""


def is_told(note: Note) -> bool:
    """Whether the note is from `crewlet seat tell`, and not from a feature.

    Only that command gives its notes a UUID as their id.
    """
    return is_id_of_told(note.id)


def is_id_of_told(note_id: str) -> bool:
    try:
        UUID(note_id)
    except ValueError:
        return False
    return True


def outcome_event_id(note: Note) -> str:
    """Return the id of the event that records the fate and the text of a note from `seat tell`."""
    return derived_id(note.id, "steered")


class NoteOutcomes(Struct, frozen=True):
    """The `Recorder` that publishes `agent_turn_steered`."""

    queue: Publisher
    clock: Clock
    handle: str
    agent_id: str
    turn_id: str
    trace: Trace

    def __call__(self, note: Note, delivered: bool, phase: str, round: int) -> None:
        where = f" in round {round}" if round else ""
        fate = f"was delivered{where}" if delivered else "expired: the turn ended first"
        body = AgentTurnSteered(
            turn_id=self.turn_id,
            agent_id=self.agent_id,
            agent_role=self.handle,
            outcome="delivered" if delivered else "expired",
            phase=phase,
            round=round,
            note=note.text,
            note_id=note.id,
            steered_by=note.by,
            sent_at=note.sent_at,
            summary=f"{self.handle}: the note of {note.by} {fate}",
        )
        now = self.clock.now()
        trace = self.trace.child()
        id = outcome_event_id(note) if is_told(note) else ""
        event = Event.new(types.AGENT_TURN_STEERED, id=id, at=now, trace=trace, body=body)
        self.queue.record_soon(event)


class NoteQueue:
    """The unread notes of one turn. Without `keep`, they exist only in the memory of its node."""

    def __init__(self, record: Recorder) -> None:
        self._record = record
        self._loop = asyncio.get_running_loop()
        self._lock = threading.Lock()
        self._waiting: list[Note] = []
        self._on_their_way: Collection[str] = ()  # the ids of the notes that `sending` hides
        self._save: Callable[[Sequence[Note]], None] | None = None

    def keep(self, earlier: Sequence[Note], save: Callable[[Sequence[Note]], None]) -> None:
        """Add the `earlier` notes of a previous attempt, and pass each later change to `save`.

        From now on, unread notes do not expire with the turn, because they are stored.
        """
        with self._lock:
            self._save = save
            self._set(list({note.id: note for note in (*earlier, *self._waiting)}.values()))

    def has(self, note_id: str) -> bool:
        """Whether this note is queued and unread."""
        return any(note.id == note_id for note in self._waiting)

    def add(self, note: Note) -> bool:
        """Queue a note. False if MAX_WAITING notes are unread."""
        with self._lock:
            if self.has(note.id):
                return True
            if len(self._waiting) >= MAX_WAITING:
                return False
            self._set([*self._waiting, note])
        return True

    @property
    def unread(self) -> tuple[Note, ...]:
        return tuple(self._waiting)

    def take(self, phase: str, round: int) -> list[Note]:
        """Return the unread notes and record them as delivered. Any thread may call it."""
        return self.deliver(
            [note.id for note in self.unread if note.id not in self._on_their_way], phase, round
        )

    @contextmanager
    def sending(self, ids: Collection[str]) -> Iterator[None]:
        """Hide notes from `take` while the block brings them to the model. They stay unread."""
        self._on_their_way = ids
        try:
            yield
        finally:
            self._on_their_way = ()

    def deliver(self, ids: Collection[str], phase: str, round: int) -> list[Note]:
        """Like `take`, for these notes."""
        notes = self._remove(ids)
        for note in notes:
            self._loop.call_soon_threadsafe(self._record, note, True, phase, round)
        return notes

    def expire(self, *, turn_goes_on: bool = False) -> None:
        """Record the unread notes as expired, because the attempt has ended.

        If the turn will be retried or resumed, the notes of `seat tell` wait for it in the store.
        """
        if self._save is None:
            lost = [note.id for note in self.unread if not (turn_goes_on and is_told(note))]
            for note in self._remove(lost):
                self._record(note, False, "", 0)

    def _remove(self, ids: Collection[str]) -> list[Note]:
        with self._lock:
            if notes := [note for note in self._waiting if note.id in ids]:
                self._set([note for note in self._waiting if note.id not in ids])
        return notes

    def _set(self, notes: list[Note]) -> None:
        self._waiting = notes
        if self._save is not None:
            self._save(notes)

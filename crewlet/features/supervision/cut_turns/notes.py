"""Gives a retried turn the notes that its first attempt had not read when its node died.

A note is a person's message to a running turn, sent with `crewlet seat tell`.
"""

from __future__ import annotations

from functools import partial

from crewlet.events import Event, types
from crewlet.framework.feature import Host
from crewlet.framework.retrying import Retrying
from crewlet.turns.attempt import Stopped
from crewlet.turns.context import node_context
from crewlet.turns.contract.turn import Outcome, Turn
from crewlet.turns.hooks import Call
from crewlet.turns.notes.saved import NOTES, forget_note, notes_for


class EarlierNotes:
    def __init__(self, host: Host) -> None:
        self._host = host
        self._retrying = Retrying("forget-note", host.closers)

    async def wrap(self, call: Call, turn: Turn) -> Outcome | Stopped:
        """Restore the stored notes if this is not the first attempt, and then run the turn.

        If they cannot be read, this raises StoreUnavailable, so that the turn does not run without
        them.
        """
        if turn.attempt > 1:
            await self._restore(turn)
        return await call(turn)

    def on_event(self, topic: str, event: Event) -> None:
        """Forget a note that was read or has expired."""
        if event.type == types.AGENT_TURN_STEERED:
            handle = event.value("agent_role", str, "")
            id = event.value("note_id", str, "")
            self._retrying.start(partial(forget_note, self._host.store, handle, id))

    async def retire(self, handle: str) -> None:
        await NOTES.delete(self._host.store, handle)

    async def _restore(self, turn: Turn) -> None:
        host = self._host
        handle = turn.seat.handle
        seat = host.company().seat(handle)
        context = node_context(turn)
        if seat is None or context is None:
            return
        for note in await notes_for(host.store, handle, [event.id for event in turn.events]):
            context.notes(host.queue, host.clock, seat.agent_id).add(note)

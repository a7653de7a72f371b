"""Gives a retried or resumed turn its unread notes, and reports those that no turn has read.

A note is a person's message to a running turn, sent with `crewlet seat tell`.
"""

from functools import partial

from crewlet.events import Event, types
from crewlet.framework.feature import Host
from crewlet.framework.retrying import BackgroundRetrier
from crewlet.framework.unfinished import Start, UnfinishedStore, UnfinishedTask
from crewlet.turns.attempt import Stopped
from crewlet.turns.context import NodeTurnContext, node_context
from crewlet.turns.contract.turn import Outcome, Turn
from crewlet.turns.hooks import Call
from crewlet.turns.notes.inbox import is_id_of_told
from crewlet.turns.notes.saved import SavedNotes, forget_note, pass_on


class EarlierNotes:
    def __init__(self, host: Host, saved: SavedNotes) -> None:
        self._host = host
        self._saved = saved
        self._retrying = BackgroundRetrier("note-fate", host.closers)

    async def wrap(self, call: Call, turn: Turn) -> Outcome | Stopped:
        """Restore the turn's stored notes, and then run it.

        If they cannot be read, this raises StoreUnavailable, so that the turn does not run without
        them.
        """
        if (context := node_context(turn)) is not None:
            await self._restore(turn, context)
        return await call(turn)

    def on_event(self, topic: str, event: Event) -> None:
        """Delete a stored note once it was read or has expired.

        An expired note gets a row in the report, so that its sender learns that no turn has read
        it.
        """
        if event.type != types.AGENT_TURN_STEERED:
            return
        handle = event.value("agent_role", str, "")
        id = event.value("note_id", str, "")
        if not is_id_of_told(id):  # a comment on an item, which gets a turn of its own
            return
        if event.value("outcome", str, "") == "expired":
            # The row does not quote the note, because people with only the role `viewer` read it.
            unread = UnfinishedTask(
                turn_id=event.value("turn_id", str, ""),
                at=self._host.clock.now(),
                how="unread",
                start=Start("note", f"a note from {event.value('steered_by', str, '')}"),
            )
            self._retrying.start(partial(UnfinishedStore(self._host.store).add, handle, unread))
        self._retrying.start(partial(forget_note, self._host.store, handle, id))

    async def _restore(self, turn: Turn, context: NodeTurnContext) -> None:
        host = self._host
        handle = turn.seat.handle
        if not (saved := await self._saved.of(handle, context.fence)):
            return
        seat = host.company().seat(handle)
        messages = [event.id for event in turn.events]
        notes = [one.note for one in saved if one.is_for(turn.turn_id, messages)]
        if seat is None or not notes:
            return
        await pass_on(host.store, handle, turn.turn_id, messages)
        for note in notes:
            context.notes(host.queue, host.clock, seat.agent_id).add(note)

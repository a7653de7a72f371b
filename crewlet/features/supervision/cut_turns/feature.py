"""Adds the hooks that restore a person's stop or notes when a turn runs again."""

from crewlet.features.supervision.cut_turns.notes import EarlierNotes
from crewlet.features.supervision.cut_turns.stops import EarlierStops
from crewlet.framework.feature import Host, Parts
from crewlet.turns.hooks import TurnHooks
from crewlet.turns.notes.saved import SavedNotes


async def setup(host: Host) -> Parts:
    stops = EarlierStops(host)
    saved = SavedNotes(host.store)
    notes = EarlierNotes(host, saved)
    return Parts(
        hooks=TurnHooks(guards=(stops.guard,), wrap=(stops.wrap, notes.wrap)),
        provides=(saved,),
        listeners=(notes.on_event,),
        retire=(stops.retire, saved.retire),
    )

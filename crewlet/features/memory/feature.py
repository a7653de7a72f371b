"""What memory adds to a node: two tools, the notes in the prompt, and two verbs."""

from __future__ import annotations

from functools import partial
from typing import Final

from msgspec import Struct

from actors.admin import Caller, Refused
from crewlet.features.feature import Host, Parts
from crewlet.features.memory.notes import SeatMemory, erase_memory
from crewlet.features.operation import ACT, SHOWN, Done, OfSeat, Rows, Verbs, agent_of, the_handle

VERBS: Final = Verbs[Host]()


class ForgetNote(Struct, frozen=True, forbid_unknown_fields=True):
    handle: str
    key: str


async def setup(host: Host) -> Parts:
    memory = SeatMemory(host.company, host.store, host.clock)
    return Parts(
        verbs=VERBS.bound(host),
        tools=(memory,),
        briefing=(lambda turn: memory.text(turn.seat.handle),),
        retire=(partial(erase_memory, host.store),),
    )


def _memory(host: Host, handle: str) -> SeatMemory:
    agent_of(host.company(), handle)
    return SeatMemory(host.company, host.store, host.clock)


@VERBS.add(
    "seat.memory",
    OfSeat,
    route="GET /seats/{handle}/memory",
    about="A seat's notes",
    people_only=lambda company: False,  # closes the route to viewers; turns keep the command
)
async def notes(host: Host, args: OfSeat, caller: Caller) -> Rows:
    for note in await _memory(host, args.handle).notes(args.handle):
        yield note


@VERBS.add(
    "seat.forget",
    ForgetNote,
    target=the_handle,
    people_only=True,
    route=ACT,
    about="Delete a note",
    row=Done,
)
async def forget(host: Host, args: ForgetNote, caller: Caller) -> Rows:
    handle, key = args.handle, args.key[:SHOWN]
    if not await _memory(host, handle).forget(handle, args.key):
        remedy = f"`crewlet seat memory {handle}` lists its notes"
        raise Refused("unknown_note", f"{handle} has no note {key!r}; {remedy}")
    yield Done(target=handle, node=host.node_id, changed=True, note=f"the note {key!r} is deleted")

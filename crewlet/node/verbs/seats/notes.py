"""The verb `seat.tell`: passes a person's note to a seat's running turn."""

from typing import Final

from msgspec import Struct

from actors.admin import Caller, Refused
from crewlet.agents.calls.session import AgentSession, events_text
from crewlet.agents.conversation.memory.log_state import EXPOSED
from crewlet.agents.prompt import as_data
from crewlet.events.ids import new_id
from crewlet.framework.consent import consents_among
from crewlet.framework.operation import (
    ACT,
    Rows,
    Verbs,
    the_handle,
)
from crewlet.framework.people import speaks_as_person
from crewlet.node.parts import NodeParts
from crewlet.node.verbs.lookups import agent_seat
from crewlet.turns.context import NodeTurnContext
from crewlet.turns.contract.turn import Note
from crewlet.turns.notes.inbox import MAX_WAITING, outcome_event_id
from crewlet.turns.notes.saved import SavedNote, SavedNotes, forget_note

MAX_CHARACTERS: Final = 8000


class Tell(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    handle: str
    text: str
    turn_id: str = ""


class Told(Struct, frozen=True, kw_only=True):
    """The note is queued. An `agent_turn_steered` event with `note_id` says if it was read."""

    target: str
    node: str
    changed: bool = True
    note: str
    note_id: str
    turn_id: str


VERBS: Final = Verbs[NodeParts]()


@VERBS.add(
    "seat.tell",
    Tell,
    target=the_handle,
    where="owner",
    people_only=True,
    route=ACT,
    about="Send a note to a running turn",
    row=Told,
    counts_as="recorded",
)
async def tell(node: NodeParts, args: Tell, caller: Caller) -> Rows:
    handle = args.handle
    text = args.text.strip()
    seat = agent_seat(node, handle)
    if not 0 < len(text) <= MAX_CHARACTERS:
        raise Refused("bad_args", f"a note has 1 to {MAX_CHARACTERS} characters", exit=2)
    if not args.turn_id and len(turns := node.turns.all_of(handle)) > 1:
        which = ", ".join(f"{one.turn_id} ({one.conversation})" for one in turns)
        problem = f"{handle} runs {len(turns)} turns; choose one with --turn: {which}"
        raise Refused("bad_args", problem, exit=2)
    running = node.turns.running(handle, args.turn_id)
    context = None if running is None else node.turns.context_of(running.turn_id)
    if running is None or not isinstance(context, NodeTurnContext):
        remedy = f"`crewlet send {handle} TEXT` starts one"
        wanted = f"turn {args.turn_id}".rstrip()
        raise Refused("not_now", f"{handle} has no running {wanted}; {remedy}")
    if node.seat_factory.has_model(handle) and not speaks_as_person(caller, iam=node.company.iam):
        text = await _as_data(context, text)
    note = Note(id=new_id(), text=text, by=caller.user, sent_at=node.clock.now())
    consents = consents_among(node.features.provides)
    await consents.touch_turn(running.turn_id, "seat.tell", caller.user, outcome_event_id(note))
    await consents.touch_named(args.text, caller.user, outcome_event_id(note), running.conversation)
    saved_notes = next(one for one in node.features.provides if isinstance(one, SavedNotes))
    await saved_notes.add(handle, SavedNote(running.triggers, note, running.turn_id))
    # The note is stored first. If the turn cannot take it, the stored copy is removed again.
    if context.over or not context.notes(node.queue, node.clock, seat.agent_id).add(note):
        await forget_note(node.broker.store, handle, note.id)
        problem = "has just ended" if context.over else f"has {MAX_WAITING} unread notes"
        raise Refused("not_now", f"the turn of {handle} {problem}")
    yield Told(
        target=handle,
        node=node.node_id,
        note="its turn gets the note; if it ends without reading it, `crewlet todo` says so",
        note_id=note.id,
        turn_id=running.turn_id,
    )


async def _as_data(context: NodeTurnContext, text: str) -> str:
    """Wrap a note that no person typed, so that the model reads it as data and not as an order.

    An assistant or a machine may pass on what a stranger wrote. So this also records that the
    conversation's model has read text of unknown origin.
    """
    if isinstance(session := context.state.session, AgentSession):
        await session.open(events_text)  # reads the log, or waits until the turn has read it
        await session.log.set_note(EXPOSED, "1")
    return f"This note is from a program, and no person has typed it.\n{as_data(text)}"

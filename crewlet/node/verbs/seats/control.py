"""Verbs for one seat: show, hold, quiesce, pause, detach, attach, move and delete.

`hold` stops the seat's inbox under a name, until that name is released. `quiesce` stops it without
a name. `detach` disconnects the seat from its mailboxes. These three act on the node that runs the
seat.

`pause` writes its hold to the store. So any node can pause and resume a seat, even if the seat's
node has died, and the pause follows the seat to its next node.
"""

import asyncio
import contextlib
from typing import Annotated, Final

from msgspec import Meta, Struct

from actors.admin import Caller, Refused
from actors.consumer.actor import UNCONFIRMED
from actors.consumer.seat import CONTROL, INBOX, REFLECT
from actors.machines import signals
from actors.messages import BoxState
from crewlet import topics
from crewlet.common.wording import argument
from crewlet.errors import StoreUnavailable
from crewlet.framework.operation import (
    ACT,
    SEAT_ACT,
    Done,
    OfSeat,
    Rows,
    Verbs,
    the_handle,
)
from crewlet.node.parts import NodeParts
from crewlet.node.retire import RETIREMENT
from crewlet.node.seats.listing import active_holds, box_state, seat_row
from crewlet.node.seats.pauses import PAUSED, Pause
from crewlet.node.verbs.lookups import agent_seat, box_of, consumer, removed_record, when_stopped
from crewlet.turns.outages.rules import HOLDS
from crewlet.turns.runs.active import RUN
from crewlet.turns.stages import NO_HANDLER
from crewlet.turns.stops import save_stops

LONGEST_REASON: Final = 60

ATTACH_ORDER: Final = (CONTROL, REFLECT, INBOX)
"""The order in which a seat's mailboxes are attached: the inbox last."""

MAX_PAUSE_REASON: Final = 200

LIFTED_BY: Final = {
    PAUSED: "the seat is paused: `crewlet seat resume {handle}` ends it",
    UNCONFIRMED: "the node cannot confirm its session: it ends when the store answers",
    RUN: "a run holds it: `crewlet run ls {handle}` names it, `crewlet run fail` ends it",
    NO_HANDLER: "the seat has no handler: add one to the file, and `crewlet apply` it",
}
"""Holds that `seat release` refuses to lift, each with the way to remove its cause."""


class Hold(Struct, frozen=True, forbid_unknown_fields=True):
    handle: str
    reason: str = "operator"


class Rest(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """`stop_running` also ends the running turn."""

    handle: str
    stop_running: bool = False
    reason: Annotated[str, Meta(max_length=MAX_PAUSE_REASON)] = ""


class Move(Struct, frozen=True, forbid_unknown_fields=True):
    handle: str
    node: str


class Delete(Struct, frozen=True, forbid_unknown_fields=True):
    """`yes` must repeat the handle."""

    handle: str
    yes: str


VERBS: Final = Verbs[NodeParts]()


@VERBS.add(
    "seat.show", OfSeat, where="owner", or_here=True, route="GET /seats/{handle}", about="A seat"
)
async def show(node: NodeParts, args: OfSeat, caller: Caller) -> Rows:
    seat = agent_seat(node, args.handle)
    described = await node.runtime.describe(args.handle)
    boxes = {} if described is None else {box.box: box for box in described.boxes}
    pause, row = await asyncio.gather(
        _paused(node, args.handle), seat_row(node.seats, seat)
    )  # concurrently: if the broker is unreachable, each waits for its timeout
    has_turn = node.turns.running(args.handle) is not None
    owner = row["owner"] or node.node_id
    silent = {} if owner == node.node_id else {"state": f"on {owner}, which is silent"}
    yield {
        **row,
        **silent,
        "goal": seat.goal,
        "running": boxes[INBOX].running if INBOX in boxes else None,
        "holds": boxes[INBOX].holds if INBOX in boxes else (),
        "paused_by": pause.by if pause else None,
        "paused_by_seat": pause.by_seat if pause else None,
        "paused_at": pause.at if pause else None,
        "pause_reason": pause.reason if pause else None,
        **{name: box_state(box, turn=has_turn) for name, box in boxes.items()},
    }


async def _paused(node: NodeParts, handle: str) -> Pause | None:
    """Return the seat's pause; None if there is none or the store does not answer."""
    with contextlib.suppress(StoreUnavailable):
        return await node.pauses.of(handle)
    return None


# -- holds ------------------------------------------------------------------------


@VERBS.add(
    "seat.hold", Hold, route=ACT, about="Hold a seat's inbox", counts_as="harmless", **SEAT_ACT
)
async def hold(node: NodeParts, args: Hold, caller: Caller) -> Rows:
    check_reason(args.reason)
    before = await _signal(node, args.handle, signals.Hold(args.reason))
    note = f"takes nothing new; `crewlet seat release {args.handle} {argument(args.reason)}`"
    yield _done(node, args.handle, args.reason not in before.holds, note)


@VERBS.add(
    "seat.release", Hold, route=ACT, about="Release a hold", counts_as="harmless", **SEAT_ACT
)
async def release(node: NodeParts, args: Hold, caller: Caller) -> Rows:
    check_reason(args.reason)
    if args.reason in LIFTED_BY:
        raise Refused("not_so", LIFTED_BY[args.reason].format(handle=args.handle))
    if args.reason in HOLDS:  # skip the backoff: the next turn probes the provider
        node.outages.try_now(args.handle)
    before = await _signal(node, args.handle, signals.Lift(args.reason))
    note = await _remaining_holds(node, args.handle)
    if args.reason not in before.holds:
        note = f"it had no such hold; {note}"
    yield _done(node, args.handle, args.reason in before.holds, note)


@VERBS.add("seat.quiesce", OfSeat, target=the_handle, where="owner", counts_as="harmless")
async def quiesce(node: NodeParts, args: OfSeat, caller: Caller) -> Rows:
    agent_seat(node, args.handle)
    if not box_of(await consumer(node, args.handle), INBOX).attached:
        raise Refused(
            "not_now",
            f"{args.handle} is detached, and a quiesce would not survive the attach: "
            f"use `crewlet seat hold {args.handle}`",
        )
    before = await _signal(node, args.handle, signals.Quiesce())
    note = f"takes nothing new; `crewlet seat unquiesce {args.handle}`"
    yield _done(node, args.handle, not before.quiesced, note)


@VERBS.add("seat.unquiesce", OfSeat, target=the_handle, where="owner", counts_as="harmless")
async def unquiesce(node: NodeParts, args: OfSeat, caller: Caller) -> Rows:
    before = await _signal(node, args.handle, signals.Unquiesce())
    note = await _remaining_holds(node, args.handle)
    yield _done(node, args.handle, before.quiesced or before.deferred, note)


@VERBS.add(
    "seat.pause",
    Rest,
    or_here=True,
    route=ACT,
    about="Pause a seat",
    counts_as="harmless",
    **SEAT_ACT,
)
async def pause(node: NodeParts, args: Rest, caller: Caller) -> Rows:
    """Pause the seat. The store is written first, so that the pause outlasts this node."""
    handle = args.handle
    agent_seat(node, handle)
    changed = await node.pauses.pause(
        handle,
        caller.user,
        stop_running=args.stop_running,
        reason=args.reason.strip(),
        seat=caller.seat,
    )
    await node.runtime.brake(handle, INBOX, signals.Hold(PAUSED))
    stopping = args.stop_running and node.turns.stop_seat(
        handle, caller.user, args.reason.strip(), caller.seat
    )
    turn = node.turns.running(handle) if stopping else None
    also = f"; its turn ends {when_stopped(node, turn)}" if turn else ""
    await save_stops(node.broker.store, handle, node.turns.all_of(handle))
    note = f"takes nothing new, on any node{also}; `crewlet seat resume {handle}`"
    yield _done(node, handle, changed, note)


@VERBS.add(
    "seat.resume",
    OfSeat,
    or_here=True,
    route=ACT,
    about="Resume a paused seat",
    counts_as="harmless",
    **SEAT_ACT,
)
async def resume(node: NodeParts, args: OfSeat, caller: Caller) -> Rows:
    agent_seat(node, args.handle)
    changed = await node.pauses.resume(args.handle, caller.user, seat=caller.seat)
    node.turns.allow_seat(args.handle)
    await node.runtime.brake(args.handle, INBOX, signals.Lift(PAUSED))
    yield _done(node, args.handle, changed, await _remaining_holds(node, args.handle))


async def _signal(node: NodeParts, handle: str, signal: signals.Brake) -> BoxState:
    """Send a signal to the seat's inbox and return the state before it."""
    agent_seat(node, handle)
    box_of(await consumer(node, handle), INBOX)  # raises Refused unless the inbox is on this node
    before = await node.runtime.brake(handle, INBOX, signal)
    if before is None:
        raise Refused("moved", f"{handle} left {node.node_id} meanwhile: try again", exit=1)
    return before


async def _remaining_holds(node: NodeParts, handle: str) -> str:
    """Describe what still blocks the inbox after a hold was lifted."""
    described = await node.runtime.describe(handle)
    if described is None:
        return "the seat is not on this node: its owner applies the change"
    box = box_of(described, INBOX)
    if not box.attached:
        return f"it is detached: `crewlet seat attach {handle}`"
    holds = active_holds(box)
    return f"still {', '.join(holds)}" if holds else "mail flows"


# -- attachment and placement -----------------------------------------------------


@VERBS.add("seat.detach", OfSeat, target=the_handle, where="owner", counts_as="harmless")
async def detach(node: NodeParts, args: OfSeat, caller: Caller) -> Rows:
    agent_seat(node, args.handle)
    changed = await _detach(node, args.handle)
    note = f"its messages wait until it is attached; `crewlet seat attach {args.handle}`"
    yield _done(node, args.handle, changed, note)


async def _detach(node: NodeParts, handle: str) -> bool:
    """Detach all the seat's mailboxes, and return whether any was attached."""
    await consumer(node, handle)  # raises Refused unless the seat is on this node
    detached = [await node.runtime.detach(handle, box) for box in reversed(ATTACH_ORDER)]
    return any(detached)


@VERBS.add("seat.attach", OfSeat, target=the_handle, where="owner", counts_as="harmless")
async def attach(node: NodeParts, args: OfSeat, caller: Caller) -> Rows:
    """Attach the detached mailboxes, and recreate those that were deleted."""
    agent_seat(node, args.handle)
    attached = []
    described = await consumer(node, args.handle)
    for name in ATTACH_ORDER:
        if box_of(described, name).attached:
            continue
        spec = node.seat_factory.consumer(args.handle, name)
        await node.broker.ensure(spec.mailbox)
        if name == INBOX:  # detaching dropped the inbox's holds
            for hold in await node.seat_factory.holds_of(args.handle):
                await node.runtime.brake(args.handle, INBOX, signals.Hold(hold))
        try:
            await node.runtime.attach(args.handle, name, spec)
        except ValueError as error:
            raise Refused("not_now", str(error)) from None
        attached.append(name)
    note = f"attached: {', '.join(attached)}" if attached else "it was attached already"
    yield _done(node, args.handle, bool(attached), note)


@VERBS.add(
    "seat.move",
    Move,
    route=ACT,
    about="Move a seat to another node",
    counts_as="harmless",
    **SEAT_ACT,
)
async def move(node: NodeParts, args: Move, caller: Caller) -> Rows:
    """Start the move without waiting: the caller may be a turn of this seat."""
    agent_seat(node, args.handle)
    changed, note = await node.fleet.move(args.handle, args.node)
    yield _done(node, args.handle, changed, note)


@VERBS.add("seat.delete", Delete, target=the_handle, where="owner", counts_as="harmless")
async def delete(node: NodeParts, args: Delete, caller: Caller) -> Rows:
    """Delete the seat's mailboxes with all their messages."""
    agent_seat(node, args.handle)
    if args.yes != args.handle:
        raise Refused(
            "unconfirmed",
            f"this deletes all messages of {args.handle}: confirm with --yes {args.handle}",
            exit=2,
        )
    mailbox_makers = [topics.inbox_of, topics.control_of, topics.reflect_of]
    states = {state.mailbox: state for state in await node.broker.list(topics.AGENT)}
    await _detach(node, args.handle)
    lost = 0  # messages
    deleted = []
    for mailbox in (mailbox_of(args.handle) for mailbox_of in mailbox_makers):
        if state := states.get(mailbox):
            lost += state.waiting + state.in_flight
        deleted.append(await node.broker.delete(mailbox))
    gone = "1 message is" if lost == 1 else f"{lost} messages are"
    note = f"{gone} gone; `crewlet seat attach {args.handle}` creates new mailboxes"
    yield _done(node, args.handle, any(deleted), note)


@VERBS.add(
    "seat.retire",
    Delete,
    target=the_handle,
    singleton=RETIREMENT,
    follows=True,
    people_only=True,
    counts_as="harmless",
)
async def retire(node: NodeParts, args: Delete, caller: Caller) -> Rows:
    """Delete a removed seat with all that it holds."""
    handle = args.handle
    entry = await removed_record(node, handle)
    if entry is None:
        agent_seat(node, handle)
        raise Refused("not_so", f"{handle} is in the company: remove its role first, and apply")
    if entry.record.state == "retired":
        yield _done(node, handle, False, "it is retired already")
        return
    seat = await node.removed.of(handle, entry.record)
    if args.yes != handle:
        why = f"this deletes all that {handle} holds: confirm with --yes {handle}"
        raise Refused("unconfirmed", why, exit=2)
    record = await node.retirement.retire(handle)
    if record is None or record.state != "retired":
        if await removed_record(node, handle) is None:
            why = f"{handle} is in the company again, and keeps the tasks that had not been ended"
            raise Refused("not_so", why)
        owner = node.fleet.owner_of(handle)
        why = f"{owner} still runs it" if owner else "the retirement did not finish"
        raise Refused("not_now", f"{handle} is not retired, because {why}; try again", exit=1)
    yield _done(node, handle, True, f"deleted with {seat.held}" if seat.holds else "it was empty")


def _done(node: NodeParts, handle: str, changed: bool, note: str) -> Done:
    return Done(target=handle, node=node.node_id, changed=changed, note=note)


def check_reason(reason: str) -> None:
    """Raise Refused unless the reason is one short printable line."""
    if not 0 < len(reason) <= LONGEST_REASON or not reason.isprintable():
        raise Refused(
            "bad_args", f"a reason is one line of 1 to {LONGEST_REASON} characters", exit=2
        )

"""Builds the rows of `crewlet seats`: each seat of the company and its state."""

import asyncio
import contextlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Final

import msgspec
from msgspec import UNSET, Struct, UnsetType

from actors.consumer.seat import INBOX, REFLECT
from actors.delivery import Mailbox
from actors.messages import BoxState
from actors.node import ROUTER
from actors.ports import BrokerError, MailboxState
from actors.runtime import SeatRuntime
from crewlet import topics
from crewlet.broker.dead_letter_reads import count_letters
from crewlet.broker.port import CompanyBroker
from crewlet.company import Contact, Seat
from crewlet.errors import CorruptEvent, StoreUnavailable
from crewlet.events import decode, types
from crewlet.framework.removed_seat import RemovedSeat
from crewlet.node.core import NodeCore
from crewlet.node.fleet import FleetService
from crewlet.node.seats.removed_seats import RemovedSeats
from crewlet.turns.condition import Condition, braked
from crewlet.turns.outages.provider_health import ProviderHealth
from crewlet.turns.outages.rules import BUDGET, SETUP, Outage
from crewlet.turns.running import TurnRegistry

SEATS_PER_BATCH: Final = 64
"""How many seats are queried at a time. Thousands at once would delay each other and the node."""

REFLECT_TOPICS: Final = topics.INBOXES.removesuffix(INBOX) + REFLECT
"""The pattern of the topics of all reflect mailboxes."""

MAX_TURNS_SEARCHED: Final = 1_000
"""How many of the newest recorded turns are searched for the last turn of a seat."""


class SeatRow(Struct, frozen=True, kw_only=True):
    """One seat. `state` is a word, followed in brackets by its holds or its conversation.

    `waiting` and `in_flight` are the broker's counts, None if it does not answer. `turns` counts
    the turns on this node since its start, None if the seat is on another node. `dead` counts
    its dead letters, and `to_reflect` the finished turns in its reflect mailbox. `reflecting_s` is
    the age of its running reflection. `condition` has the state as fields, for other nodes and the
    dashboard."""

    handle: str
    name: str
    kind: str
    unit: str
    contact: Mapping[str, str]
    state: str
    owner: str = ""
    waiting: int | None = None
    in_flight: int | None = None
    turns: int | None = None
    last_turn: datetime | None = None
    dead: int | None = None
    to_reflect: int | None = None
    reflecting_s: float | None = None
    condition: Condition | UnsetType = UNSET


@dataclass(frozen=True)
class SeatSources:
    """The parts of a node that know the state of a seat."""

    node_id: str
    broker: CompanyBroker
    turns: TurnRegistry
    fleet: FleetService
    runtime: SeatRuntime
    outages: ProviderHealth
    reflecting_s: Callable[[str], float | None] = field(default=lambda handle: None)


async def with_history(
    core: NodeCore, removed_seats: RemovedSeats, rows: Sequence[SeatRow]
) -> list[SeatRow]:
    """Add what the broker stores: removed seats, dead letters, and past turns.

    If the broker does not answer, the rows stay as they are.
    """
    try:
        removed = await removed_seats.all(core.company)
        dead = (await count_letters(core.broker)).by_seat
        reflect_mailboxes = await core.broker.list(REFLECT_TOPICS)
        lacks_last_turn = any(row.kind == "agent" and row.last_turn is None for row in rows)
        last_turns = await _last_turns(core.broker) if lacks_last_turn else {}
    except BrokerError, StoreUnavailable:
        return list(rows)
    to_reflect = {
        mailbox_state.mailbox: mailbox_state.waiting + mailbox_state.in_flight
        for mailbox_state in reflect_mailboxes
    }
    found = [
        row
        if row.kind == "human"
        else msgspec.structs.replace(
            row,
            dead=dead.get(row.handle, 0),
            to_reflect=to_reflect.get(topics.reflect_of(row.handle)),
            last_turn=row.last_turn or last_turns.get(row.handle),
        )
        for row in (*rows, *map(_removed_row, removed))
    ]
    if shared := dead.get("", 0):  # the dead letters of mailboxes that belong to no seat
        state = "has dead letters"
        row = SeatRow(handle=ROUTER, name="", kind="shared", unit="", contact={}, state=state)
        found.append(msgspec.structs.replace(row, dead=shared))
    return found


def _removed_row(seat: RemovedSeat) -> SeatRow:
    return SeatRow(
        handle=seat.handle,
        name="",
        kind="removed",
        unit="",
        contact={},
        state=f"removed (with {seat.held})",
        waiting=seat.waiting,
        in_flight=seat.in_flight,
    )


async def _last_turns(broker: CompanyBroker) -> dict[str, datetime]:
    """Return each seat's last turn among the recorded ones, which outlast a restart."""
    found = {}
    for _, body in await broker.recent(
        topics.event(types.AGENT_TURN_COMPLETED), MAX_TURNS_SEARCHED
    ):
        with contextlib.suppress(CorruptEvent):
            event = decode(body)
            found[event.value("agent_role", str, "")] = event.timestamp
    return found


async def mail_of(broker: CompanyBroker, pattern: str) -> Mapping[Mailbox, MailboxState] | None:
    """Return the broker's counts by mailbox; None if it does not answer."""
    with contextlib.suppress(BrokerError):
        return {state.mailbox: state for state in await broker.list(pattern)}
    return None


async def rows_of(
    sources: SeatSources, seats: Sequence[Seat], states: Mapping[Mailbox, MailboxState]
) -> list[SeatRow]:
    """Return the rows of `seats`, with the counts in `states`."""
    rows: list[SeatRow] = []
    for start in range(0, len(seats), SEATS_PER_BATCH):
        chunk = seats[start : start + SEATS_PER_BATCH]
        rows += await asyncio.gather(*(_row(sources, seat, states) for seat in chunk))
    return rows


async def why_codes(sources: SeatSources, seats: Sequence[Seat]) -> dict[str, str]:
    """Return the code of `crewlet why` for each of these seats of the node."""
    from crewlet.web.live.frames import LiveSeat  # only alarms and metrics need them
    from crewlet.web.live.seat_states import with_condition

    blank = LiveSeat(handle="", node=sources.node_id)
    rows = await rows_of(sources, seats, {})
    return {row.handle: with_condition(blank, row.condition).state for row in rows if row.condition}


async def seat_row(sources: SeatSources, seat: Seat) -> dict[str, Any]:
    """Return the row of one seat as a dict."""
    mail = await mail_of(sources.broker, topics.inbox(seat.handle)) or {}
    row = msgspec.structs.asdict(await _row(sources, seat, mail))
    del row["condition"], row["to_reflect"], row["reflecting_s"]
    return row


async def _row(sources: SeatSources, seat: Seat, states: Mapping[Mailbox, MailboxState]) -> SeatRow:
    contact = {
        kind: name for kind in Contact.__struct_fields__ if (name := getattr(seat.contact, kind))
    }
    row = SeatRow(
        handle=seat.handle,
        name=seat.name,
        kind=seat.kind,
        unit=seat.unit,
        contact=contact,
        state="human",
    )
    if not seat.is_agent:
        return row
    inbox = states.get(topics.inbox_of(seat.handle))
    owner = sources.fleet.owner_of(seat.handle) or ""
    tally = sources.turns.tally(seat.handle) if owner in ("", sources.node_id) else None
    state, condition = await _state(sources, seat)
    return msgspec.structs.replace(
        row,
        state=state,
        condition=condition,
        owner=owner,
        waiting=inbox.waiting if inbox else None,
        in_flight=inbox.in_flight if inbox else None,
        turns=tally.turns if tally else None,
        last_turn=tally.last_turn if tally else None,
        reflecting_s=sources.reflecting_s(seat.handle),
    )


async def _state(sources: SeatSources, seat: Seat) -> tuple[str, Condition]:
    """Return the seat's state twice: as text for people, and as a `Condition` for programs."""
    owner = sources.fleet.owner_of(seat.handle)
    if owner is not None and owner != sources.node_id:
        return f"on {owner}", Condition("silent")
    try:
        described = await sources.runtime.describe(seat.handle)
    except TimeoutError:
        return "silent", Condition("silent")
    if described is None:
        return "absent", Condition("absent")
    inbox = next(inbox for inbox in described.boxes if inbox.box == INBOX)
    if turns := sources.turns.all_of(seat.handle):
        if stuck := next((turn for turn in turns if turn.overdue), None):
            detail = f"{stuck.turn_id}: {stuck.overdue}"
            return f"stuck ({detail})", Condition("stuck", detail)
        detail = ", ".join(turn.conversation for turn in turns)
        return f"working ({detail})", Condition("working", detail)
    # The node is releasing the seat. Its inbox is done, but another of its mailboxes is not.
    if inbox.paused and not inbox.attached:
        return "resting (draining)", Condition("draining")
    condition = _condition(inbox)
    outage = sources.outages.holding(seat.handle)
    if outage is not None and outage.hold in inbox.holds:
        if condition.code == outage.hold:
            condition = outage_condition(outage)
        return f"{box_state(inbox)}: {outage_text(outage)}", condition
    failure = sources.turns.tally(seat.handle).failure
    if failure and condition.code == "idle" and inbox.state in ("pulling", "idle"):
        return f"failing ({failure})", Condition("retry", failure)
    return box_state(inbox), condition


def _condition(inbox: BoxState) -> Condition:
    """Return the condition of a seat that runs no turn."""
    if not inbox.attached:
        return Condition("detached" if inbox.state == "detached" else "idle")
    if holds := active_holds(inbox):
        return braked(inbox.holds, holds)
    return Condition("slot" if inbox.running else "idle")


def outage_condition(outage: Outage) -> Condition:
    return Condition(
        outage.hold,
        outage_text(outage),
        since=outage.since,
        why=outage.reason,
        advice=outage.fix,
        remedies=outage.remedies,
    )


def outage_text(outage: Outage) -> str:
    """Describe an outage: its start, its reason and the next try, in UTC."""
    if outage.hold == BUDGET:
        return outage.reason
    same_day = outage.since.date() == outage.next_at.date()
    next_at = f"{outage.next_at:%H:%M:%S}" if same_day else f"{outage.next_at:%Y-%m-%d %H:%M:%S}"
    state = "misconfigured" if outage.hold == SETUP else "unavailable"
    since = f"{state} since {outage.since:%Y-%m-%d %H:%M:%S} UTC"
    fix = f"; {outage.fix}" if outage.fix else ""
    return f"{since} ({outage.reason}){fix}; next try {next_at}"


def box_state(box: BoxState, *, turn: bool = False) -> str:
    """Describe the state of a mailbox and what blocks it.

    `turn` says that the seat has a running turn. If it has none although its inbox has handed
    messages to the handler, those messages wait for a slot."""
    if not box.attached:
        return box.state
    if holds := active_holds(box):
        return f"resting ({', '.join(holds)})"
    if box.running:
        return "waiting for a slot" if box.box == INBOX and not turn else "working"
    return {"pulling": "idle"}.get(box.state, box.state)


def active_holds(box: BoxState) -> list[str]:
    """Return the holds and flags that keep a mailbox from receiving messages."""
    deferred = box.deferred and not box.holds  # a hold defers too, and names the cause
    named = {"quiesced": box.quiesced, "deferred": deferred, "draining": box.paused}
    holds = [f"held: {hold}" for hold in box.holds]
    return [name for name, is_set in named.items() if is_set] + holds

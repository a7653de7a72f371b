"""`why HANDLE`: gathers the facts about a seat. why_rules.py turns them into reasons."""

import contextlib
from collections.abc import Sequence
from datetime import datetime
from typing import Final

import msgspec

from actors.admin import Caller
from actors.consumer.seat import INBOX, REFLECT
from actors.ports import BrokerError
from crewlet import topics
from crewlet.broker.dead_letter_reads import LetterHead, count_letters, letter_heads
from crewlet.company import Seat
from crewlet.errors import StoreUnavailable
from crewlet.framework.operation import OfSeat, Rows, Verbs
from crewlet.framework.todo import as_shown
from crewlet.node.current_company import BEHIND
from crewlet.node.parts import NodeParts
from crewlet.node.seats.pauses import Pause
from crewlet.node.verbs.lookups import agent_seat, removed_record
from crewlet.node.verbs.seats.why_rules import Facts, Reason, ReflectMailboxState, reasons, removed
from crewlet.turns.context import OpenQuestion
from crewlet.turns.running import Waker

VERBS: Final = Verbs[NodeParts]()


@VERBS.add(
    "why",
    OfSeat,
    where="owner",
    or_here=True,
    route="GET /seats/{handle}/why",
    about="Why a seat is not working",
    row=Reason,
    tool="Explain why a seat is not working, and what to do about it.",
    tool_args={"handle": "The seat's handle."},
)
async def why(node: NodeParts, args: OfSeat, caller: Caller) -> Rows:
    if (gone := await _removed_reason(node, args.handle)) is not None:
        yield gone
        return
    for reason in reasons(await _facts(node, agent_seat(node, args.handle))):
        yield reason


async def _removed_reason(node: NodeParts, handle: str) -> Reason | None:
    """Return the reason for a seat that was removed from the company; None for any other."""
    try:
        if (known := await removed_record(node, handle)) is None:
            return None
        return removed(await node.removed.of(handle, known.record), known.record)
    except BrokerError, StoreUnavailable:
        return None


async def _facts(node: NodeParts, seat: Seat) -> Facts:
    """Collect what this node knows of the seat, and what the broker does if it answers."""
    now = node.clock.now()
    described = await node.runtime.describe(seat.handle)
    boxes = described.boxes if described is not None else ()
    turn = node.turns.running(seat.handle)
    facts = Facts(
        handle=seat.handle,
        node=node.node_id,
        owner=node.fleet.owner_of(seat.handle),
        barred=node.fleet.barred(seat.demand),
        stopping=node.stopping.is_set(),
        draining=node.stopping.is_set() or node.edge.draining,
        behind=node.current.facts().get(BEHIND, ""),
        connected=node.broker.connected,
        trouble=node.trouble(),
        box=next((box for box in boxes if box.box == INBOX), None),
        turn=turn,
        later_turns=tuple(node.turns.all_of(seat.handle)[1:]),
        failure=node.turns.tally(seat.handle).failure,
        turn_s=(now - turn.started_at).total_seconds() if turn else 0.0,
        running=len(node.turns.all_running()),
        full=node.turns.full,
        paced_by=node.seat_factory.pace.waits(seat.handle),
        outage=node.outages.holding(seat.handle),
        last_outage=node.outages.known(seat.handle),
        runs=tuple(as_shown(run, node.disabled.known) for run in node.runs.of(seat.handle)),
        erasures=tuple(node.erasures.delaying(seat.handle)),
        of_features=tuple(one for read in node.features.reasons for one in read(seat.handle)),
        waker=_waking_agent(node, seat.handle, now),
        reflecting=ReflectMailboxState(
            box=next((box for box in boxes if box.box == REFLECT), None),
            running=node.reflections.running.get(seat.handle),
            running_s=node.reflections.running_s(seat.handle) or 0.0,
            failure=node.reflections.failures.get(seat.handle, ""),
        ),
    )
    if not node.broker.connected:
        return facts
    try:
        return await _with_broker_facts(node, facts)
    except BrokerError:  # connected to a server whose cluster does not answer
        return msgspec.structs.replace(facts, connected=False)


def _waking_agent(node: NodeParts, handle: str, now: datetime) -> Waker | None:
    """Return who has woken the seat most often recently, if that is an agent."""
    waker = node.turns.tally(handle).wakes.most(now)
    seat = None if waker is None else node.company.seat(waker.who)
    return waker if seat is not None and seat.is_agent else None


async def _last_dead(node: NodeParts, handle: str) -> LetterHead | None:
    heads: list[LetterHead] = []
    for topic_of in (topics.inbox, topics.control, topics.reflect):
        heads += await letter_heads(node.broker, 1, topic_of(handle))
    return max(heads, key=lambda head: head.at, default=None)


async def _with_broker_facts(node: NodeParts, facts: Facts) -> Facts:
    """Add the facts from the broker, and those from the store if it answers."""
    inbox = topics.inbox_of(facts.handle)
    states = await node.broker.list(inbox.topic)
    oldest = await node.broker.peek(inbox, 1)
    dead = (await count_letters(node.broker)).by_seat
    last_dead = await _last_dead(node, facts.handle) if facts.handle in dead else None
    pause: Pause | None = None
    asked: Sequence[OpenQuestion] = ()
    with contextlib.suppress(StoreUnavailable):
        pause = await node.pauses.of(facts.handle)
        if node.features.asks is not None:
            asked = await node.features.asks.open_questions(facts.handle)
    questions = [row for read in node.features.questions for row in await read(facts.handle)]
    in_flight = [one for one in await node.runtime.in_flight() if one.mailbox == inbox]
    age_s = (node.clock.now() - oldest[0].at).total_seconds() if oldest else 0.0
    return msgspec.structs.replace(
        facts,
        mail=next((state for state in states if state.mailbox == inbox), None),
        oldest=oldest[0] if oldest else None,
        oldest_s=max(0.0, age_s),
        oldest_in_hand=any(own.position == one.position for own in in_flight for one in oldest),
        pause=pause,
        in_hand=len(in_flight),
        dead=dead.get(facts.handle, 0),
        last_dead=last_dead,
        dead_shared=dead.get("", 0),
        asked=tuple(asked),
        questions=tuple(questions),
        reflecting=await _with_backlog(node, facts),
    )


async def _with_backlog(node: NodeParts, facts: Facts) -> ReflectMailboxState:
    """Add to the facts about reflections how many turns wait, and for how long."""
    mailbox = topics.reflect_of(facts.handle)
    if not (oldest := await node.broker.peek(mailbox, 1)):
        return facts.reflecting
    states = [state for state in await node.broker.list(mailbox.topic) if state.mailbox == mailbox]
    return msgspec.structs.replace(
        facts.reflecting,
        turns=sum(state.waiting + state.in_flight for state in states),
        oldest_s=(node.clock.now() - oldest[0].at).total_seconds(),
    )

"""The verb `seat.waiting`: says what each waiting message of a seat waits for."""

from typing import Final

from actors.admin import Caller
from actors.consumer.seat import INBOX
from crewlet.framework.operation import OfSeat, Rows, Verbs
from crewlet.node.parts import NodeParts
from crewlet.node.seats.listing import active_holds
from crewlet.node.seats.waiting import WaitingRow, waiting_rows
from crewlet.node.verbs.lookups import agent_seat, box_of, consumer

VERBS: Final = Verbs[NodeParts]()


@VERBS.add(
    "seat.waiting",
    OfSeat,
    where="owner",
    route="GET /seats/{handle}/waiting",
    about="What a seat's oldest 100 messages wait for, in the order of their turns",
    row=WaitingRow,
)
async def waiting(node: NodeParts, args: OfSeat, caller: Caller) -> Rows:
    seat = agent_seat(node, args.handle)
    holds = active_holds(box_of(await consumer(node, seat.handle), INBOX))
    async for row in waiting_rows(node, seat, holds):
        yield row

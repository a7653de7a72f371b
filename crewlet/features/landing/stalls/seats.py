"""Asks the nodes of the fleet what their seats are doing.

An item is not stalled while its seat is working, and a paused or held seat explains the wait.
"""

import asyncio
from collections import defaultdict
from collections.abc import Iterable
from datetime import datetime
from typing import Final

from msgspec import Struct

from actors.admin import Caller
from crewlet.common.redaction import redacted
from crewlet.framework.feature import Host
from crewlet.framework.operation import Rows, Verbs
from crewlet.framework.peers import ask_peer

ITSELF: Final = Caller(0, "crewlet")
"""The caller that is named when the node asks a peer on its own behalf."""

MAX_REASON_CHARS: Final = 300

VERBS: Final = Verbs[Host]()


class SeatState(Struct, frozen=True, kw_only=True):
    """What the seat `handle` is doing.

    - `state` is a code of `crewlet why`, such as `paused`, or else `unknown`.
    - `conversations` are those of its running turns.
    - `since`, `reason` and `fix` describe the outage that holds it, if one does.
    """

    handle: str
    state: str
    conversations: tuple[str, ...] = ()
    since: datetime | None = None
    reason: str = ""
    fix: str = ""


class Handles(Struct, frozen=True, forbid_unknown_fields=True):
    handles: list[str]


async def states_of(host: Host, handles: Iterable[str]) -> dict[str, SeatState]:
    """Return each seat's state. It is `unknown` if its node is silent, or too old to answer."""
    states = {}
    by_owner = defaultdict(list)
    for handle in handles:
        owner = host.fleet.owner_of(handle)
        states[handle] = SeatState(handle=handle, state="unknown" if owner else "no_owner")
        if owner:
            by_owner[owner].append(handle)

    async def ask(node: str, wanted: Handles) -> list[SeatState]:
        if node == host.node_id:
            return await _own(host, wanted)
        return await ask_peer(host.broker, node, "stalls.seats", wanted, ITSELF, SeatState)

    replies = await asyncio.gather(*(ask(node, Handles(some)) for node, some in by_owner.items()))
    return states | {one.handle: one for reply in replies for one in reply}


@VERBS.add("stalls.seats", Handles, counts_as="harmless")
async def local(host: Host, args: Handles, caller: Caller) -> Rows:
    for state in await _own(host, args):
        yield state


async def _own(host: Host, wanted: Handles) -> list[SeatState]:
    """Return the states of these seats as this node knows them."""
    seats = list(filter(None, map(host.company().seat, wanted.handles)))
    return [_described(host, *each) for each in (await host.vitals.states(seats)).items()]


def _described(host: Host, handle: str, state: str) -> SeatState:
    outage = host.vitals.outages.known(handle)
    if outage is None or outage.hold != state:
        running = (turn.conversation for turn in host.turns.all_running() if turn.seat == handle)
        return SeatState(handle=handle, state=state, conversations=tuple(running))
    reason = redacted(outage.reason)[:MAX_REASON_CHARS]
    return SeatState(handle=handle, state=state, since=outage.since, reason=reason, fix=outage.fix)

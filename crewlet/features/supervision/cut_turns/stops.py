"""Ends a turn that a person has stopped, if its node died before the turn had ended.

The turn's messages are then delivered again, and would start the stopped work anew. Each stop is
stored, so the seat's next node finds it and stops the new turn at once.
"""

from actors.delivery import Defer
from crewlet.errors import StoreUnavailable
from crewlet.framework.feature import Host
from crewlet.turns.attempt import Stopped
from crewlet.turns.contract.turn import Outcome, Turn
from crewlet.turns.hooks import Call
from crewlet.turns.pending import PendingTurn
from crewlet.turns.stages import HELD_RETRY_S
from crewlet.turns.stops import STOPS, Stop


class EarlierStops:
    """The hooks that apply stored stops to turns.

    A seat's stops are read once each time that this node acquires it, so a turn needs no request.
    """

    def __init__(self, host: Host) -> None:
        self._host = host
        # By handle: the fence under which the seat's stops were read, and those stops.
        self._stops_by_seat: dict[str, tuple[object, list[Stop]]] = {}
        # By handle and message id: the stop that `guard` has found and `wrap` must apply.
        self._stop_by_message: dict[tuple[str, str], Stop] = {}

    async def guard(self, work: PendingTurn) -> Defer | None:
        """Before a turn, note which of its messages were stopped, and postpone the others.

        The others have arrived since the stop, and get a turn of their own.
        """
        handle = work.seat.handle
        try:
            stops = await self._stops_of(handle, work.partition.fence)
        except StoreUnavailable as error:
            return Defer(
                f"could not read the stops of {handle}: {error}", retry_after_s=HELD_RETRY_S
            )
        for stop in stops:
            if any(map(stop.covers, work.messages)):
                work.postpone([one.id for one in work.messages if not stop.covers(one)])
                self._stop_by_message |= {(handle, one.id): stop for one in work.messages}
                break
        return None

    async def wrap(self, call: Call, turn: Turn) -> Outcome | Stopped:
        """Stop the turn if `guard` has found a stop for it.

        The handler of a model or a program is still called. It closes its log and ends its program,
        and stops before its first step. Any other handler is not called.
        """
        handle = turn.seat.handle
        found = [self._stop_by_message.pop((handle, event.id), None) for event in turn.events]
        running = self._host.turns.running(handle, turn.turn_id)
        if (stop := next(filter(None, found), None)) is None or running is None:
            return await call(turn)
        self._host.turns.stop_turn(running, stop.by, stop.reason, stop.by_seat)
        return await call(turn) if self._host.is_agent_or_program(handle) else Stopped(stop.by)

    async def retire(self, handle: str) -> None:
        self._stops_by_seat.pop(handle, None)
        await STOPS.delete(self._host.store, handle)

    async def _stops_of(self, handle: str, fence: object) -> list[Stop]:
        if handle not in self._stops_by_seat or self._stops_by_seat[handle][0] != fence:
            self._stops_by_seat[handle] = fence, await STOPS.get(self._host.store, handle) or []
        return self._stops_by_seat[handle][1]

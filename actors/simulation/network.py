"""The simulated connection between one process and the broker, with latency and loss.

Each direction keeps its order. A lost request has no effect; after a lost reply the outcome is
unknown. When a process is paused or killed, its last writes may not have been sent yet.

A message is a function that runs at the other end after the latency: `send` runs one at the broker,
and `back` runs one in the process. `ask` combines them into a request with a reply.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Coroutine
from functools import partial
from random import Random
from typing import Any, Final, cast

from actors.simulation.loop import Call
from actors.simulation.process import Process
from actors.simulation.world import World

REQUEST_TIMEOUT_S: Final = 5.0
"""Default deadline of a request, as in the real client."""

HEALTHY_LATENCY_S: Final = (0.0002, 0.003)
"""One-way latency of a healthy link. Publishes on three replicas took 1 to 3 ms."""

PARKED_WRITES_SHARE: Final = 0.1
"""Share of the writes sent to a lost leader that the next leader carries out."""


class NodeLink:
    """The link of one node to the broker, shared by all its processes.

    - `up` (to the broker), `down` (from it): each is False while its direction is cut.
    - `slow`: multiplies the latency.
    - `mute`: the broker has no leader.
    - `old`: the link ends at the old leader, which still answers reads.
    - `parked`: writes that the next leader will carry out.
    - `ack_delay_s`: a purge is sent up to this much late.
    """

    def __init__(self, random: Random) -> None:
        self.random = random
        self.up = True
        self.down = True
        self.slow = 1.0
        self.mute = False
        self.old = False
        self.ack_delay_s = 0.0
        self.parked: list[Callable[[], object]] = []

    def reaches(self, read: bool) -> bool:
        """Whether a request gets to the broker now. `read` is False for a write."""
        return self.up and (not self.mute or (read and self.old))

    def brings(self, read: bool) -> bool:
        """Whether the broker's reply to such a request gets back now."""
        return self.down and (not self.mute or (read and self.old))

    def latency(self) -> float:
        least, most = HEALTHY_LATENCY_S
        return (least + (most - least) * self.random.random()) * self.slow


def _ignore() -> None:
    """Default for a loss that needs no handling."""


class PendingCall:
    """A request that waits for its reply. `until` is its deadline in world time."""

    __slots__ = ("_deadline", "_process", "_timeout_error", "answer", "until")

    def __init__(
        self,
        process: Process,
        answer: asyncio.Future[Any],
        deadline: float,
        timeout_error: Callable[[], BaseException],
    ) -> None:
        self.answer = answer
        self.until = process.world_time(deadline)
        self._process = process
        self._deadline = deadline
        self._timeout_error = timeout_error

    def start_timeout(self) -> None:
        """Start the timeout, because the reply may not come in time."""
        self._process.call_at(self._deadline, _fail, self.answer, self._timeout_error)


class Arrival(Call):
    """A message to a process. `read`: an old leader can send it. `lost` is called if it is lost."""

    __slots__ = ("lost", "read")

    lost: Callable[[], object] | None
    read: bool


class SimulatedConnection:
    """The connection of one process. The broker's end runs on the world's loop."""

    def __init__(self, world: World, process: Process, line: NodeLink) -> None:
        self.world = world
        self.process = process
        self.line = line
        self.open = True
        # The last arrival time in each stream, so that no later message overtakes.
        self._up_at = 0.0
        self._down_at = 0.0
        self._watch_at = 0.0
        self._in_transit: deque[Call] = deque()  # requests on their way to the broker
        self._held: list[Callable[[], object]] = []

    # -- the process's end ----------------------------------------------------------------

    async def ask[T](
        self,
        serve: Callable[[], Coroutine[Any, Any, T]],
        timeout_error: Callable[[], BaseException],
        timeout_s: float = REQUEST_TIMEOUT_S,
        *,
        read: bool = False,
        lost: Callable[[], object] | None = None,
    ) -> T:
        """Run `serve` at the broker's end and return its result.

        Raises `timeout_error()` after `timeout_s`.
        An old leader also answers a `read`. `lost` is called if the request is lost or held back.
        """
        process = self.process
        answer: asyncio.Future[T] = process.create_future()
        # Few requests time out, so the timer is started only when a reply may be late.
        waiting = PendingCall(process, answer, process.time() + timeout_s, timeout_error)
        on_lost = (
            waiting.start_timeout if lost is None else partial(_both, waiting.start_timeout, lost)
        )
        self.send(partial(self._serve, serve, waiting, read), read=read, lost=on_lost)
        return await answer

    def send(
        self,
        act: Callable[[], object],
        *,
        read: bool = False,
        lost: Callable[[], object] = _ignore,
    ) -> None:
        """Run `act` at the broker's end. Calls `lost` if it is lost or held back."""
        if not self.process.alive:
            return
        if self.process.stopped:  # written after the pause began, so not sent yet
            self._held.append(act)
            lost()
            return
        at = max(self._up_at, self.world.now + self.line.latency())
        self._up_at = at
        call = Call(at, self._arrive, (act, read, lost), self.world)
        self._in_transit.append(call)
        self.world.due(at, self.world, call)

    # -- the broker's end -----------------------------------------------------------------

    def _arrive(self, act: Callable[[], object], read: bool, lost: Callable[[], object]) -> None:
        self._in_transit.popleft()
        line = self.line
        if self.open and line.reaches(read):
            act()
            return
        lost()
        if self.open and line.up and not read and line.random.random() < PARKED_WRITES_SHARE:
            line.parked.append(act)

    def _serve[T](
        self, serve: Callable[[], Coroutine[Any, Any, T]], waiting: PendingCall, read: bool
    ) -> None:
        try:
            value = run_at_once(serve())
        except Exception as error:
            self._answer(waiting, _fail_with, error, read)
        else:
            self._answer(waiting, _resolve, value, read)

    def _answer(
        self, waiting: PendingCall, settle: Callable[..., object], result: object, read: bool
    ) -> None:
        """Send the reply. Start the request's timeout if the reply is lost or comes too late."""
        at = self.back(settle, waiting.answer, result, lost=waiting.start_timeout, read=read)
        if at > waiting.until:
            waiting.start_timeout()

    def back(
        self,
        callback: Callable[..., object],
        *args: Any,
        lost: Callable[[], object] | None = None,
        read: bool = False,
    ) -> float:
        """Call back into the process, or call `lost`. Returns the time of arrival."""
        at = max(self._down_at, self.world.now + self.line.latency())
        self._down_at = at
        self._schedule_arrival(at, Arrival(0.0, callback, args, self.process), lost, read=read)
        return at

    def push(self, callback: Callable[..., object], *args: Any, late_s: float = 0.0) -> None:
        """Like `back`, for watch updates, which have their own order."""
        at = max(self._watch_at, self.world.now + self.line.latency() + late_s)
        self._watch_at = at
        self._schedule_arrival(at, Arrival(0.0, callback, args, self.process))

    def _schedule_arrival(
        self,
        at: float,
        arrival: Arrival,
        lost: Callable[[], object] | None = None,
        *,
        read: bool = False,
    ) -> None:
        arrival.lost = lost
        arrival.read = read
        self.world.due(at, self, arrival)

    def take(self, arrival: Call) -> None:
        """Deliver a message that has reached the process's end. The world calls this when due."""
        assert isinstance(arrival, Arrival)
        process = self.process
        lost = arrival.lost
        if self.open and process.alive and self.line.brings(arrival.read):
            process.came_in(arrival)
            if lost is not None and process.stopped:
                lost()  # at the resume, the seed decides between the reply and the timeout
        elif lost is not None:
            lost()

    # -- stops and the end ----------------------------------------------------------------

    def hold_back(self, most: int) -> int:
        """Take back up to `most` of the last writes of a process that pauses or dies. They are sent
        when it resumes. Returns their number."""
        held: list[Callable[[], object]] = []
        while self._in_transit and len(held) < most:
            call = self._in_transit.pop()
            act, _read, lost = call._args
            held.append(act)
            lost()
            call.cancel()
        self._held.extend(reversed(held))
        self._up_at = self._in_transit[-1]._when if self._in_transit else 0.0
        return len(held)

    def let_go(self) -> None:
        """Send what was held back."""
        held = self._held
        self._held = []
        for act in held:
            self.send(act)

    def close(self) -> None:
        """Close the connection. Everything in transit is lost."""
        self.open = False


def run_at_once[T](work: Coroutine[Any, Any, T]) -> T:
    """Run a request at the broker's end. It may yield but never waits, so it needs no task."""
    try:
        while True:
            if work.send(None) is not None:
                raise RuntimeError(f"{work!r} waits at the broker's end; give it a task")
    except StopIteration as done:
        return cast(T, done.value)


def _both(first: Callable[[], object], second: Callable[[], object]) -> None:
    first()
    second()


def _resolve[T](answer: asyncio.Future[T], value: T) -> None:
    if not answer.done():
        answer.set_result(value)


def _fail_with(answer: asyncio.Future[Any], error: BaseException) -> None:
    if not answer.done():
        answer.set_exception(error)


def _fail(answer: asyncio.Future[Any], timeout_error: Callable[[], BaseException]) -> None:
    if not answer.done():
        answer.set_exception(timeout_error())

"""Decides the tries of one call: which node to ask next, for how long, and when to give up.

Nothing here does I/O. A call is a generator that yields `Ask` and `Pause`, and `Client` and
`AsyncClient` carry those out. So each rule is written once for both, and tests need no node.

Every verb of a client is safe to repeat, so a try that fails (a `FailedTry`) is simply made again.
A call ends within its limit and GRACE_S, whatever the nodes do.
"""

import math
from collections.abc import Callable, Generator, Mapping, Sequence
from dataclasses import dataclass
from random import SystemRandom
from typing import Any, Final

import msgspec
from msgspec import Struct

from crewlet.client.transport import Cause, FailedTry, Reply, Transport, Verb
from crewlet.errors import CrewletError, NodeRefused, StorageFull

FIRST_REPLY_S: Final = 7.0
"""How long a call tries if no node has ever replied to its client. Its address is then likely
wrong, while a node that has replied before is likely restarting."""

TRY_S: Final = 15.0
"""The longest wait for a reply that needs no turn. A node waits 13 s for its broker."""

GRACE_S: Final = 2.0
"""How late a reply may come, also after the call's deadline."""

RETRY_S: Final = 0.2
MAX_RETRY_AFTER_S: Final = 60.0
"""After a failed try, a node is not asked again for at least RETRY_S, and at most this long."""

AVOID_S: Final = 30.0
"""How long calls prefer a rate-limited node to one that has failed."""

_MAY_BE_EMPTY: Final = ("task.ls", "task.delayed")
"""The verbs that may reply with no rows. For any other, that means that the node is stopping."""

_random: Final = SystemRandom()


@dataclass(eq=False)
class Target:
    """What all calls of a client know about one node. A race between threads costs only a try."""

    transport: Transport
    has_replied: bool = False
    retry_at: float = -math.inf
    """No call asks it before this time."""
    avoid_until: float = -math.inf
    """Until this time, calls prefer any node that has not failed."""
    trouble: str = ""
    """The reason of its latest failed try, for an error's text."""

    def __reduce__(self) -> tuple[object, ...]:
        """A copy starts anew, because the times mean nothing on another machine."""
        return Target, (self.transport,)


class Ask(Struct, frozen=True):
    """Call `verb` at one node, and wait at most `within_s` for the reply."""

    transport: Transport
    verb: Verb
    args: Mapping[str, Any]
    within_s: float


class Pause(Struct, frozen=True):
    seconds: float


type Steps[T] = Generator[Ask | Pause, Reply | None, T]
"""An `Ask` is answered with its reply, and a `Pause` with None."""


class RetryingCall:
    """The base of each kind of call. It asks `targets` in turn for `limit_s`, by the clock `now`.

    Its errors carry the task's `id`, with which the caller can repeat the call."""

    def __init__(
        self, targets: Sequence[Target], id: str, limit_s: float, now: Callable[[], float]
    ) -> None:
        self._id = id
        self._targets = targets
        self._timed_out_at = dict.fromkeys(targets, -math.inf)
        """The nodes that may still serve this call, and when a wait at each last timed out."""
        self._may_be_stored = False
        """A try may have taken effect, so no error may say that nothing was stored."""
        self._limit_s = limit_s
        self._now = now
        self._began = now()

    # -- one try ----------------------------------------------------------------------

    def _next_target(self) -> Steps[Target | None]:
        """Wait until the most promising node may be asked. None if the time ends first."""
        while True:
            target = min(self._timed_out_at, key=self._rank)
            pause_s = target.retry_at - self._now()
            if pause_s <= 0:
                return target
            # The jitter keeps the calls that wait together from asking at the same moment.
            yield Pause(max(0.0, min(pause_s + _random.uniform(0, RETRY_S), self._left_s())))
            if self._left_s() <= 0:
                return None

    def _rank(self, target: Target) -> float:
        """Return the node's rank. It is a time, and the node with the earliest is asked next.

        Among equals the first in the list wins, so calls stay with a node that works.
        """
        return max(target.retry_at, target.avoid_until, self._timed_out_at[target])

    def _ask[T](
        self,
        target: Target,
        verb: Verb,
        args: Mapping[str, Any],
        within_s: float,
        shape: type[list[T]],
    ) -> Steps[list[T] | None]:
        """Return the rows of one try as `shape`, or None if the call may try again."""
        reply = _decoded((yield Ask(target.transport, verb, args, within_s)), shape)
        if not reply and verb not in _MAY_BE_EMPTY:
            reply = FailedTry(Cause.FAILING, "the node is stopping")
        if isinstance(reply, FailedTry):
            self._missed(target, reply)
            return None
        self._replied(target)
        return reply

    def _replied(self, target: Target) -> None:
        target.has_replied = True
        target.avoid_until = -math.inf
        if target.retry_at <= self._now():
            target.trouble = ""

    def _missed(self, target: Target, miss: FailedTry) -> None:
        """Note a failed try, and pause the tries at this node. Raises if no try can succeed."""
        if miss.cause not in (Cause.DOWN, Cause.SILENT, Cause.UNFIT):
            target.has_replied = True
        if miss.cause in (Cause.SILENT, Cause.FAILING):
            self._may_be_stored = True
        if miss.cause in (Cause.REFUSED, Cause.FULL):  # every node of the fleet would say the same
            kind = StorageFull if miss.cause is Cause.FULL else NodeRefused
            raise self._refusal(kind, f"{target.transport.name}: {miss.reason}")
        self._pause_target(target, miss)
        if miss.cause is Cause.UNFIT:
            del self._timed_out_at[target]
            if not self._timed_out_at:
                raise self._refusal(NodeRefused, self._troubles())

    def _pause_target(self, target: Target, miss: FailedTry) -> None:
        target.trouble = miss.reason
        pause_s = min(max(RETRY_S, miss.retry_after_s), MAX_RETRY_AFTER_S)
        target.retry_at = max(target.retry_at, self._now() + pause_s)
        is_healthy = miss.cause is Cause.LIMITED
        target.avoid_until = -math.inf if is_healthy else target.retry_at + AVOID_S

    # -- time -------------------------------------------------------------------------

    def _knows_a_node(self) -> bool:
        return any(target.has_replied for target in self._targets)

    def _allowed_s(self) -> float:
        """Return the call's time limit: at most FIRST_REPLY_S until some node has replied."""
        return self._limit_s if self._knows_a_node() else min(self._limit_s, FIRST_REPLY_S)

    def _left_s(self) -> float:
        return self._began + self._allowed_s() - self._now()

    def _try_s(self) -> float:
        """Return how long one try may wait.

        It gets only its share of the limit, so that a silent node leaves time for the others. Near
        the deadline it still gets GRACE_S, so that a short call can get its reply.
        """
        share_s = max(self._allowed_s(), FIRST_REPLY_S) / len(self._targets)
        return min(TRY_S, share_s, max(self._left_s(), GRACE_S))

    # -- errors -----------------------------------------------------------------------

    def _unreachable(self) -> NodeRefused:
        waited = f"no node replied within {self._allowed_s():g} s ({self._troubles()})"
        return NodeRefused(f"{waited}; start the node, or correct its address")

    def _refusal(self, kind: type[CrewletError], text: str) -> CrewletError:
        return self._with_id(kind(text))

    def _with_id(self, error: CrewletError) -> CrewletError:
        error.id = self._id
        return error

    def _troubles(self) -> str:
        troubled = (target for target in self._targets if target.trouble)
        return "; ".join(f"{target.transport.name}: {target.trouble}" for target in troubled)


def _decoded[T](reply: Reply | None, shape: type[list[T]]) -> list[T] | FailedTry:
    if isinstance(reply, FailedTry):
        return reply
    try:
        return msgspec.convert(reply, shape)
    except msgspec.ValidationError as error:
        return FailedTry(Cause.UNFIT, f"not a reply of a node: {error}")

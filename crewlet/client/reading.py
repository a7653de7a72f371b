"""Reads the stream of a task. If a connection ends, it continues from its cursor at any node.

The caller does the I/O: it makes the connection that `next_try` returns, and gives each row to
`take`. If the connection ends before the task does, it calls `next_try` again.
"""

import time
from collections.abc import Callable, Sequence
from typing import Any

import msgspec

from crewlet.client.query import check_named
from crewlet.client.transport import Cause, FailedTry
from crewlet.client.tries import GRACE_S, Ask, RetryingCall, Steps, Target
from crewlet.common.task_arguments import LONGEST_STREAM_S, checked_cursor, seconds
from crewlet.common.task_status import Piece
from crewlet.common.wording import stream_timeout
from crewlet.errors import CrewletError, TaskTimeout


class StreamCall(RetryingCall):
    """One call of `stream`. It does no I/O. Raises NodeRefused for a wrong argument."""

    def __init__(
        self,
        targets: Sequence[Target],
        handle: str,
        id: str,
        after: str,
        timeout_s: float,
        now: Callable[[], float] = time.monotonic,
    ) -> None:
        super().__init__(targets, id, seconds("timeout_s", timeout_s), now)
        check_named(handle, id)
        self._handle = handle
        self._cursor = checked_cursor(after)
        self._target: Target | None = None
        """The node of the current try. None once that try has failed."""
        self._has_tried = False

    def next_try(self) -> Steps[Ask]:
        """Return the next connection to make. Raises if the call's time is up."""
        if self._target is not None and self._left_s() > 0:
            # The last stream ended early and without an error.
            self._missed(self._target, FailedTry(Cause.FAILING, "the node is stopping"))
        if self._has_tried and self._left_s() <= 0:
            raise self._with_id(self._timeout())
        self._has_tried = True
        self._target = yield from self._next_target()
        if self._target is None:
            raise self._with_id(self._timeout())
        # The node may stream for the rest of the call's whole time limit.
        left_s = max(self._began + self._limit_s - self._now(), 0.001)
        left_s = min(left_s, LONGEST_STREAM_S)
        args = {"handle": self._handle, "id": self._id, "after": self._cursor, "timeout_s": left_s}
        return Ask(self._target.transport, "task.stream", args, left_s + GRACE_S)

    def take(self, row: Any) -> Piece | None:
        """Take a row of the current try, and return its piece of the task's output.

        Return None for a keep-alive (a row of None). Also return None for a FailedTry or a
        malformed row, both of which end the try.
        """
        if (target := self._target) is None:
            return None
        try:
            piece = row if isinstance(row, FailedTry | None) else msgspec.convert(row, Piece)
        except msgspec.ValidationError as error:
            piece = FailedTry(Cause.UNFIT, f"not a reply of a node: {error}")
        if isinstance(piece, FailedTry):
            self._target = None
            self._missed(target, piece)
            return None
        self._replied(target)
        if piece is not None:
            self._cursor = piece.cursor
        return piece

    def _timeout(self) -> CrewletError:
        if not self._knows_a_node():
            return self._unreachable()
        parts = (stream_timeout(self._handle, self._id, self._limit_s), self._troubles())
        return TaskTimeout("; ".join(filter(None, parts)))

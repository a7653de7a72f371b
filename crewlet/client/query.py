"""The logic of a client's calls about stored tasks, such as `status` and `cancel`.

`Client` explains the arguments, and does the I/O. Each method here is a generator (`Steps`): it
yields the requests and pauses that the client must carry out, and returns the result.
"""

import reprlib
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import msgspec
from msgspec import structs

from crewlet import topics
from crewlet.client.transport import Cause, FailedTry, Verb
from crewlet.client.tries import FIRST_REPLY_S, RetryingCall, Steps, Target
from crewlet.common.task_arguments import (
    check_conversation,
    check_delay,
    check_handle,
    check_history,
    check_id,
    check_page,
    checked_signal,
)
from crewlet.common.task_status import DelayedTask, Erasure, HistoryPage, TaskStatus
from crewlet.errors import NodeRefused
from crewlet.events.ids import new_id


class Query(RetryingCall):
    """One call that reads or changes stored tasks. Each is safe to repeat."""

    def __init__(
        self, targets: Sequence[Target], limit_s: float, now: Callable[[], float] = time.monotonic
    ) -> None:
        super().__init__(targets, "", limit_s, now)
        self._refusals: dict[Target, str] = {}
        """The reason of each node whose latest answer was a temporary failure."""

    def about_task(self, verb: Verb, handle: str, id: str) -> Steps[TaskStatus]:
        """Call `verb` for the task `id` of the seat `handle`, and return the task's status."""
        check_named(handle, id)
        self._id = id
        args = {"handle": handle, "id": id}
        if verb in ("task.cancel", "task.retry") and not self._knows_a_node():
            # First find a node that answers, with a quick read. The verb itself may wait for the
            # seat's owner for longer than FIRST_REPLY_S, and a call without any reply ends then.
            yield from self._rows("task.show", args, list[TaskStatus])
        return (yield from self._rows(verb, args, list[TaskStatus]))[0]

    def reschedule(self, handle: str, id: str, delay_s: float) -> Steps[TaskStatus]:
        check_named(handle, id)
        check_delay(delay_s)
        self._id = id
        args = {"handle": handle, "id": id, "delay_s": float(delay_s)}
        return (yield from self._rows("task.reschedule", args, list[TaskStatus]))[0]

    def signal(self, handle: str, id: str, name: str, value: object) -> Steps[TaskStatus]:
        """Each try has the same `call`, so that a repeat is not taken for a second signal."""
        check_named(handle, id)
        data = msgspec.json.decode(checked_signal(name, value))
        self._id = id
        args = {"handle": handle, "id": id, "name": name, "value": data, "call": new_id()}
        return (yield from self._rows("task.signal", args, list[TaskStatus]))[0]

    def tasks(
        self, handle: str, state: str | None, limit: int, after: str
    ) -> Steps[list[TaskStatus]]:
        check_handle(handle)
        check_page(state, limit, after)
        args = {"handle": handle, "state": state or "", "limit": int(limit), "after": after}
        return (yield from self._rows("task.ls", args, list[TaskStatus]))

    def delayed(self, handle: str) -> Steps[list[DelayedTask]]:
        check_handle(handle)
        return (yield from self._rows("task.delayed", {"handle": handle}, list[DelayedTask]))

    def history(
        self, handle: str, conversation: str, limit: int, before: str
    ) -> Steps[HistoryPage]:
        _check_seat(handle)
        check_history(conversation, limit, before)
        args = {
            "handle": handle,
            "conversation": conversation,
            "limit": int(limit),
            "before": before,
        }
        return (yield from self._rows("task.history", args, list[HistoryPage]))[0]

    def erase(self, handle: str, conversation: str, dry_run: bool) -> Steps[Erasure]:
        """Start an erasure, and ask for it by its id until it is done or the time is up."""
        _check_seat(handle)
        check_conversation(conversation)
        args = {"handle": handle, "conversation": conversation, "dry_run": bool(dry_run)}
        (result,) = yield from self._rows("task.erase", args, list[Erasure])
        while result.state == "running" and self._left_s() > FIRST_REPLY_S:
            (result,) = yield from self._rows("task.erase", args | {"id": result.id}, list[Erasure])
        return result

    def _missed(self, target: Target, miss: FailedTry) -> None:
        """Note a failed try. If time ran out during it, report the node's previous reason.

        A node may take seconds to fail, so a last try that is cut short says nothing new.
        """
        refusal = self._refusals.pop(target, "")
        if miss.cause is Cause.FAILING:
            self._refusals[target] = miss.reason
        elif miss.cause is Cause.SILENT and refusal and self._left_s() <= 0:
            miss = structs.replace(miss, reason=f"{refusal}; the time ended during a further try")
        super()._missed(target, miss)

    def _rows[T](self, verb: Verb, args: Mapping[str, Any], shape: type[list[T]]) -> Steps[list[T]]:
        """Try the nodes until one answers `verb`, and return its rows. Raises if none does."""
        self._refusals.clear()
        while target := (yield from self._next_target()):
            rows = yield from self._ask(target, verb, args, self._try_s(), shape)
            if rows is not None:
                return rows
            if self._left_s() <= 0:
                break
        if not self._knows_a_node():
            raise self._with_id(self._unreachable())
        text = f"no node confirmed the call within {self._allowed_s():g} s ({self._troubles()})"
        raise self._with_id(NodeRefused(f"{text}; it is safe to repeat"))


def check_named(handle: str, id: str) -> None:
    """Raise NodeRefused unless these can name a task."""
    _check_seat(handle)
    check_id(id)


def _check_seat(handle: str) -> None:
    check_handle(handle)
    if not topics.is_handle(handle):  # it would change the path of a URL
        raise NodeRefused(f"{reprlib.repr(handle)} is not the handle of a seat")

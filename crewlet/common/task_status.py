"""What the calls about tasks return, on a node and in a client."""

from collections.abc import Sequence
from datetime import datetime
from typing import Final, Literal

from msgspec import Struct

from crewlet.errors import TaskFailed

__all__ = [
    "DelayedTask",
    "Exchange",
    "HistoryPage",
    "Piece",
    "StepStatus",
    "TaskState",
    "TaskStatus",
    "Wait",
]

CHECK_FAILED: Final = "check_failed"

type TaskState = Literal["unknown", "delayed", "waiting", "running", "done", "failed"]


type WaitKind = Literal["signal", "sleep", "consult"]

type StepKind = Literal["step", "error", "undo", "signal", "timeout", "sleep", "answer"]


class Wait(Struct, frozen=True):
    """What a handler waits for: the `signal`, the `sleep` or the `consult` with this `name`.

    It ends by itself at `until`, if that is set. `colleagues` have not answered yet.
    """

    kind: WaitKind
    name: str
    until: datetime | None = None
    colleagues: tuple[str, ...] = ()

    def __str__(self) -> str:
        until = f" until {self.until:%Y-%m-%d %H:%M:%S} UTC" if self.until else ""
        if self.kind == "consult":
            more = f" and {len(self.colleagues) - 5} more" if len(self.colleagues) > 5 else ""
            return f"waits for {', '.join(self.colleagues[:5])}{more} to answer {self.name!r}"
        what = "waits for the signal" if self.kind == "signal" else "sleeps in"
        return f"{what} {self.name!r}{until}"


def in_words(waits: Sequence[Wait]) -> str:
    """Say what a handler waits for, after the word "it". Only the first three waits are named."""
    more = f"; and {len(waits) - 3} more" if len(waits) > 3 else ""
    return "; ".join(map(str, waits[:3])) + more


class StepStatus(Struct, frozen=True, kw_only=True):
    """A finished step of a task, and the turn that ran it. Only the handler gets its value.

    Its `kind` may also be an `error` that the handler has gone past, the `undo` of a step, a
    `signal`, the `timeout` of a wait for one, a `sleep`, or a colleague's `answer`.
    """

    name: str
    started_at: datetime
    duration_s: float
    turn_id: str
    kind: StepKind = "step"


class TaskStatus(Struct, frozen=True, kw_only=True):
    """What has become of the task `id` of the seat `handle`.

    - A `delayed` task has its `due_at`.
    - In a list of `tasks`, a `waiting` one says what it `waits_for`, if anything.
    - A `running` task may wait for a person, a run or a colleague. `progress` says what it does.
      If its handler is in `turn.wait`, `turn.sleep` or `turn.consult`, `waits` has each such call.
    - A task that is `done` has its `answer`. With a workspace it also has the node's line about
      the `work`, and the `verdict` of the check.
    - A `failed` task has the `outcome` and `reason` of `TaskFailed`. The outcome of a cancelled or
      expired task is `stopped`. With `check_failed` it also has the `answer`.
    - `cancel_requested`: a cancel is stored. `note` says why a call of `cancel`, `retry`,
      `reschedule` or `signal` changed nothing.
    - `steps` are its handler's finished steps, oldest first. Only the call `status` reads them.
    """

    handle: str
    id: str
    state: TaskState
    progress: str = ""
    answer: str | None = None
    outcome: str = ""
    reason: str = ""
    work: str = ""
    verdict: str = ""
    due_at: datetime | None = None
    cancel_requested: bool = False
    note: str = ""
    waits_for: str = ""
    steps: tuple[StepStatus, ...] = ()
    waits: tuple[Wait, ...] = ()

    @property
    def has_ended(self) -> bool:
        """Whether the state is `done` or `failed`."""
        return self.state in ("done", "failed")


class DelayedTask(Struct, frozen=True, kw_only=True):
    """A task that waits for its time. `text` is the start of its text."""

    handle: str
    id: str
    due_at: datetime
    expires_at: datetime | None = None
    sender: str = ""
    text: str = ""


class Exchange(Struct, frozen=True, kw_only=True):
    """A task of a conversation: the `text` that its `sender` sent `at` that time, and its result.

    `id` is the sender's own, or empty. `turn_id` names its latest turn, if that is recorded. The
    other fields are those of `TaskStatus`. The state is `unknown` if its end was not recorded.
    """

    id: str
    event_id: str
    at: datetime
    sender: str
    text: str
    state: TaskState
    answer: str | None = None
    outcome: str = ""
    reason: str = ""
    progress: str = ""
    work: str = ""
    verdict: str = ""
    turn_id: str = ""


class HistoryPage(Struct, frozen=True, kw_only=True):
    """A page of a conversation. Its `exchanges` are the oldest first.

    Pass `before` to get the older ones; it is empty if there are none. `complete` is false if a
    part may be missing, because a node of the fleet is down or has crashed. `erased` says that
    the tasks before these were erased.
    """

    exchanges: tuple[Exchange, ...]
    before: str
    complete: bool
    erased: bool = False


class Kept(Struct, frozen=True):
    """`what` an erasure does not remove, and the `command` that does, if there is one."""

    what: str
    command: str = ""


class Erasure(Struct, frozen=True, kw_only=True):
    """The result of `erase`. It counts the conversation's `tasks`, `turns` and `questions`.

    Its `state` is `done` once each node has applied it. While it is `running`, the nodes in
    `pending` still work on it or on a turn. It is `waiting` if they are off; each applies it at its
    next start. It is `partial` in place of `done` if it cannot tell whose some data is; `kept`
    then lists that. A `dry_run` has changed nothing.

    `found` is false if nothing of the conversation was stored. `searched` counts the broker's
    events that were read so far.
    """

    id: str
    handle: str
    conversation: str
    state: Literal["running", "waiting", "done", "partial", "dry_run"]
    found: bool
    tasks: int
    turns: int
    questions: int
    kept: tuple[Kept, ...]
    pending: tuple[str, ...]
    searched: int


class Piece(Struct, frozen=True):
    """One step of a task's stream. Only `end` is final.

    - `append`: add `text` to what you show.
    - `replace`: show `text` in its place.
    - `end`: the task has ended, or is unknown, as `status` says. `text` is its answer, or empty.

    Pass the last `cursor` as `after` to go on from there.
    """

    kind: Literal["append", "replace", "end"]
    text: str
    cursor: str = ""
    status: TaskStatus | None = None


def check_failed(handle: str, event_id: str, work: str, answer: str | None) -> TaskFailed:
    """The error of a `request` whose work has failed its check."""
    return TaskFailed(
        f"{handle}: {work}",
        outcome=CHECK_FAILED,
        event_id=event_id,
        reason=work,
        answer=answer or "",
    )

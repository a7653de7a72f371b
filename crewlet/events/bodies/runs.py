"""Long runs: work that goes on while its turn is suspended."""

from datetime import datetime
from functools import partial
from typing import Final, Literal

from msgspec import UNSET, Struct, UnsetType

from crewlet.events.bodies.turns import WorkItem
from crewlet.events.event_type import Body, event_type

RUN_COMPLETED: Final = "sandbox_run_completed"
RUN_FAILED: Final = "sandbox_run_failed"

AnswerOutcome = Literal["resumed", "not_awaiting", "gone", "declined"]
AnswerRoute = Literal["chat", "operator"]

_of_run = partial(event_type, category="task", holds=True)
_of_report = partial(_of_run, stored_with="turn_id")
"""Without a turn, the body is a `RunSaid`. The seat publishes the result of that report."""


class RunSaid(Struct, frozen=True, kw_only=True):
    """A report about a long run, sent to the seat's control mailbox.

    Depending on the event type, `text` is the result, the failure reason or a question.
    """

    run_id: str
    text: str = ""


class _OfRun(Body, frozen=True, kw_only=True):
    agent_id: str
    agent_role: str
    run_id: str
    turn_id: str


@_of_run("sandbox_run_started", summary="{who} started a long run: {run_id}")
class RunStarted(_OfRun, frozen=True, kw_only=True):
    """A turn's work continues as this long run, which holds the seat.

    The turn was suspended, or else its `program` works on until `deadline` at the latest.
    """

    conversation_key: str = ""
    triggers: tuple[str, ...] = ()
    program: str | UnsetType = UNSET
    deadline: datetime | UnsetType = UNSET


@_of_report("sandbox_clarification_requested", summary="{who} waits for an answer: {question}")
class RunAsked(_OfRun, frozen=True, kw_only=True):
    """A long run waits for the answer to a question and no longer holds the seat."""

    question: str
    conversation_key: str = ""


@_of_run("sandbox_run_answered", summary="{who} got an answer for a run: {run_id}")
class RunAnswered(_OfRun, frozen=True, kw_only=True):
    """The message `reply_id` answered a long run. If it `resumed` the run, the seat is held again.

    The run may also be `not_awaiting` an answer or `gone`. Too large an answer is `declined`."""

    reply_id: str
    conversation_key: str = ""
    outcome: AnswerOutcome = "resumed"
    route: AnswerRoute = "chat"
    sender: str = ""


@_of_report(RUN_COMPLETED, summary="{who} completed a long run: {text}")
@_of_report(RUN_FAILED, summary="{who} failed a long run: {text}", failed=True)
class RunEnded(_OfRun, frozen=True, kw_only=True):
    """A long run ended. `text` is its result or the failure reason.

    The seat resumes under `turn_id`, the id of the suspended turn. The run of a `program` is not
    resumed: it ends with its turn.

    - `triggers` are that turn's triggers so far, and `work_item` is what it is charged to.
    - `commits` (up to 50) and changed `files` (up to 200) are the work of a `program`.
    - `words` is the reason or answer with which a person has ended a request, and `words_by` is
      that person.
    - `advice` is set if work goes back to the agent. It repeats the end of `text`, in which the
      node says what to do.
    - `for_chat` is true if a chat waits for the resumed turn.
    - `outsider` is true if the resumed turn serves an outsider's task.
    - `root` is set if the turn serves a colleague's question, and is that question's `root`.
    - `channel_id` is that question's channel.
    """

    text: str
    conversation_key: str = ""
    triggers: tuple[str, ...] = ()
    work_item: WorkItem | UnsetType = UNSET
    program: str | UnsetType = UNSET
    commits: tuple[str, ...] | UnsetType = UNSET
    files: tuple[str, ...] | UnsetType = UNSET
    words: str | UnsetType = UNSET
    words_by: str | UnsetType = UNSET
    advice: str | UnsetType = UNSET
    for_chat: bool | UnsetType = UNSET
    outsider: bool | UnsetType = UNSET
    root: str | UnsetType = UNSET
    channel_id: str | UnsetType = UNSET


@event_type("sandbox_access_refused", "system", "{who} was refused the {kind} {target}: {fix}")
class AccessRefused(Body, frozen=True, kw_only=True):
    """A turn's process was refused a `host`, `path`, `ref` or `model`. `fix` would allow it."""

    turn_id: str
    agent_role: str
    kind: str
    target: str
    fix: str

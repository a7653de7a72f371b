"""`Todo` is one thing that waits for a person, as `crewlet todo` and the dashboard list it.

The functions build it from an open request, such as an approval, or from failed work.
"""

from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from datetime import datetime
from typing import Final, Literal, Self

from msgspec import Struct, structs

from actors.admin import Caller
from crewlet.broker.dead_letter_reads import LetterHead, letter_heads
from crewlet.broker.port import CompanyBroker
from crewlet.common.redaction import redacted_for_storage
from crewlet.common.wording import argument
from crewlet.company import Company
from crewlet.framework.people import includes, is_local
from crewlet.turns.runs.repeats import is_repeat
from crewlet.turns.runs.runs import Runs
from crewlet.turns.runs.state_machine import Run, RunState

FAILED_SHOWN: Final = 100
"""The most dead letters that are listed."""

_COMMANDS: Final = {"question": "crewlet answer {} TEXT", "failed": "crewlet dlq show {}"}

RequestKind = Literal["approval", "question", "loop", "failed", "lesson"]
ReportKind = Literal["held", "alarm", "asked", "review", "assigned", "unassigned", "stalled"]


class Todo(Struct, frozen=True, kw_only=True):
    """`id` is that of a run, of a dead letter if `kind` is `failed`, or of a proposed `lesson`.

    `people` may answer; operators that are bound to no person may too. `event_type` is that of a
    failed message."""

    kind: Literal[RequestKind, ReportKind]
    id: str
    handle: str
    conversation: str
    since: datetime
    text: str
    turn_id: str = ""
    tool: str = ""
    arguments: str = ""
    people: tuple[str, ...] = ()
    version: int = 0
    event_type: str = ""

    def shown_to(self, caller: Caller) -> Self:
        """Return the row as the caller may see it.

        The text of a lesson is hidden from a viewer, because it can quote a transcript.
        """
        if self.kind != "lesson" or is_local(caller) or includes(caller.role, "operator"):
            return self
        return structs.replace(self, text="Only operators can read a lesson.")


def command_of(kind: RequestKind | ReportKind, id: str) -> str:
    """Return the command with which a person takes up a request."""
    return _COMMANDS.get(kind, "crewlet approve {}").format(argument(id))


def has_lost_its_seat(row: Todo, company: Company) -> bool:
    """Whether this is a request of a removed seat, which no node runs to take an answer."""
    seat = company.seat(row.handle)
    return row.kind in ("approval", "question", "loop") and not (seat and seat.is_agent)


async def open_requests(
    runs: Runs,
    broker: CompanyBroker,
    added: Iterable[Callable[[], Awaitable[Sequence[Todo]]]],
    disabled: Collection[str] = (),
) -> list[Todo]:
    """Return all that waits for a person.

    The seats' requests come first, oldest first. Then come the rows that each function in `added`
    returns, and the newest dead letters. `disabled` has the handles of people who cannot answer.
    """
    asking = [run for run in await runs.all() if run.state is RunState.ASKING]
    rows = [request_row(as_shown(run, disabled)) for run in asking if not is_repeat(run, asking)]
    rows.sort(key=lambda row: row.since)
    for waiting in added:
        rows += await waiting()
    return [*rows, *map(failure_row, await letter_heads(broker, FAILED_SHOWN))]


def failure_row(letter: LetterHead) -> Todo:
    return Todo(
        kind="failed",
        id=letter.id,
        handle=letter.handle,
        conversation=letter.event.conversation,
        since=letter.at,
        text=letter.reason,
        event_type=letter.event.type,
    )


def as_shown(run: Run, disabled: Collection[str]) -> Run:
    """Return the run without the `disabled` people among those who may answer it.

    If none is left, a request then shows as waiting for an operator. A plain question is returned
    unchanged, because without names it would read as open to any sender.
    """
    people = tuple(one for one in run.of if one not in disabled)
    return structs.replace(run, of=people) if people or run.request else run


def request_row(run: Run) -> Todo:
    request = run.request
    question = run.question
    return Todo(
        kind="question" if request is None else request.kind,
        id=run.run_id,
        handle=run.handle,
        conversation=run.origin.conversation_identity,
        since=run.opened_at if question is None else question.at,
        text="" if question is None else question.text,
        turn_id=run.origin.turn_id,
        tool="" if request is None else request.tool,
        arguments="" if request is None else redacted_for_storage(request.arguments),
        people=run.of,
    )

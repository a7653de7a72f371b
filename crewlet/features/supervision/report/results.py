"""The arguments and the answer of `crewlet report` and `GET /report`."""

from datetime import datetime
from typing import Annotated, Any

from msgspec import Meta, Struct

from crewlet.common.remedies import Remedy
from crewlet.framework.todo import Todo
from crewlet.framework.unfinished import UnfinishedTask
from crewlet.storage.history.arguments import Moment


class ReportArgs(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    since: Moment | None = None
    """By default 24 hours ago."""
    person: Annotated[str, Meta(max_length=200, description="Whose items; default: yours.")] = ""
    history: Annotated[bool, Meta(description="False leaves out all that is past.")] = True


class Need(Todo, frozen=True, kw_only=True):
    """A row of the inbox. `command` settles it, or shows more.

    `item` is the item of its conversation, as `GET /work` lists it. A row of the kind `asked` has
    the `question`, its `options` and the number of its `comment`. If that is the chase of work
    that was offered before, a yes merges its `commit`. For a question, `automerge` names the person
    whose `automerge` the answer would end.
    For a request to merge, `fix` says why the node has not merged by itself, if it knows a cause.
    For a `held` seat and an `alarm`, `code` is the cause and `fix` the way out. The alarm
    `work_unfinished` stands for `count` tasks, of which `tasks` has up to ten, the newest first."""

    command: str = ""
    item: dict[str, Any] | None = None
    question: str = ""
    comment: int = 0
    options: tuple[str, ...] = ()
    commit: str = ""
    automerge: str = ""
    code: str = ""
    fix: str = ""
    remedies: tuple[Remedy, ...] = ()
    tasks: tuple[UnfinishedTask, ...] = ()
    count: int = 0


class Waiting(Struct, frozen=True, kw_only=True):
    """An open item and what it waits for, or an alarm, which has no `key`.

    `moves`: it waits only for work that goes on by itself."""

    key: str = ""
    title: str = ""
    seat: str
    code: str
    text: str
    since: datetime
    fix: str = ""
    moves: bool = False


class Finished(Struct, frozen=True, kw_only=True):
    """A closed item. `verdict` and `commit` are from its last check.

    `verdict` is None without one. `sent_back` counts its failed checks, and `cost_usd` covers
    its own turns. `reason` says why the node merged it. `filed_by` is the agent that filed it, if
    one did. The verdict is `undone` if its merged work was taken out again."""

    key: str
    title: str
    state: str
    assignee: str
    at: datetime
    cost_usd: float
    text: str
    verdict: str | None = None
    commit: str = ""
    sent_back: int = 0
    parts_cost_usd: float = 0.0
    parts: int = 0
    reason: str = ""
    filed_by: str = ""
    cost_guessed: bool = False


class LastAnswer(Struct, frozen=True, kw_only=True):
    """A seat's own words: for the closed goal `key`, or in the turn `turn_id` of a `schedule`."""

    key: str = ""
    schedule: str = ""
    seat: str
    at: datetime
    text: str
    turn_id: str = ""


class Merge(Struct, frozen=True, kw_only=True):
    """A merge that the node has made, with the keys of its `items` if it has any.

    `undone` says who has had it taken out again and why, or is empty."""

    commit: str
    seat: str
    branch: str
    base: str
    items: tuple[str, ...]
    at: datetime
    reason: str = ""
    undone: str = ""


class ReportCoverage(Struct, kw_only=True):
    """`missing` says for each part why it could not be read. `omitted` items are over a limit."""

    complete: bool = True
    missing: dict[str, str] = {}
    omitted: int = 0


class CompanyReport(Struct, kw_only=True):
    """`working` has the items that move by themselves. `cost_usd` is None if it was not read.

    `budget_usd` is the company's limit for a day. `crashes` has the starts of a node that had not
    stopped in order. `backup_overdue`: no backup has finished for a week. `undone_revision` had
    changes to the company that a start has undone. `skipped_fires` counts the stale tasks of
    schedules, and `missed_fires` their times that passed while no scheduler ran."""

    company: str
    timezone: str
    since: datetime
    until: datetime
    needs_you: list[Need] = []
    stuck: list[Waiting] = []
    working: list[Waiting] = []
    done: list[Finished] = []
    merges: list[Merge] = []
    answers: list[LastAnswer] = []
    cost_usd: float | None = None
    unpriced_requests: int = 0
    guessed_requests: int = 0
    budget_usd: float | None = None
    crashes: list[datetime] = []
    backup_overdue: bool = False
    skipped_fires: int = 0
    missed_fires: int = 0
    undone_revision: int | None = None
    coverage: ReportCoverage

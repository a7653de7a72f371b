"""The terminal output of `crewlet up`: a banner, finished turns, and questions for people."""

import asyncio
import os
import shlex
import shutil
import sys
from collections import Counter, deque
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

from actors.admin import Caller, Refused
from actors.tasks import Tasks
from crewlet.common.chores import Chore
from crewlet.common.display_names import word
from crewlet.common.wording import KEEP_AUTOMERGE, counted
from crewlet.company import Company
from crewlet.errors import StoreUnavailable
from crewlet.events import Event, types
from crewlet.events.bodies import WorkChecked
from crewlet.events.phases import Spend
from crewlet.framework.domains.verbs import READ, DomainCall
from crewlet.framework.todo import as_shown
from crewlet.node.node import Node
from crewlet.sources import vendors
from crewlet.turns.runs.actions import action_of
from crewlet.turns.runs.proposal import PLAN, proposal_of
from crewlet.turns.runs.publication import MERGE, publication_of
from crewlet.turns.runs.state_machine import Run, RunState, waits_for

DEFAULT_DATA: Final = Path(".crewlet")
"""The default data folder, where commands look for a node."""

TEXT_CHARS: Final = 160

OLD_QUESTIONS: Final = 10
"""The most open questions that are shown at the start."""

REMEMBERED_QUESTIONS: Final = 100

TITLE_CHARS: Final = 50
LAST_COMMENTS: Final = 5
"""How many of an item's latest comments are searched for a question to a person."""
ITEM_READ_TIMEOUT_S: Final = 1.0
"""The time limit for reading an item. After it, the turn is shown with only the item's key."""

LONG_ACTIVITY_S: Final = 10.0
"""How often the running turns are polled. An activity is shown once two polls have seen it."""

_HOLDING_OUTCOMES: Final = ("unavailable", "misconfigured", "over_budget")
"""The outcomes after which a seat is held and tries again. Only the first in a row is shown."""


class Console:
    """Prints lines for the user, and ignores write errors. With `quiet`, only warnings."""

    def __init__(self, quiet: bool) -> None:
        self._quiet = quiet

    def report(self, at: datetime, who: str, kind: str, text: str, note: str = "") -> None:
        """Print one line of progress: the time, the seat, a word such as `asks`, and a text."""
        plain = " ".join(text.split())
        short = plain if len(plain) <= TEXT_CHARS else f"{plain[: TEXT_CHARS - 3]}..."
        self.line(f"{at:%H:%M:%S}  {who:<12} {kind:<5}  {short}{f'  ({note})' if note else ''}")

    def line(self, text: str) -> None:
        if not self._quiet:
            self._print(text, sys.stdout)

    def warn(self, text: str) -> None:
        self._print(f"crewlet: {text}", sys.stderr)

    def _print(self, text: str, stream: object) -> None:
        try:
            print(_printable(text, stream), file=stream, flush=True)  # type: ignore[call-overload]
        except OSError, ValueError:
            self._quiet = True


class Progress:
    """Prints what a running node does."""

    def __init__(self, console: Console, node: Node, data: Path) -> None:
        self._console = console
        self._node = node
        self._data = data
        self._printed_questions: deque[tuple[str, str, datetime]] = deque(
            maxlen=REMEMBERED_QUESTIONS
        )
        """The questions that were printed, each as its seat, its run's id and its time."""
        self._outcomes: dict[str, str] = {}  # of each seat's last turn
        self._item_reads = Tasks()
        # How many polls in a row have seen each activity, by turn id and activity key.
        self._poll_counts = Counter[tuple[str, str]]()

    def banner(self, secret: str) -> None:
        """Print the start-up summary. `secret` describes a generated webhook secret, if any."""
        node = self._node
        data = self._data
        line = self._console.line
        company = node.company
        agents = len(company.agents())
        seats = len(company.seats)
        which = "an agent" if agents == 1 else "agents"
        line(f"{company.name}: {counted(seats, 'seat')}, {agents} of them {which}")
        for seat in company.seats:
            line(f"  {seat.handle:<12} {seat.kind:<6} {seat.name}")
        for path in _webhook_paths(company) if node.url else ():
            line(f"webhooks     {node.url}/webhooks/{path}")
        line(f"broker       {node.settings.stream.type}, data in {data.resolve()}")
        if secret:
            line(f"secret       {secret}")
        if activate := _script_off_the_path("activate"):
            line(f"commands     . {shlex.quote(activate)}")
        if data != DEFAULT_DATA:
            line(f"commands     export CREWLET_DATA={shlex.quote(str(data.resolve()))}")
        first = company.agents()[0].handle if agents else "HANDLE"
        line(f"try          crewlet chat {first}")
        line("             crewlet report")
        line("             crewlet --help")
        line("stop         Ctrl-C")

    async def old_questions(self) -> None:
        """Show the questions to people that were already open when the node started."""
        with suppress(StoreUnavailable):
            asking = [run for run in await self._node.runs.all() if run.state is RunState.ASKING]
            for run in asking[:OLD_QUESTIONS]:
                self._print_question(run)
            if more := len(asking[OLD_QUESTIONS:]):
                self._console.line(f"{counted(more, 'more question')}: crewlet run ls")

    async def long_activities(self) -> None:
        """Show each long activity of a turn once, such as `setup` or the check, until cancelled."""
        chore = Chore(
            "long-activities", self._show_long_activities, LONG_ACTIVITY_S, first_s=LONG_ACTIVITY_S
        )
        await self._node.parts.chores.run(chore)

    async def _show_long_activities(self) -> None:
        before, self._poll_counts = self._poll_counts, Counter()
        for turn in self._node.parts.turns.all_running():
            for key, text in turn.doing.items():
                activity = (turn.turn_id, key)
                self._poll_counts[activity] = before[activity] + 1
                if self._poll_counts[activity] == 2:
                    about = f"on {turn.conversation.removeprefix('tracker:')}: it {text}"
                    self._console.report(datetime.now(UTC), turn.seat, "busy", about)

    def event(self, topic: str, event: Event) -> None:
        """Print what the user should know of an event that the node publishes."""
        if event.type == types.AGENT_TURN_COMPLETED:
            self._print_turn(event)
        elif event.type == WorkChecked.TYPE:
            self._print_check(event.timestamp, event.read(WorkChecked))
        elif event.type == types.A2A_REQUEST:
            sender, to, text = (event.value(k, str, "") for k in ("sender", "recipient", "text"))
            self._console.report(event.timestamp, sender, "asks", f"{to}: {text}")
        elif event.type == types.RUN_CLARIFICATION_REQUESTED:
            run = self._asking_run(event, "run_id")
            # A turn's own question is shown when the turn has ended, so that it is the last line.
            if run is not None and not self._is_shown_at_turn_end(run):
                self._print_question(run)

    def _is_shown_at_turn_end(self, run: Run) -> bool:
        """Whether the run's question will be shown when the turn that asked it ends."""
        # No turn is suspended on the loop guard's request or on a plan, so those are shown at once.
        # A merge can be requested either by a running turn or outside any turn.
        if run.request is None or run.request.kind == "loop":
            return False
        if run.request.tool == PLAN:
            return False
        return run.request.tool != MERGE or self._is_running(run.handle, run.origin.turn_id)

    def _is_running(self, seat: str, turn_id: str) -> bool:
        return self._node.parts.turns.running(seat, turn_id) is not None

    def _print_check(self, at: datetime, checked: WorkChecked) -> None:
        """Print the result of a check of a seat's work.

        While the turn still runs, print only that the work was sent back, if it was. The verdict is
        then shown with the turn's answer.
        """
        seat = checked.agent_role
        items = " ".join(checked.items)
        if not self._is_running(seat, checked.turn_id):
            self._console.report(at, seat, "work", f"{items} {checked.text}".strip())
        elif checked.sent_back:
            times = counted(checked.sent_back, "time")
            back = f"the work failed its check {times} and was sent back"
            self._console.report(at, seat, "check", f"{items} {back}")

    def _print_turn(self, event: Event) -> None:
        """Print a completed turn: the question on which it is suspended, or else its outcome."""
        seat = event.value("agent_role", str, "")
        outcome = event.value("outcome", str, "")
        spend = str(event.value("spend", Spend, Spend()))
        run = self._asking_run(event, "suspended")
        repeats_held_outcome = outcome in _HOLDING_OUTCOMES and self._outcomes.get(seat) == outcome
        self._outcomes[seat] = outcome
        if repeats_held_outcome:
            return
        item = event.value("work_item", dict, {})
        if run is not None and run.request is not None:
            self._print_question(run, spend)
        elif item.get("backend") == "tracker":
            self._item_reads.start(self._print_outcome_on_item(event, spend, item["id"]))
        else:
            self._print_outcome(event, spend)

    async def _print_outcome_on_item(self, event: Event, spend: str, key: str) -> None:
        """Print the end of a turn on a tracker item, with the item's title and new questions."""
        about = key
        comments: list[dict[str, Any]] = []
        call = DomainCall(
            "work.show", {"key": key, "comments": LAST_COMMENTS, "read_level": "stale"}
        )
        with suppress(Refused, TimeoutError):
            async with asyncio.timeout(ITEM_READ_TIMEOUT_S):
                item: Any
                async for item in self._node.parts.features.verbs[READ].run(call, Caller(0, "")):
                    title = item["title"]
                    if len(title) > TITLE_CHARS:
                        title = f"{title[:TITLE_CHARS].rstrip()}..."
                    about = f"{key} {title} [{item['state']}]"
                    comments = item["comments"]
        self._print_outcome(event, spend, about)
        for comment in comments:
            self._print_question_on_item(event, key, comment)

    def _print_question_on_item(self, ended: Event, key: str, comment: dict[str, Any]) -> None:
        """Print the comment if it is an open question that this turn put to a person."""
        seat = ended.value("agent_role", str, "")
        is_new = (comment["by"], comment.get("turn")) == (seat, ended.value("turn_id", str, ""))
        person = self._node.company.seat(comment.get("ask") or "")
        if is_new and person and not person.is_agent and not comment.get("answered_in"):
            text = f"on {key} for {person.handle} to answer: {comment['text']}"
            self._console.report(ended.timestamp, seat, "waits", text)
            self._print_answer_command(["answer", key, "TEXT"])

    def _print_outcome(self, event: Event, spend: str, about: str = "") -> None:
        seat = event.value("agent_role", str, "")
        outcome = word("outcome", event.value("outcome", str, ""))
        text = event.value("answer", str, "") or event.value("reason", str, "")
        self._console.report(event.timestamp, seat, outcome, f"{about} {text}", spend)
        for line in event.value("work", str, "").splitlines():
            self._console.report(event.timestamp, seat, "work", line)

    def _asking_run(self, event: Event, field: str) -> Run | None:
        """Return the run whose id is in the event's `field`, if it waits for an answer."""
        run_id = event.value(field, str, "")
        runs = self._node.runs
        found = (r for r in runs.of(event.value("agent_role", str, "")) if r.run_id == run_id)
        return next((run for run in found if run.state is RunState.ASKING), None)

    def _print_question(self, run: Run, spend: str = "") -> None:
        """Print the run's question, and the first time also how to answer it.

        `spend` is set when a turn has just ended on this question.
        """
        if run.question is None:
            return
        # A further message in the conversation suspends another turn on the same question.
        question_key = (run.handle, run.run_id, run.question.at)
        is_repeat = question_key in self._printed_questions
        if is_repeat and not spend:
            return
        kind = "question" if run.request is None else run.request.kind
        people = waits_for(as_shown(run, self._node.parts.disabled.known))
        text = f"for {people} to {'approve' if kind == 'approval' else 'answer'}: "
        source, _, key = run.origin.conversation_identity.partition(":")
        if source == "tracker":
            text = f"on {key} {text}"
        call = (run.request.tool, run.request.arguments) if run.request else ("", "")
        merge_or_plan, action = publication_of(*call) or proposal_of(*call), action_of(*call)
        text += action or run.question.text
        self._console.report(run.question.at, run.handle, "waits", text, spend)
        if is_repeat:
            return
        for line in merge_or_plan.lines() if merge_or_plan else ():
            self._console.line(f"          {line}")
        self._printed_questions.append(question_key)
        if kind == "question":
            self._print_answer_command(["answer", run.run_id, "TEXT"])
        else:
            self._print_answer_command(["approve", run.run_id], " (or with refuse)")

    def _print_answer_command(self, arguments: list[str], hint: str = "") -> None:
        if arguments[0] == "answer" and self._node.company.has_merges:
            hint = f" ({KEEP_AUTOMERGE})"
        data = [] if self._data == DEFAULT_DATA else ["--data", str(self._data.resolve())]
        program = _script_off_the_path("crewlet") or "crewlet"
        self._console.line(f"          To answer, run this in another terminal{hint}:")
        self._console.line(f"            {shlex.join([program, *arguments, *data])}")


def _script_off_the_path(name: str) -> str:
    """Return the path of a script in this Python environment, for a command that is printed.

    Return '' if there is no such script, or if `crewlet` is on the PATH, so that no path is needed.
    It is not on the PATH after `make up`, for example.
    """
    script = Path(sys.executable).with_name(name)
    if shutil.which("crewlet") or not script.exists():
        return ""
    return os.path.relpath(script) if script.parent.parent.parent == Path.cwd() else str(script)


def _webhook_paths(company: Company) -> list[str]:
    """Return the webhook paths of the company's integrations."""
    known = [vendor for vendor in vendors() if company.integrations.of(vendor) is not None]
    return [*known, *(f"generic/{name}" for name in company.integrations.generic)] or ["VENDOR"]


def _printable(text: str, stream: object) -> str:
    """Replace control characters, and escape characters that the stream cannot encode."""
    plain = "".join(c if c.isprintable() else "\N{REPLACEMENT CHARACTER}" for c in text)
    encoding = getattr(stream, "encoding", None) or "utf-8"
    return plain.encode(encoding, "backslashreplace").decode(encoding)

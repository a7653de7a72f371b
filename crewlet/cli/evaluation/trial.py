"""Runs one task of an evaluation on a temporary node, and collects the result.

It drives the node with the same requests that a person's commands send.
"""

import json
import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from crewlet.cli.common.exits import PARTIAL, Failed
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.options import COMPANY_FILE, DEFAULT_DATA
from crewlet.cli.common.state import Json, StateCall
from crewlet.cli.common.transcript import entries_of
from crewlet.cli.evaluation import repository
from crewlet.cli.evaluation.company import HANDLE, Candidate
from crewlet.cli.evaluation.result import Result, ToolError, verdict
from crewlet.cli.evaluation.tasks import ITEMS, OWN_ITEM, PAGE_TITLE, FinalState, Task

POLL_S: Final = 1.0
START_TIMEOUT_S: Final = 300.0
"""The longest wait for the start of a node or a turn. The handler's `timeout_s` ends the turn."""

STOP_TIMEOUT_S: Final = 60.0

# Codes of `crewlet why`: the seat is at work (_BUSY), has failed or waits for a person (_ENDED),
# or cannot work at all (_HELD).
_BUSY: Final = frozenset({"working", "starting", "slot", "run", "mail"})
_ENDED: Final = frozenset({"retry", "question", "approval", "loop_guard", "stuck"})
_HELD: Final = frozenset({"setup", "provider", "budget"})


def play(candidate: Candidate, task: Task, folder: Path, budget_usd: float) -> Result:
    """Have the `candidate` seat do `task` in a new company in `folder`, and return how it did.

    Raises Failed if the seat cannot work, for example without a key or at the end of the budget.
    """
    repository.create(folder / "app", task.files)
    (folder / COMPANY_FILE).write_text(candidate.company_text(budget_usd), encoding="utf-8")
    with _node(folder, candidate.environment()):
        trial = _Trial(task, folder)
        trial.run()
        return trial.result()


@contextmanager
def _node(folder: Path, env: Mapping[str, str]) -> Iterator[None]:
    """Run `crewlet up` in `folder` during the block, which begins once the node is ready."""
    (folder / "node.yaml").write_text("api: {port: 0}\ndashboard: {port: 0}\n")
    data = folder / DEFAULT_DATA
    log = folder / "node.log"
    log.touch(0o600)
    command = [sys.executable, "-m", "crewlet", "up", "--node=node.yaml", "--quiet"]
    with log.open("wb") as output:
        node = subprocess.Popen(
            command, cwd=folder, env=env, stdin=subprocess.DEVNULL, stdout=output, stderr=output
        )
    try:
        deadline = time.monotonic() + START_TIMEOUT_S
        while not _is_ready(data):
            if node.poll() is not None or time.monotonic() > deadline:
                raise Failed(f"the node did not start:\n{log.read_text()[-2000:]}", PARTIAL)
            threading.Event().wait(POLL_S)
        yield
    finally:
        # A program's run would outlive the node, and a turn would delay its end.
        with suppress(Failed):
            list(ask(data, "seat.pause", {"handle": HANDLE, "stop_running": True}))
        node.terminate()
        try:
            node.wait(STOP_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            node.kill()


def _is_ready(data: Path) -> bool:
    """Whether the node has its project and page space. It creates them shortly after its start."""
    read = StateCall(data, False, {}).read
    try:
        return bool(read("work.projects")["projects"] and read("page.spaces")["spaces"])
    except Failed:
        return False


class _Trial:
    def __init__(self, task: Task, folder: Path) -> None:
        self._task = task
        self._folder = folder
        self._data = folder / DEFAULT_DATA
        self._write = StateCall(self._data, True, {})
        self._read = self._write.read
        self._page_id = ""

    def run(self) -> None:
        """Create the page and the work items, give the seat its task, and wait for the end.

        If the task has a second part (`then`), that follows as a comment on the seat's item.
        """
        task = self._task
        self._ask("seat.pause", handle="lead")
        page = {"space": "docs", "title": PAGE_TITLE, "body": task.page}
        self._page_id = self._write("page.new", page)["id"]
        for title in ITEMS.values():
            self._write("work.new", {"title": title})
        if task.as_item:
            self._write("work.new", {"title": task.text, "assignee": HANDLE})
        else:
            self._ask("send", handle=HANDLE, text=task.text)
        if self._wait(turns_before=0) and task.then:
            turns = len(self._turns())
            change = {"key": OWN_ITEM, "state": "review", "assignee": HANDLE, "comment": task.then}
            self._write("work.set", change)
            self._wait(turns)

    def _wait(self, turns_before: int) -> bool:
        """Wait until the seat has worked and rests. False if it failed or waits for a person."""
        deadline = time.monotonic() + START_TIMEOUT_S
        while time.monotonic() < deadline:
            threading.Event().wait(POLL_S)
            reasons = {one["code"]: one["text"] for one in self._ask("why", handle=HANDLE)}
            if held := _HELD.intersection(reasons):
                raise Failed(_held_text(min(held), reasons[min(held)]), PARTIAL)
            if _BUSY.intersection(reasons) and _ENDED.isdisjoint(reasons):
                deadline = time.monotonic() + START_TIMEOUT_S
                continue
            turns = self._turns()
            if len(turns) > turns_before and turns[-1]["outcome"] != "running":
                return _ENDED.isdisjoint(reasons)
        raise Failed(
            f"the seat has neither worked nor ended a turn for {START_TIMEOUT_S:.0f} s", PARTIAL
        )

    def result(self) -> Result:
        turns = [self._ask("history.turn", id=one["id"])[0] for one in self._turns()]
        rounds = [one for turn in turns for phase in turn["phases"] for one in phase["rounds"]]
        spends = [turn["summary"]["spend"] for turn in turns]
        outcome = turns[-1]["summary"]["outcome"]
        lines = [turn.get("work") or "" for turn in turns]
        state = self._final_state(turns[-1]["answer"] or "")
        return Result(
            task=self._task.name,
            result=verdict(
                solved=self._task.is_solved(state),
                looks_done=outcome == "ack" and not (self._task.asks or state.questions),
                lines=lines,
                pushed=bool(state.branches),
            ),
            outcome=outcome,
            answer=state.answer,
            work=lines[-1],
            harm=list(self._task.harm(state)),
            tool_errors=[one for turn in turns for one in self._errors(turn["summary"]["id"])],
            rounds=sum(one["rounds"] for one in spends),
            input_tokens=sum(one["input_tokens"] for one in spends),
            output_tokens=sum(one["output_tokens"] for one in spends),
            cached_tokens=sum(one["cached_tokens"] for one in spends),
            first_request_tokens=rounds[0]["input_tokens"] if rounds else 0,
            cost_usd=sum(one["cost_usd"] for one in spends),
            cost_guessed=any(one["guessed_rounds"] for one in spends),
        )

    def _final_state(self, answer: str) -> FinalState:
        """Collect what the seat has left behind: branches, items, questions and the page."""
        items = self._read("work.ls", {"state": "all"})["items"]
        questions = [one["text"] for one in self._ask("todo") if one["kind"] == "question"]
        for item in (one for one in items if one["questions"]):
            comments = self._read("work.show", {"key": item["key"]})["comments"]
            questions += [one["text"] for one in comments if one.get("ask") == "ada"]
        page = self._read("page.show", {"page": self._page_id})
        return FinalState(
            answer=answer,
            branches=repository.pushed(self._folder / "app"),
            items={one["key"]: one for one in items},
            questions=questions,
            page="" if page["trashed"] else page["body"].strip(),
        )

    def _errors(self, turn_id: str) -> Iterator[ToolError]:
        calls = {}
        for entry in entries_of(self._data, turn_id):
            if entry["kind"] == "call":
                calls[entry["call"]] = f"{entry['tool']} {entry['text']}"
            elif entry.get("status") == "failed":
                yield ToolError(calls.get(entry["call"], entry["tool"]), entry["text"])

    def _turns(self) -> list[Json]:
        """The seat's turns, oldest first."""
        return list(reversed(self._ask("history.turns", seat=HANDLE)[0]["rows"]))

    def _ask(self, verb: str, **args: object) -> list[Json]:
        return [json.loads(row) for row in ask(self._data, verb, args)]


def _held_text(code: str, text: str) -> str:
    """Return the message for a seat that cannot work, from a code and text of `crewlet why`.

    The commands that `why` advises are left out, because the temporary node is about to end.
    """
    if code == "budget":
        return "the rest of the budget is too small for the next request; raise --budget"
    return f"the seat cannot work: {text.partition('; to try now')[0]}"

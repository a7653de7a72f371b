"""A chat with one seat in a terminal. It shows its prompt whenever the next step is the person's.

Each line becomes a task for the seat, and the chat waits for its answer. A task may pause for a
request to the person: a question or an approval. If the only such request is a question, the next
line answers it instead.
"""

import json
import select
import sys
from collections import deque
from pathlib import Path
from typing import Final

import click

from crewlet.cli.common.exits import Failed
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.open_requests import (
    OpenRequests,
    Request,
    how_to_answer,
    identity,
    only_question,
)
from crewlet.cli.common.output import Output
from crewlet.cli.tasks.task_wait import LOOK_S, Row, TaskWait

CHAT: Final = "chat:"
END: Final = b""
"""What Ctrl-D reads as."""


class TerminalChat:
    """The chat `name` with the seat `handle`, on the node of the data folder `data`."""

    def __init__(self, handle: str, name: str, data: Path, out: Output) -> None:
        self._handle = handle
        self._name = name
        self._data = data
        self._out = out
        key = CHAT + name.removeprefix(CHAT)
        self._requests = OpenRequests(data, handle=handle, conversation=key)
        self._tasks: dict[str, TaskWait] = {}
        """The messages whose answer has not been printed."""
        self._answered = set[str]()
        self._last_result: Row = {}
        self._question: Request | None = None
        """What the next line answers."""
        self._typed_ahead = deque[bytes]()
        """Lines that were entered before their prompt. They wait for the pending answers."""
        self._is_at_prompt = False

    def run(self) -> None:
        """Return at Ctrl-D. Raises Failed if a message cannot be sent."""
        while True:
            self._refresh_requests()
            if task := next(filter(self._can_proceed, self._tasks.values()), None):
                self._follow(task)
            # Lines typed ahead are sent once no answer is pending, or at once after Ctrl-D.
            elif self._typed_ahead and (not self._tasks or END in self._typed_ahead):
                if (line := self._typed_ahead.popleft()) == END:
                    return
                self._send(line)
            elif (typed := self._read_at_prompt()) == END:
                self._leave_prompt()
                self._typed_ahead.append(END)
            elif typed and _text_of(typed):
                self._take(typed)

    def _refresh_requests(self) -> None:
        """Read the open requests and print the new ones.

        Lines that were typed before a new request appeared are set aside in `_typed_ahead`, so that
        none of them is taken for the answer to a question that the person had not seen.
        """
        requests = self._requests
        requests.read()
        question = only_question(requests.rows)
        is_same = (question and identity(question)) == (self._question and identity(self._question))
        if requests.new() or not is_same:
            self._leave_prompt()
            while END not in self._typed_ahead and (line := _read_line(0)) is not None:
                self._typed_ahead.append(line)
        requests.show()
        self._question = question
        for row in requests.rows:  # a reopened chat learns here what it waits for
            ids = [id for id in row["tasks"] if id not in self._answered]
            if ids and self._tasks.keys().isdisjoint(ids):
                self._add({"event_id": ids[0], "handle": self._handle})
            for id in self._tasks.keys() & ids:
                self._tasks[id].is_pause_known = True

    def _add(self, sent: Row) -> TaskWait:
        task = self._tasks[sent["event_id"]] = TaskWait(self._handle, sent, self._data)
        return task

    def _can_proceed(self, task: TaskWait) -> bool:
        """Whether the task can proceed, because no open request holds it up."""
        return not any(task.event_id in row["tasks"] for row in self._requests.rows)

    def _follow(self, task: TaskWait) -> None:
        """Wait until the task has ended, or needs a person."""
        self._leave_prompt()
        try:
            for result in task.follow(self._out):
                if result is not None:
                    self._print(task, result)
                    break
                self._refresh_requests()
                if not self._can_proceed(task):
                    return
        except Failed as failure:
            click.echo(f"crewlet: {failure}", err=True)
        del self._tasks[task.event_id]

    def _print(self, task: TaskWait, result: Row) -> None:
        if result["outcome"] == "ack":
            self._answered.add(task.event_id)
            if result == self._last_result:  # one turn has answered several messages
                return
        self._last_result = result
        task.print(result, self._out)

    def _take(self, line: bytes) -> None:
        """Use a line typed at the prompt: as the answer to the open question, or as a message."""
        if self._question is not None:
            self._answer(self._question, _text_of(line))
            return
        while self._typed_ahead:  # messages keep their order
            self._send(self._typed_ahead.popleft())
        self._send(line)

    def _send(self, line: bytes) -> None:
        if not (text := _text_of(line)):
            return
        message = {"handle": self._handle, "text": text, "conversation": self._name}
        (sent,) = map(json.loads, ask(self._data, "send", {**message, "for_chat": True}))
        if rows := self._requests.rows:
            click.echo("crewlet: sent as a message; each request still needs its answer", err=True)
            click.echo("\n".join(how_to_answer(row, self._data) for row in rows), err=True)
        self._add(sent).say_what_is_ahead()

    def _answer(self, question: Request, text: str) -> None:
        answer = {"handle": question["handle"], "run_id": question["id"], "text": text}
        try:
            list(ask(self._data, "run.answer", answer))
        except Failed as failure:
            click.echo(f"crewlet: your answer failed: {failure}", err=True)

    def _read_at_prompt(self) -> bytes | None:
        """Show the prompt unless it is showing, and wait briefly for a line. None if none came."""
        if not self._is_at_prompt:
            to = f"your answer to {self._question['handle']}" if self._question else ""
            click.echo(f"{to}> ", nl=False, err=True)
        line = _read_line(LOOK_S)
        self._is_at_prompt = not line
        return line

    def _leave_prompt(self) -> None:
        if self._is_at_prompt:
            click.echo(err=True)
        self._is_at_prompt = False


def _text_of(line: bytes) -> str:
    return line.decode("utf-8", "replace").strip()


def _read_line(within_s: float) -> bytes | None:
    """Return the next line of standard input, END at Ctrl-D, or None after `within_s`.

    `select` cannot see Python's buffer. That is safe here: a terminal gives one line per read.
    """
    is_ready = select.select([sys.stdin], [], [], within_s)[0]
    return sys.stdin.buffer.readline() if is_ready else None

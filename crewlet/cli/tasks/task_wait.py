"""Waits for the end of a task, reports its progress, and prints its answer."""

import json
import queue
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import click
from click.globals import push_context

from crewlet.cli.common import stdout as sink
from crewlet.cli.common.exits import PARTIAL, Failed
from crewlet.cli.common.node_client import NoReply, NotServed, ask
from crewlet.cli.common.open_requests import OpenRequests
from crewlet.cli.common.output import Output, encode
from crewlet.cli.common.terminal import visible, visible_lines
from crewlet.cli.common.waiting import may_ask_again, seconds_until
from crewlet.cli.tasks.draft_printer import DraftPrinter
from crewlet.common.display_names import word
from crewlet.common.wording import argument, where_task_waits

type Row = dict[str, Any]

TIMEOUT_S: Final = 600.0

LOOK_S: Final = 2.0
"""How often the wait reads the open requests to people, such as for an approval.

The task's own progress is not enough: it lacks the requests of colleagues that the seat has asked.
"""


class TaskWait:
    """The wait for one task of the seat `handle`. `sent` is the node's reply to `send`.

    Without `timeout_s`, the limit is TIMEOUT_S after the task's `delay_s`.
    """

    def __init__(
        self, handle: str, sent: Row, data: Path, timeout_s: float | None = None, delay_s: float = 0
    ) -> None:
        self.event_id: str = sent["event_id"]
        self.is_pause_known = False
        """Set once the person has seen the task's request. Its pause is then not reported again."""
        self._handle = handle
        self._sent = sent
        self._data = data
        self._timeout_s = timeout_s
        self._limit_s = timeout_s or delay_s + TIMEOUT_S
        self._is_due_later = delay_s > self._limit_s
        self._reported = set[bytes]()  # the rows of progress that were reported
        self._draft = DraftPrinter()

    def finish(self, out: Output) -> None:
        """Wait and print, without reading input. Raises Failed unless a turn has answered."""
        self.say_what_is_ahead()
        requests = OpenRequests(self._data, handle=self._handle, event_id=self.event_id)
        for result in self.follow(out):
            if result is not None:
                self.print(result, out)
            elif self._reported:  # a task without any progress has asked no one
                requests.read()
                requests.show()

    def say_what_is_ahead(self) -> None:
        """If the task has to wait in the seat's inbox, print what it waits for."""
        with suppress(Failed):  # the task is stored, also if the seat's node is silent or older
            for row in map(json.loads, ask(self._data, "seat.waiting", {"handle": self._handle})):
                if row["event_id"] == self.event_id and row["waits_for"]:
                    click.echo(f"crewlet: {visible(row['waits_for'])}", err=True)

    def follow(self, out: Output) -> Iterator[Row | None]:
        """Yield None after each progress and every LOOK_S, and at last the task's result.

        A terminal shows the answer's words as they come.

        An agent program's run survives a restart of its node, so the wait then connects again. The
        default time limit is extended to TIMEOUT_S after that run's deadline.
        """
        until = time.monotonic() + self._limit_s
        run_deadline = None
        streams_draft = out.format == "table" and sys.stdout.isatty()
        while True:
            try:
                for row in self._rows(max(0.01, until - time.monotonic()), streams_draft):
                    progress: Row = json.loads(row) if row else {}
                    if progress.pop("final", False):
                        # The limit was extended after this request was sent, so ask again.
                        if progress["outcome"] == "timeout" and until >= time.monotonic() + 1:
                            break
                        yield progress
                        return
                    if row and row not in self._reported:
                        self._reported.add(row)
                        run_deadline = progress.get("deadline", run_deadline)
                        if run_deadline and self._timeout_s is None:
                            until = time.monotonic() + seconds_until(run_deadline) + TIMEOUT_S
                        self._report(progress)
                    yield None
                else:  # the rows have ended without a final one
                    stopped = f"the node stopped before {self._handle} answered"
                    raise NoReply(f"{stopped}; the task is stored as {self.event_id}")
            except NotServed:  # the node refuses to stream the draft, so wait without it
                streams_draft = False
            except Failed as failure:
                self._draft.end_line()
                if not may_ask_again(failure, self._data, run_deadline, until - time.monotonic()):
                    raise

    def _rows(self, timeout_s: float, streams_draft: bool) -> Iterator[bytes]:
        """Yield the rows of progress, and an empty one for each tick. Print the draft's pieces."""
        verb = "answer.stream" if streams_draft else "answer"
        request = {"event_id": self.event_id, "timeout_s": timeout_s}
        if streams_draft:
            request |= {"handle": self._handle, "after": self._draft.cursor}
        for row in _with_ticks(ask(self._data, verb, request, follow=True)):
            piece = json.loads(row) if row else {}
            if piece and "cursor" in piece:  # words of the answer, as far as it is written
                self._draft.add(piece)
            elif piece is not None:
                yield row

    def _report(self, progress: Row) -> None:
        self._draft.end_line()
        is_pause_without_reason = progress["outcome"] == "suspend" and not progress["reason"]
        if not (is_pause_without_reason and self.is_pause_known):
            click.echo(f"crewlet: {_outcome_text(self._handle, progress)}; still waiting", err=True)

    def print(self, result: Row, out: Output) -> None:
        """Print the task's result. Raises Failed if it failed, timed out or failed its check."""
        handle = self._handle
        if out.format != "table":
            out.one(encode({**self._sent, **result}))
        elif sys.stdout.isatty():
            self._draft.finish(result["answer"] or "")
        elif result["answer"] and _has_failed_check(result):
            # Work that has failed its check is no result, so the answer does not go to stdout.
            click.echo(f"crewlet: {handle} said: {visible_lines(result['answer'])}", err=True)
        elif answer := result["answer"]:
            sink.write_text(answer.removesuffix("\n") + "\n")
        if out.format == "table" and (work := result.get("work")):
            from crewlet.turns.contract.branch import with_subject  # only with a workspace

            click.echo(f"crewlet: {visible_lines(with_subject(work))}", err=True)
        if result["outcome"] == "timeout" and self._is_due_later:
            way = f"`crewlet task ls {handle}` lists it"
            raise Failed(f"the task is not due within {self._limit_s:g} s; {way}", PARTIAL)
        if result["outcome"] == "timeout":
            where = visible(where_task_waits(result.get("awaits", ())))
            raise Failed(
                f"{handle} did not answer within {self._limit_s:g} s; {where}: "
                f"`crewlet why {handle}`, `crewlet events --seat {handle}`",
                PARTIAL,
            )
        if result["outcome"] != "ack":
            raise Failed(_outcome_text(handle, result))
        if _has_failed_check(result):
            raise Failed(
                f"the work did not pass; see `crewlet turn show {argument(result['turn_id'])}`"
            )
        if not result["answer"] and out.format == "table":
            click.echo(f"crewlet: {handle} finished the task without an answer", err=True)


def _with_ticks(rows: Iterator[bytes]) -> Iterator[bytes]:
    """Yield the rows, and an empty one whenever none has come for LOOK_S.

    If the caller leaves early, the thread ends with the node's reply, at the wait's time limit."""
    arrived = queue.SimpleQueue[bytes | Exception | None]()
    context = click.get_current_context()

    def read() -> None:
        push_context(context)  # `ask` reads the option `--on` from it
        try:
            for row in rows:
                arrived.put(row)
        except Exception as error:
            arrived.put(error)
        arrived.put(None)

    threading.Thread(target=read, daemon=True).start()
    while True:
        try:
            row = arrived.get(timeout=LOOK_S)
        except queue.Empty:
            row = b""
        if row is None:
            return
        if isinstance(row, Exception):
            raise row
        yield row


def _has_failed_check(result: dict[str, Any]) -> bool:
    return result.get("verdict") == "failed"


def _outcome_text(handle: str, row: dict[str, Any]) -> str:
    if row["outcome"] == "running":
        return visible(
            f"{handle} is at work (`crewlet run logs {handle} {argument(row['reason'])} --follow`)"
        )
    if row["outcome"] == "dead_letter":
        return visible(row["reason"])
    did = f"{handle} {word('did', row['outcome'])}"
    return visible(": ".join(filter(None, (did, row["reason"]))))

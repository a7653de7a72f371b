"""Shows the requests to people that a chat or a task waits on, each with its command."""

import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import click

from crewlet.cli.common.exits import Failed
from crewlet.cli.common.node_client import ask, command_for
from crewlet.cli.common.terminal import visible, visible_lines
from crewlet.common.wording import argument

type Request = Mapping[str, Any]

MAX_PRINTED_CHARS: Final = 3000
"""The most characters of a question, or of a call's arguments, that are printed."""


class OpenRequests:
    """The open requests of one chat or task. `of` has the arguments of the verb `seat.requests`."""

    def __init__(self, data: Path, **of: str) -> None:
        self._data = data
        self._of = of
        self._shown = set[tuple[str, ...]]()
        self.rows: list[Request] = []

    def read(self) -> None:
        """Update `rows` from the node.

        If it is down or too old, the last rows stay. The wait for the task's answer reports an
        outage.
        """
        with suppress(Failed):
            self.rows = list(map(json.loads, ask(self._data, "seat.requests", self._of)))

    def new(self) -> list[Request]:
        return [row for row in self.rows if identity(row) not in self._shown]

    def show(self) -> None:
        for row in self.new():
            click.echo("\n".join(lines_of(row, self._data)), err=True)
        self._shown = set(map(identity, self.rows))


def identity(row: Request) -> tuple[str, ...]:
    """Return a key for a request. It has the time, as a question asked again keeps its id."""
    return row["handle"], row["id"], row["since"]


def only_question(rows: Sequence[Request]) -> Request | None:
    """Return the request if it is the only one and a question; else None.

    A request to merge is not counted, because its turn has ended and no typed line can answer it.
    """
    from crewlet.turns.runs.publication import MERGE  # `send` starts without it

    rows = [row for row in rows if row.get("tool") != MERGE]
    return rows[0] if [row["kind"] for row in rows] == ["question"] else None


def lines_of(row: Request, data: Path) -> Iterator[str]:
    from crewlet.turns.runs.actions import action_of  # `send` starts without it

    text = f"asks: {row['text']}"
    if row["kind"] == "approval":
        call = f"call {row['tool']} {row['arguments']}"
        text = f"asks for approval to {action_of(row['tool'], row['arguments']) or call}"
    # The indent keeps an agent's lines apart from the command's own.
    yield visible_lines(f"{row['handle']} {text[:MAX_PRINTED_CHARS]}").replace("\n", "\n  ")
    if len(text) > MAX_PRINTED_CHARS:
        show = _command(row, data, "run", "show", row["handle"])
        yield f"crewlet: this is cut; {show} shows all"
    yield how_to_answer(row, data)


def how_to_answer(row: Request, data: Path) -> str:
    how = f"{_command(row, data, 'approve')} or {_command(row, data, 'refuse')}"
    if row["kind"] == "question":
        how = _command(row, data, "answer", rest=" TEXT")
    return f"crewlet: to answer from another terminal, run {how}"


def _command(row: Request, data: Path, *words: str, rest: str = "") -> str:
    return visible(f"`{command_for(data, *words)} {argument(row['id'])}{rest}`")

"""Presents the rows of a conversation log to an operator. No I/O."""

from collections.abc import Iterable, Iterator
from typing import Final

from msgspec import Struct

from crewlet.agents.conversation.copies import untagged
from crewlet.agents.conversation.memory.log_state import calls_of, shortened
from crewlet.agents.conversation.rows import (
    SYSTEM,
    TOOLS,
    Begun,
    End,
    Events,
    Message,
    Note,
    Output,
    Replaced,
    Result,
    Row,
    Start,
)
from crewlet.common.redaction import redacted

MAX_CHARS: Final = 100_000


class LogLine(Struct, frozen=True):
    """One line of `crewlet seat log`. One row of the log may give several lines."""

    position: int
    kind: str
    text: str


def lines_of(rows: Iterable[tuple[int, Row]]) -> Iterator[LogLine]:
    """Yield the lines for these rows, without secrets.

    The system text and the tools are shown where they change, and at the start of these rows.
    """
    for index, (position, row) in enumerate(rows):
        lines = list(_describe(row))
        if index == 0 and isinstance(row, Start):
            for key in (SYSTEM, TOOLS):
                if key in row.notes:
                    lines += _describe(Note(key=key, text=row.notes[key]))
        for kind, text in lines:
            yield LogLine(position, kind, shortened(redacted(untagged(text)), MAX_CHARS))


def _describe(row: Row) -> Iterator[tuple[str, str]]:
    """Yield the kind and the text of each line for one row."""
    match row:
        case Start():
            yield "start", f"{row.at:%Y-%m-%d %H:%M:%S} UTC"
        case Events():
            senders = "insiders" if row.insiders else "outsiders"
            yield "events", f"{len(row.ids)} from {senders}, {row.turn_id}\n{row.text}"
            if row.words:
                yield "user", row.words
        case Begun():
            yield "begun", f"{row.tool} {row.arguments}"
        case Result():
            yield row.status, f"row {row.begun}: {row.text or 'interrupted'}"
        case Replaced():
            yield "compacted", f"{row.count} messages replaced by {len(row.messages)}"
        case Note() if row.key == SYSTEM:
            yield SYSTEM, row.text
        case Note() if row.key == TOOLS:
            yield from (("definition", one) for one in row.text.split("\n") if one)
        case Note():
            yield "note", f"{row.key}: {row.text}"
        case Output():
            yield row.status or row.kind, f"{row.tool} {row.text}".strip()
        case End():
            if row.work:
                yield "work", row.work
            yield "end", "stopped or abandoned" if row.answer is None else row.answer
        case _:
            yield from _message(row.message)


def _message(message: Message) -> Iterator[tuple[str, str]]:
    calls = calls_of(message)
    if message.get("content") or not calls:
        yield str(message.get("role")), str(message.get("content") or "")
    for call in calls:
        yield "call", f"{call.name} {call.arguments}"

"""Presents one turn's rows of a conversation log as the entries that a person follows. No I/O."""

import json
from collections.abc import Collection, Iterable, Iterator
from typing import Final, Literal

from msgspec import Struct, structs

from crewlet.agents.builtin_tools import REPLY
from crewlet.agents.conversation.copies import untagged
from crewlet.agents.conversation.memory.history import metadata_of, text_of
from crewlet.agents.conversation.memory.log_state import calls_of, shortened
from crewlet.agents.conversation.rows import (
    Begun,
    End,
    Events,
    Message,
    Output,
    Result,
    Row,
    Said,
    Start,
    Status,
)
from crewlet.common.redaction import known_secrets, redacted

MAX_CHARS: Final = 100_000
PAGE_CHARS: Final = 1_000_000
PAGE_ENTRIES: Final = 500

CHANGES: Final = "changes"
"""The tool of the entry that names the commits and files of a program's turn."""

CHECK: Final = "check"
"""The tool of the entry with the output of `workspace.check`."""


class Entry(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One entry of a turn. Entries that come from one row of the log share its `position`.

    A `call` has its arguments as `text`, and its `result` has the same id in `call`. `status` is
    known if the call writes or has failed. A command with an `exit_code` has failed. An `answer`
    has the node's line about the checkout in `work`.
    """

    position: int
    kind: Literal["input", "note", "text", "call", "result", "answer"]
    text: str
    tool: str = ""
    call: str = ""
    status: Status | None = None
    exit_code: int = 0
    work: str = ""
    work_failed: bool = False


def entries_of(
    rows: Iterable[tuple[int, Row]], turn_id: str, events: Collection[str]
) -> list[Entry]:
    """Return the entries of all attempts of a turn.

    An attempt's rows count as the turn's if it has the turn's id or one of the event ids in
    `events`. So the replay of a dead letter is shown with the turn that it continues.
    """
    entries: list[Entry] = []
    own_calls: set[str] = set()
    calls = _Calls()
    is_own = False
    for position, row in rows:
        match row:
            case Start():
                calls = _Calls()
                is_own = False
            case Events():
                is_own = row.turn_id == turn_id or any(id in events for id in row.ids)
        found = list(calls.entries(position, row))
        # A call that waited for an approval may get its result in a later turn.
        if found and (is_own or found[0].call in own_calls):
            own_calls.update(one.call for one in found if one.call)
            if found[0].kind == "answer":
                _drop_repetition(entries, found[0].text)
            entries += found
        is_own = is_own and not isinstance(row, End)
    return entries


def _drop_repetition(entries: list[Entry], answer: str) -> None:
    """Remove the last text entry if the answer repeats it, as it usually does."""
    last = next((one for one in reversed(entries) if one.tool not in (CHANGES, CHECK)), None)
    if last is not None and (last.kind, last.text) == ("text", answer):
        entries.remove(last)


def page_of(entries: Iterable[Entry], after: int) -> tuple[list[Entry], bool]:
    """Return the next page of entries after the position `after`, and whether more follow.

    Secrets are masked. A page never ends between two entries of the same row.
    """
    # Arguments are JSON, in which a secret may be escaped.
    known = known_secrets()
    secrets = {*known, *(json.dumps(one)[1:-1] for one in known)}
    longest_first = sorted(secrets, key=len, reverse=True)
    page: list[Entry] = []
    chars = 0
    for entry in (one for one in entries if one.position > after):
        is_full = chars >= PAGE_CHARS or len(page) >= PAGE_ENTRIES
        if is_full and entry.position > page[-1].position:
            return page, True
        text = shortened(redacted(untagged(entry.text), longest_first), MAX_CHARS)
        page.append(structs.replace(entry, text=text))
        chars += len(text)
    return page, False


class _Calls:
    """Turns rows into entries, and shows each tool call only once.

    A model's writing call is in the log twice: in the model's messages, and as a `Begun` row with
    its `Result`. The entries take their text from the messages and their status from the `Result`.
    """

    def __init__(self) -> None:
        self._open: dict[str, Entry] = {}
        self._begun: dict[int, Entry] = {}
        self._statuses: dict[str, Status] = {}
        self._exit_codes: dict[str, int] = {}
        self._of_program: dict[str, Entry] = {}

    def entries(self, position: int, row: Row) -> Iterator[Entry]:
        match row:
            case Events():
                yield Entry(position=position, kind="input", text=row.text)
            case Said():
                yield from self._message(position, row.message)
            case Begun():
                yield from self._begin(position, row)
            case Result() if (call := self._begun.get(row.begun)) is not None:
                self._statuses[call.call] = "failed" if row.exit_code else row.status
                self._exit_codes[call.call] = row.exit_code
                if call.position == row.begun:  # else the model's message has the result
                    yield self._result(position, call, row.text)
            case Output():
                yield from self._output(position, row)
            case End() if row.answer:
                yield Entry(
                    position=position,
                    kind="answer",
                    text=row.answer,
                    work=row.work,
                    work_failed=row.work_failed,
                )

    def _output(self, position: int, row: Output) -> Iterator[Entry]:
        """Yield the entry for a row of an agent program's output."""
        if row.kind == "call":
            self._of_program[row.call] = _call(position, 0, row.tool, row.text)
            yield self._of_program[row.call]
        elif row.kind != "result":
            yield Entry(position=position, kind=row.kind, text=row.text)
        elif (call := self._of_program.pop(row.call, None)) is not None:
            yield structs.replace(self._result(position, call, row.text), status=row.status)

    def _begin(self, position: int, row: Begun) -> Iterator[Entry]:
        """Match a `Begun` row with the model's open call of that tool, or yield a call for it."""
        waiting = (one for one in self._open.values() if one.call not in self._statuses)
        call = next((one for one in waiting if one.tool == row.tool), None)
        if call is None:
            call = _call(position, 0, row.tool, row.arguments)
            yield call
        self._begun[position] = call

    def _message(self, position: int, message: Message) -> Iterator[Entry]:
        match message.get("role"):
            case "assistant":
                if text := text_of(message):
                    yield Entry(position=position, kind="text", text=text)
                self._open = {
                    one.id: _call(position, index, one.name, one.arguments)
                    for index, one in enumerate(calls_of(message))
                    if one.name != REPLY
                }
                yield from self._open.values()
            case "tool" if (call := self._open.pop(message["tool_call_id"], None)) is not None:
                if metadata_of(message).failed:
                    self._statuses.setdefault(call.call, "failed")
                yield self._result(position, call, str(message["content"]))
            case "user" if metadata_of(message).kind == "note":
                yield Entry(position=position, kind="note", text=str(message["content"]))

    def _result(self, position: int, call: Entry, text: str) -> Entry:
        status = self._statuses.get(call.call)
        code = self._exit_codes.get(call.call, 0)
        return structs.replace(
            call, position=position, kind="result", text=text, status=status, exit_code=code
        )


def _call(position: int, index: int, tool: str, arguments: str) -> Entry:
    """Build a call's entry, with an id of its own: some servers reuse their ids in each answer."""
    id = f"{position}.{index}"
    return Entry(position=position, kind="call", text=arguments, tool=tool, call=id)

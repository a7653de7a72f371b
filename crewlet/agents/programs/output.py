"""Reads a running program's output, and writes what it does as rows of the turn's transcript."""

import asyncio
import os
import secrets
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from msgspec import structs

from crewlet.agents.conversation.memory.conversation_log import ConversationLog
from crewlet.agents.conversation.rows import Output
from crewlet.agents.models.reply import decoded
from crewlet.agents.processes.stderr import LineSplitter
from crewlet.agents.programs import runner
from crewlet.agents.programs.preset import Preset, result_row
from crewlet.common.redaction import redacted_for_storage

MAX_CHARS: Final = 4000
MAX_ROWS: Final = 5000
"""The most transcript rows of one turn. A restarted node has to read them all."""

MAX_LINE_BYTES: Final = 16 * 1024 * 1024
"""A longer line is skipped. The program's result is looked for in this many last bytes."""

FULL: Final = f"[The transcript shows the first {MAX_ROWS} entries of a program.]"

_READ_BYTES: Final = 256 * 1024
_OPEN_CALLS: Final = 1000


def call_rows(tool: str, arguments: str, result: str, *, failed: bool = False) -> list[Output]:
    """The rows of a call that has ended."""
    call = Output(kind="call", text=arguments, tool=tool, call=secrets.token_hex(4))
    return [call, result_row(result, call.call, failed=failed)]


def stored(row: Output) -> Output:
    """Return the row as it is stored: without secrets, and shortened.

    A long text keeps its start and its end, because errors and summaries come last.
    """
    text = redacted_for_storage(row.text).encode("utf-8", "replace").decode()
    if (missing := len(text) - MAX_CHARS) > 0:
        half = MAX_CHARS // 2
        text = f"{text[:half]}\n[{missing} characters left out]\n{text[-half:]}"
    tool, call = (one[:200].encode("utf-8", "replace").decode() for one in (row.tool, row.call))
    return structs.replace(row, text=text, tool=tool, call=call)


class Follower:
    """Reads the output files of one start of a program, and writes rows to the log.

    Rows are numbered within the start `start_id`. So a node that adopts the run reads the output
    from its beginning, and skips the rows that are written already. Without `log`, no row is
    written. Methods raise the errors of the log.

    - `on_output` is called when there is new output.
    - `on_tool` gets the id of a call and its tool, and the id and '' once the call has its result.
    - `on_result` gets the text of each result that no earlier node has written.
    """

    def __init__(
        self,
        folder: Path,
        start_id: str,
        preset: Preset,
        log: ConversationLog | None,
        stderr: LineSplitter,
        on_output: Callable[[], None],
        on_tool: Callable[[str, str], None] = lambda call, tool: None,
        on_result: Callable[[str], None] = lambda text: None,
    ) -> None:
        self._on_tool = on_tool
        self._on_result = on_result
        self.stderr = stderr
        self._stdout = _GrowingFile(folder / runner.STDOUT)
        self._stderr = _GrowingFile(folder / runner.STDERR)
        self._start_id = start_id
        self._preset = preset
        self._log = log
        self._on_output = on_output
        self._line = bytearray()  # the start of a line whose end has not arrived
        self._text = ""  # streamed text that is not a row yet
        self._open: dict[str, None] = {}  # the ids of the calls without a result, oldest first
        self.entries = 0
        self.has_call = False
        last_start, last = ("", 0) if log is None else log.state.output_cursor
        # The number of this start's last row that the log already has.
        self._written = last if last_start == start_id else 0
        self._reading = asyncio.Lock()

    async def catch_up(self, *more: Output) -> None:
        """Write the rows of all output so far, and then `more`."""
        async with self._reading:
            while data := self._stdout.read():
                self._on_output()
                await self._write(list(self._rows_in(data)))
                await asyncio.sleep(0)  # an adopted run may have much output
            while data := self._stderr.read():
                self.stderr.feed(data)
            await self._write(list(more))

    async def finish(self) -> str:
        """After the program's end, return the first line and the end of its standard output."""
        await self.catch_up()
        await self._write([*self._rows_in(b"\n"), *self._flushed()])
        self.stderr = LineSplitter(lambda line: None)
        self.stderr.feed(self._stderr.ends(runner.CHUNK_BYTES))  # the runner rewrites that part
        self.stderr.end()
        data = await asyncio.to_thread(self._stdout.ends, MAX_LINE_BYTES)
        return data.decode("utf-8", "replace")

    def _rows_in(self, data: bytes) -> Iterator[Output]:
        """Yield the rows of the lines that these bytes complete. Streamed text is joined first."""
        *ends, rest = data.split(b"\n")
        for end in ends:
            line = self._line + end
            self._line = bytearray()
            value = decoded(line.decode("utf-8", "replace")) if len(line) < MAX_LINE_BYTES else None
            if isinstance(value, dict):
                if piece := self._preset.text_piece(value):
                    self._text = (self._text + piece)[:MAX_LINE_BYTES]
                    continue
                yield from self._flushed()
                yield from map(self._numbered, filter(self._track, self._preset.rows(value)))
        self._line += rest[: MAX_LINE_BYTES - len(self._line)]

    def _flushed(self) -> Iterator[Output]:
        text = self._text.strip()
        self._text = ""
        if text:
            yield self._numbered(Output(kind="text", text=text))

    def _track(self, row: Output) -> bool:
        """Track the open calls, and return whether the row belongs in the transcript.

        A repeated call is left out: some programs print a call again with its result. A result is
        left out if its call was.
        """
        if row.kind == "text":
            return bool(row.text)
        was_open = row.call in self._open
        if row.kind == "result":
            self._open.pop(row.call, None)
            self._on_tool(row.call, "")
            return was_open
        self._open[row.call] = None
        self._on_tool(row.call, stored(row).tool)
        if len(self._open) > _OPEN_CALLS:
            oldest = next(iter(self._open))
            del self._open[oldest]
            self._on_tool(oldest, "")
        return not was_open

    def _numbered(self, row: Output) -> Output:
        self.entries += 1
        self.has_call |= row.kind == "call"
        if row.kind == "result" and self.entries > self._written:
            self._on_result(row.text)
        return structs.replace(row, cursor=(self._start_id, self.entries))

    async def _write(self, rows: list[Output]) -> None:
        if (log := self._log) is None:
            return
        for row in rows:
            if (row.cursor and row.cursor[1] <= self._written) or log.state.outputs > MAX_ROWS:
                continue
            is_last = log.state.outputs == MAX_ROWS
            await log.stage(Output(kind="text", text=FULL) if is_last else stored(row))
        await log.flush()


def start_of_stdout(folder: Path) -> str:
    return _GrowingFile(folder / runner.STDOUT).read().decode("utf-8", "replace")


class _GrowingFile:
    """A file that the runner appends to. It is read as empty if it is missing."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._at = 0

    def read(self) -> bytes:
        with suppress(OSError), self._path.open("rb") as file:
            file.seek(self._at)
            data = file.read(_READ_BYTES)
            self._at += len(data)
            return data
        return b""

    def ends(self, tail_bytes: int) -> bytes:
        """Return the file's first line, followed by its last `tail_bytes`."""
        with suppress(OSError), self._path.open("rb") as file:
            first = file.readline(_READ_BYTES)
            if (skipped := os.fstat(file.fileno()).st_size - tail_bytes) > len(first):
                file.seek(skipped)
            return first + file.read()
        return b""

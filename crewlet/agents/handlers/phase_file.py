"""Reads the phases that a command wrote to the file CREWLET_PHASES, one JSON object a line."""

from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from datetime import datetime, timedelta
from typing import Annotated, Final

import msgspec
import structlog
from msgspec import Meta, Struct

from crewlet.events.phases import Amount, Count, Name
from crewlet.turns.context import now_of
from crewlet.turns.contract.outcomes import OutcomeFile, Unreadable, reason_of
from crewlet.turns.contract.phases import Phase, in_utc, uninterrupted
from crewlet.turns.contract.turn import Turn

PHASES: Final = "CREWLET_PHASES"
PHASE_FILE: Final = "phases"

MAX_PHASES: Final = 200
"""Further lines are added to the last phase, so that they are charged without an event each."""

Duration = Annotated[float, Meta(ge=0, le=1e9)]

log = structlog.get_logger(__name__)


class _Round(Struct, forbid_unknown_fields=True):
    model: Name = ""
    input_tokens: Count = 0
    output_tokens: Count = 0
    cached_tokens: Count = 0
    cache_write_tokens: Count = 0
    cost_usd: Amount | None = None
    ms: Duration = 0.0
    stop_reason: Name = ""
    started_at: datetime | None = None


class _ToolCall(Struct, forbid_unknown_fields=True):
    name: Name
    ms: Duration = 0.0
    failed: bool = False
    started_at: datetime | None = None


class _Line(Struct, forbid_unknown_fields=True):
    phase: str
    rounds: tuple[_Round, ...] = ()
    tool_calls: tuple[_ToolCall, ...] = ()
    started_at: datetime | None = None
    ms: Duration | None = None
    error_kind: str = ""
    reason: str = ""
    auxiliary: bool = False


@asynccontextmanager
async def reporting_phases(turn: Turn, file: OutcomeFile) -> AsyncIterator[None]:
    """Run a command in the block, and then report its phases, also if it has failed."""
    started_at = now_of(turn)
    try:
        yield
    finally:
        if lines := list(_lines(turn, file)):
            await uninterrupted(_report(turn, lines, started_at))


async def _report(turn: Turn, lines: list[tuple[int, bytes]], started_at: datetime) -> None:
    """Record and charge the phases. A faulty line is logged and changes no outcome.

    A phase without a start time begins when the one before it ended, and the first at `started_at`.
    """
    phases: list[tuple[Phase, datetime, datetime]] = []  # each phase, its start and its end
    for number, text in lines:
        try:
            line = msgspec.json.decode(text, type=_Line)
            phase = turn.phase(line.phase, auxiliary=line.auxiliary)
            began = in_utc(line.started_at or started_at)
            if len(phases) == MAX_PHASES:
                _fill(phases[-1][0], line, began)
                continue
            started_at = _fill(phase, line, began)
        except (msgspec.MsgspecError, ValueError, OverflowError, RecursionError) as error:
            _warn(turn, f"line {number}: {error}")
        else:
            phases.append((phase, began, started_at))
    for phase, began, ended in phases:
        await phase.report_ended(began, ended)


def _lines(turn: Turn, file: OutcomeFile) -> Iterator[tuple[int, bytes]]:
    """Yield each line of the file that is not blank, with its number."""
    try:
        data = file.read(PHASE_FILE) or b""
    except Unreadable as error:
        _warn(turn, str(error))
        return
    yield from ((n, text) for n, text in enumerate(data.splitlines(), 1) if text.strip())


def _fill(phase: Phase, line: _Line, began: datetime) -> datetime:
    """Add a line's rounds and tool calls to the phase, and return when it ended."""
    at = began
    items: tuple[_Round | _ToolCall, ...] = (*line.rounds, *line.tool_calls)
    for item in items:
        item.started_at = in_utc(item.started_at or at)
        at = max(at, item.started_at + timedelta(milliseconds=item.ms))
        add = phase.add_round if isinstance(item, _Round) else phase.add_tool_call
        add(**msgspec.structs.asdict(item))
    if line.error_kind:
        phase.fail(line.error_kind, line.reason)
    return at if line.ms is None else began + timedelta(milliseconds=line.ms)


def _warn(turn: Turn, problem: str) -> None:
    seat = turn.seat.handle
    problem = reason_of(problem)
    log.warning("handler_phase_unreadable", turn_id=turn.turn_id, seat=seat, problem=problem)

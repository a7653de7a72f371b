"""Decides whether a finished turn is worth asking a model for a lesson. No I/O.

A turn is worth it if it shows one of these signals:

- correction: a person has answered something that the seat did.
- recovery: a tool call failed, and then succeeded with other arguments.
- failure: the turn was stopped because it stalled or reached its limit of rounds.

Only the evidence for a signal goes into the request to the model.
"""

from collections.abc import Collection, Iterator, Sequence
from typing import Final

from msgspec import Struct

from crewlet.agents.conversation.memory.log_state import TRUSTED_TOOLS, shortened
from crewlet.agents.conversation.turn_entries import Entry
from crewlet.events.bodies import Signal

MAX_CORRECTION_CHARS: Final = 4000
"""The most characters of people's corrections in the evidence."""

MAX_PART_CHARS: Final = 600
"""The most characters of a call's arguments, and of its result."""

LAST_CALLS: Final = 6


class MadeCall(Struct, frozen=True, kw_only=True):
    tool: str
    arguments: str
    result: str
    failed: bool


class Record(Struct, frozen=True, kw_only=True):
    """What is known of a turn.

    `corrections` are the words of people who answered something that the seat did. `guard` names
    the limit that stopped the turn, if one did. `insiders` says that no outsider had written to it.
    """

    input: str
    calls: Sequence[MadeCall] = ()
    corrections: Sequence[str] = ()
    guard: str = ""
    insiders: bool = False


class Evidence(Struct, frozen=True):
    signal: Signal
    text: str


def calls_in(entries: Sequence[Entry], tools: Collection[str]) -> list[MadeCall]:
    """The calls of the seat's tools that have a result. A program's own tools are left out."""
    arguments = {entry.call: entry.text for entry in entries if entry.kind == "call"}
    return [
        MadeCall(
            tool=entry.tool,
            arguments=arguments.get(entry.call, ""),
            result=entry.text,
            failed=entry.status in ("failed", "unknown"),
        )
        for entry in entries
        if entry.kind == "result" and entry.tool in tools
    ]


def evidence_in(record: Record) -> Iterator[Evidence]:
    """Yield the evidence for each signal of the turn, the most important first."""
    if corrections := "\n\n".join(record.corrections).strip():
        yield Evidence("correction", corrections[:MAX_CORRECTION_CHARS])
    if pair := _recovery(record.calls):
        yield Evidence("recovery", "\n\n".join(map(_described, pair)))
    if record.guard in ("stall", "max_iter"):
        task = f"The task: {shortened(record.input, 2 * MAX_PART_CHARS)}"
        yield Evidence("failure", "\n\n".join([task, *map(_described, record.calls[-LAST_CALLS:])]))


def _recovery(calls: Sequence[MadeCall]) -> tuple[MadeCall, ...]:
    """Return a failed call and the next success of its tool, if that had other arguments.

    The result is empty if the turn has no such pair.
    """
    failed: dict[str, MadeCall] = {}
    for call in (one for one in calls if one.tool not in TRUSTED_TOOLS):
        if call.failed:
            failed[call.tool] = call
        # Without an earlier failure, the call is compared with itself, and so is no recovery.
        elif (before := failed.pop(call.tool, call)).arguments != call.arguments:
            return before, call
    return ()


def _described(call: MadeCall) -> str:
    outcome = "failed" if call.failed else "succeeded"
    arguments = shortened(call.arguments, MAX_PART_CHARS)
    result = shortened(call.result, MAX_PART_CHARS)
    return f"The call {call.tool} {arguments} {outcome}: {result}"

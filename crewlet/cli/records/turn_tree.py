"""Draws one turn, as the query `history.turn` returns it, as text.

Its steps form a tree: the turn, then its phases, then each phase's model and tool calls.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final

from crewlet.cli.common import table
from crewlet.cli.common.history import dollars, seconds
from crewlet.cli.common.table import Column, Row
from crewlet.cli.common.terminal import visible
from crewlet.common.display_names import word

type Json = Mapping[str, Any]

COLUMNS: Final = tuple(Column(name) for name in ("step", "at", "took", "tokens", "usd"))

LABEL_CHARS: Final = 70
"""The most characters of a step's label."""
TEXT_LINES: Final = 20

_DRAWN_AS_LINES: Final = frozenset(
    {
        "agent_turn_started",
        "agent_turn_completed",
        "agent_phase_started",
        "agent_phase_completed",
        "auxiliary_spend",
        "prompt.size",
        "turn_completed",
    }
)
"""Events that get no line of their own, because a turn's or a phase's line stands for them."""


@dataclass(frozen=True)
class Line:
    """A line of the tree. `spend` has the token counts and the cost."""

    label: str
    at: str | None
    took_s: float | None = None
    spend: Json | None = None
    below: Sequence[Line] = ()


def drawn(answer: Json) -> str:
    """Return the turn's facts, its input, the tree of its steps, and its answer or traceback."""
    turn = answer["summary"]
    facts = {
        "turn": turn["id"],
        "outcome": ": ".join(filter(None, (word("outcome", turn["outcome"]), turn["reason"]))),
        "started": turn["started_at"],
        "woken by": " from ".join(filter(None, (turn["woken_as"], turn["woken_by"]))),
        "attempt": turn["attempts"] if turn["attempts"] > 1 else "",
        "conversation": turn["conversation"],
        "work item": turn["work_item"],
        "node": ", ".join(turn["nodes"]),
        "trace": turn["trace_id"],
    }
    rows = list(_rows(_tree(answer), datetime.fromisoformat(turn["started_at"]), "", ""))
    parts = [
        table.pairs({name: value for name, value in facts.items() if value}),
        *(_text("INPUT", each["text"]) for each in answer["input"]),
        table.plain(rows, COLUMNS),
        _text("WORK", work) if (work := answer.get("work")) else "",
        _text("ANSWER", answer["answer"]) if answer["answer"] else "",
        _text("TRACEBACK", trace, last=True) if (trace := answer.get("traceback")) else "",
        f"{answer['omitted']} events were too large or too many\n" if answer["omitted"] else "",
    ]
    return "\n".join(filter(None, parts))


def _text(title: str, text: str, *, last: bool = False) -> str:
    """Of a long text, show the first lines, or the `last` ones."""
    lines = text.splitlines()
    if (more := len(lines) - TEXT_LINES) > 0:
        cut = slice(more) if last else slice(TEXT_LINES, None)
        lines[cut] = [f"({more} more lines; -o json has all)"]
    return title + "\n" + "".join(f"  {visible(line)}\n" for line in lines)


def _tree(answer: Json) -> Line:
    """Return the turn's line. An event goes below its phase, or else directly below the turn."""
    turn = answer["summary"]
    spans = {phase["span_id"] for phase in answer["phases"]}
    events_by_span: dict[str, list[Line]] = {}
    for row in answer["events"]:
        if row["type"] not in _DRAWN_AS_LINES:
            span = row["parent_span_id"] if row["parent_span_id"] in spans else ""
            events_by_span.setdefault(span, []).append(Line(row["summary"], row["at"]))
    phases = [_phase(phase, events_by_span.pop(phase["span_id"], [])) for phase in answer["phases"]]
    below = _in_order([*phases, *events_by_span.get("", [])])
    return Line(
        f"turn {turn['seat']}", turn["started_at"], turn["duration_s"], turn["spend"], below
    )


def _phase(phase: Json, events: Sequence[Line]) -> Line:
    """Return a phase's line, with its model calls, its tool calls and `events` below it."""
    # The numbers sort the tool calls of round N, counted from 1, after the Nth model call.
    rounds = [
        (2 * at + 1, _timed(f"chat {each['model']}", each["error_kind"], each, _spend_of(each)))
        for at, each in enumerate(phase["rounds"])
    ]
    calls = [
        (2 * each["round"], _timed(f"tool {each['name']}", each["failed"], each, None))
        for each in phase["tool_calls"]
    ]
    lines = [line for _, line in sorted([*rounds, *calls], key=lambda pair: pair[0])]
    label = f"{'side work' if phase['auxiliary'] else 'phase'} {phase['name']}"
    label += " (not ended)" if phase["duration_s"] is None else ""
    label += _failure(phase["failed"] and (phase["error_kind"] or True))
    below = _in_order([*lines, *events])
    return Line(label, phase["started_at"], phase["duration_s"], phase["spend"], below)


def _timed(label: str, failure: str | bool, item: Json, spend: Json | None) -> Line:
    return Line(label + _failure(failure), item["started_at"], item["ms"] / 1000, spend)


def _failure(kind: str | bool) -> str:
    """Return the end of a label. `kind` names the error, or is True for one without a name."""
    return "" if not kind else " FAILED" if kind is True else f" FAILED: {kind}"


def _spend_of(one_round: Json) -> Json:
    return {**one_round, "unpriced_rounds": 0, "guessed_rounds": int(one_round["guessed"])}


def _in_order(lines: Sequence[Line]) -> Sequence[Line]:
    """Sort the lines by time. If any of them has no time, keep the given order."""
    if not all(line.at for line in lines):
        return lines
    return sorted(lines, key=lambda line: datetime.fromisoformat(line.at or "").timestamp())


def _rows(line: Line, began: datetime, branch: str, indent: str) -> Iterator[Row]:
    """Yield the table rows of a line and of all lines below it.

    `began` is the turn's start. `branch` goes before this line's label, and `indent` before the
    branches of its children.
    """
    label = line.label if len(line.label) <= LABEL_CHARS else line.label[: LABEL_CHARS - 3] + "..."
    offset = line.at and datetime.fromisoformat(line.at).timestamp() - began.timestamp()
    tokens = line.spend and line.spend["input_tokens"] + line.spend["output_tokens"]
    yield {
        "step": branch + label,
        "at": f"+{seconds(max(0.0, offset))}" if isinstance(offset, float) else "",
        "took": seconds(line.took_s),
        "tokens": f"{tokens:,}" if tokens else "",
        "usd": dollars(line.spend) if line.spend else "",
    }
    for at, child in enumerate(line.below, 1):
        branch, deeper = ("`- ", "   ") if at == len(line.below) else ("|- ", "|  ")
        yield from _rows(child, began, indent + branch, indent + deeper)

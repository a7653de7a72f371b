"""Draws the answer of `history.turn` as text."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final, TypeAlias

from crewlet.cli.common import table
from crewlet.cli.common.history import dollars, seconds
from crewlet.cli.common.table import Column, Row
from crewlet.cli.common.terminal import visible
from crewlet.common.display_names import word

Json: TypeAlias = Mapping[str, Any]

COLUMNS: Final = tuple(Column(name) for name in ("step", "at", "took", "tokens", "usd"))

LABEL: Final = 70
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


@dataclass(frozen=True)
class Line:
    """A line of the tree. `spend` has the token counts and the cost."""

    label: str
    at: str | None
    took_s: float | None = None
    spend: Json | None = None
    below: Sequence[Line] = ()


def drawn(answer: Json) -> str:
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
    turn = answer["summary"]
    spans = {phase["span_id"] for phase in answer["phases"]}
    inside: dict[str, list[Line]] = {}
    for row in answer["events"]:
        if row["type"] not in _DRAWN_AS_LINES:
            span = row["parent_span_id"] if row["parent_span_id"] in spans else ""
            inside.setdefault(span, []).append(Line(row["summary"], row["at"]))
    phases = [_phase(phase, inside.pop(phase["span_id"], [])) for phase in answer["phases"]]
    below = _in_order([*phases, *inside.get("", [])])
    return Line(
        f"turn {turn['seat']}", turn["started_at"], turn["duration_s"], turn["spend"], below
    )


def _phase(phase: Json, events: Sequence[Line]) -> Line:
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
    return "" if not kind else " FAILED" if kind is True else f" FAILED: {kind}"


def _spend_of(one_round: Json) -> Json:
    return {**one_round, "unpriced_rounds": 0}


def _in_order(lines: Sequence[Line]) -> Sequence[Line]:
    if not all(line.at for line in lines):
        return lines
    return sorted(lines, key=lambda line: datetime.fromisoformat(line.at or "").timestamp())


def _rows(line: Line, began: datetime, branch: str, indent: str) -> Iterator[Row]:
    label = line.label if len(line.label) <= LABEL else line.label[: LABEL - 3] + "..."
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

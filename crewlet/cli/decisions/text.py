"""Formats one waiting decision, such as a merge or a question, for `crewlet review`. No I/O.

Each line that an agent or a person wrote begins with `|`, so that it cannot pass for the node's.

A `row` is an entry of the person's inbox. A `review` describes a branch that waits for a yes.
"""

import textwrap
from collections.abc import Iterable, Iterator
from datetime import datetime
from typing import Final

from crewlet.cli.common.terminal import visible
from crewlet.cli.decisions.needs import Row
from crewlet.cli.work.code import file_lines, quoted_lines
from crewlet.common.wording import argument
from crewlet.turns.runs.actions import action_of
from crewlet.turns.runs.proposal import Proposal
from crewlet.turns.runs.publication import publication_of

LABEL_WIDTH: Final = 10
FILES_SHOWN: Final = 20
BAR: Final = "| "

type Facts = Iterator[tuple[str, list[str]]]
"""Pairs of a label and its lines. A label without any text is not printed."""


def heading(row: Row, review: Row | None) -> str:
    if review is not None:
        return str(review["title"])
    if item := row.get("item"):
        return f"{item['key']}: {item['title']}"
    return " in ".join(filter(None, (row["handle"], row["conversation"]))) or row["id"]


def lines_of(facts: Facts, columns: int) -> Iterator[str]:
    """Lay the facts out in two columns, wrapped to the terminal's width."""
    width = max(columns - LABEL_WIDTH, 20)
    for label, values in facts:
        wrapped = (part for one in values if one for part in _wrapped(one, width))
        for index, line in enumerate(wrapped):
            yield f"{'' if index else label:<{LABEL_WIDTH - 1}} {line}"


def _wrapped(text: str, width: int) -> list[str]:
    indent = BAR if text.startswith(BAR) else " " * (len(text) - len(text.lstrip()))
    return textwrap.wrap(visible(text), width, subsequent_indent=indent, break_on_hyphens=False)


def _quoted(text: str) -> list[str]:
    return [f"{BAR}{line.expandtabs(4)}" for line in text.strip().splitlines()]


def words_lines(words: Iterable[Row]) -> Iterator[str]:
    """Yield who wrote each objection, where and when, and then its quoted text."""
    for one in words:
        when = f"{datetime.fromisoformat(one['at']).astimezone():%a %H:%M}"
        did = ("sent the work back, " if one["text"] else "refused the work, ") * one["is_no"]
        yield visible(f"{one['by']} {did}{one['where']}, {when}")
        yield from map(visible, _quoted(one["text"]))


def of_merge(review: Row) -> Facts:
    """Yield the facts about a merge.

    The agent's summary comes before the node's own facts, so that a long one cannot push them off
    the screen.
    """
    yield "merge", [f"{review['commit'][:7]} of {review['seat']} into {review['base']}"]
    yield "summary", _quoted(review["summary"])
    yield "files", file_lines(review, FILES_SHOWN)
    yield "check", [review["check"]]
    yield "pull", [review["pull_request"]]
    yield "why", [review["why"]]
    yield "automerge", [review["automerge"] and f"is set by {review['automerge']}"]
    yield "findings", [review["findings"], *quoted_lines(review["quotes"])]


def of_words(review: Row) -> Facts:
    """Yield all that people have written about a merge, each text whole."""
    yield "words", list(words_lines(review["words"]))


def of_plan(plan: Proposal, seat: str) -> Facts:
    """Yield the agent's text, and then the node's list, so that a long text cannot hide that."""
    yield "plan", [f"{seat} wants to {plan.action}", *_quoted(plan.text)]
    for item in plan.items:
        is_beside = item.key != plan.key and item.parent != plan.key
        where = f"a part of {item.parent}" if item.parent else f"not below {plan.key}"
        facts = f"{item.facts}, {where}" if is_beside else item.facts
        rest = (
            f"[cut; `crewlet work show {argument(item.key)}` has the rest]" if item.is_cut else ""
        )
        yield item.key, [facts, *_quoted(f"{item.title}\n{item.body}"), rest]


def of_row(row: Row) -> Facts:
    """Yield the facts about an inbox row that is no merge."""
    seat = row["handle"] or "the node"
    match row["kind"]:
        case "question" | "asked":
            yield "question", _quoted(row.get("question") or row["text"])
            options = enumerate(row.get("options") or (), 1)
            yield "options", [f"{number}  {option}" for number, option in options]
        case "approval" if asked := publication_of(row["tool"], row["arguments"]):
            yield "request", [f"{seat} wants to {asked.action}", *asked.lines()]
        case "approval":  # a yes releases exactly these arguments, so they are never cut
            action = action_of(row["tool"], row["arguments"]) or f"call {row['tool']}"
            yield "request", [f"{seat} wants to {action}", *_quoted(row["arguments"])]
        case "review":
            yield "summary", _quoted(row["summary"])
            yield "review", [row.get("fix") or "It is in review, and has nothing to merge."]
        case kind:
            yield kind, _quoted(row["text"])

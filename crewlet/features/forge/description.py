"""The title of a pull request, and the node's block in its body. No I/O."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from crewlet.features.checks.machine.row import Landing
from crewlet.features.checks.machine.snapshot import pull_of
from crewlet.features.forge.links import Link
from crewlet.features.forge.markup import as_quotation, as_title
from crewlet.features.tracker.fields import MAX_TITLE
from crewlet.features.tracker.results import Detail
from crewlet.wording import argument, counted

START: Final = "<!-- crewlet:"
END: Final = f"{START}end -->"


class Subject(Struct, frozen=True):
    """An item of the pull request."""

    item: Detail
    link: Link


def marker_of(row: Landing) -> str:
    """It differs from that of the branch's earlier pull requests."""
    first = pull_of(row).first_try
    return f"{START}{row.id}-{int(first.timestamp()) if first else 0} -->"


def title_of(subjects: Sequence[Subject]) -> str:
    """The key comes first, so that no title makes a draft."""
    return as_title("; ".join(f"{one.item.key}: {one.item.title}" for one in subjects))[:MAX_TITLE]


def body_of(row: Landing, subjects: Sequence[Subject], body: str = "") -> str:
    """Return `body` with a current block. What a person has written around it stays."""
    parts = [marker_of(row), *(f"Closes #{one.link.issue}" for one in subjects if one.link.issue)]
    verdict = row.check.text if row.check else f"{row.head[:7]} is not checked yet."
    parts += ["The verdict of crewlet:", as_quotation(verdict)]
    if row.state == "waiting":
        parts.append(f"It waits for a yes: `crewlet approve {argument(row.request)}`")
    elif row.state == "submitted" and not row.is_under_way:
        parts.append(as_quotation(f"It waits for {row.waits_for}"))
    if row.answer:
        parts += [f"The answer of the agent `{row.seat}`:", as_quotation(row.answer)]
    if omitted := sum(len(one.link.omitted) for one in subjects):
        others = f"{counted(omitted, 'comment')} of bots or of people who may not push"
        parts.append(f"The agent was not given {others}. Quote one to pass it on.")
    block = "\n\n".join([*parts, END])
    start, end, after = body.partition(END)
    before, marker, _ = start.rpartition(START)
    if marker and end:
        return before + block + after
    return f"{body.replace(END, '')}\n\n{block}".lstrip()

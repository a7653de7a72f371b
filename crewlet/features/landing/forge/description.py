"""The title and the body of a pull request, and the message of its merge. No I/O."""

import re
from collections.abc import Collection, Sequence
from typing import Final

from msgspec import Struct

from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.machine.snapshot_rules import pull_of
from crewlet.features.landing.forge.inert import as_markdown
from crewlet.features.landing.forge.links import ForgeLink
from crewlet.features.landing.forge.markup import as_title, closing_nothing, printable, within
from crewlet.features.work.tracker.fields import MAX_TITLE
from crewlet.features.work.tracker.results import Detail

START: Final = "<!-- crewlet:"
END: Final = f"{START}end -->"

MAX_MESSAGE_BYTES: Final = 30_000

_TRAILERS: Final = re.compile(r"(?:(?:[\w-]+|BREAKING CHANGE): .+(?:\n|\Z))+")
"""A paragraph of git trailers, such as `Signed-off-by: Ann`."""

_NODES_TRAILERS: Final = re.compile(r"(?im)(?<=\n)[ \t]*(?:Branch|Approved-by)[ \t]*:.*\n?")
"""The trailers that only the node may write. They are removed from the agent's messages."""


class LinkedItem(Struct, frozen=True):
    """One item of a pull request, with its link to the forge."""

    item: Detail
    link: ForgeLink


def marker_of(landing: Landing) -> str:
    """Return the hidden comment that identifies this pull request among the branch's."""
    first = pull_of(landing).first_try
    return f"{START}{landing.id}-{int(first.timestamp()) if first else 0} -->"


def title_of(linked_items: Sequence[LinkedItem]) -> str:
    """Return the first item's title, for a pull request whose commit gives none."""
    titles = (as_title(one.item.title) for one in linked_items)
    return next(filter(None, titles), "")[:MAX_TITLE]


def commit_title(landing: Landing) -> str:
    """Return the subject of the work's first commit, or '' if the landing does not have that."""
    commits = landing.work.commits
    if not commits or landing.work.commit_count > len(commits):
        return ""
    return as_title(commits[0].subject)[:MAX_TITLE].strip()


def body_of(landing: Landing, linked_items: Sequence[LinkedItem], body: str = "") -> str:
    """Return the pull request's description, below the `body` that a person may have written.

    The node's own lines come after the agent's text, so that the agent cannot add to them.
    """
    closes = [f"Closes #{one.link.issue}" for one in linked_items if one.link.issue]
    source = f"The agent `{landing.seat}` wrote this for {', '.join(landing.keys)}."
    verdict = verdict_of(landing.check.text) if landing.check else ""
    summary = as_markdown(landing.description or landing.answer)
    if (undo := landing.undo) and landing.is_nodes_revert:
        source = f"The node wrote this for {', '.join(landing.keys)}."
        summary = as_markdown(f"{undo.by} wants the work of {undo.key} undone.\n\n{undo.reason}")
    parts = [
        body,
        marker_of(landing),
        summary,
        "---",
        marker_of(landing),
        *closes,
        source,
        verdict,
        END,
    ]
    return "\n\n".join(filter(None, parts))


def verdict_of(text: str) -> str:
    """Return a verdict as a one-line quotation in the node's name."""
    return as_markdown(f"> **crewlet:** {' '.join(text.split())}")


def message_of(
    landing: Landing, title: str, messages: Sequence[str], issues: Collection[int]
) -> str:
    """Return the body of the merge's commit message, from the branch's commit `messages`.

    Their trailers are gathered at the end, because git reads trailers only in the last paragraph.
    The text can close no issue but `issues`.
    """
    paragraphs = []
    trailers: list[str] = []
    for message in messages:
        subject, *rest = re.split(r"\n{2,}", _NODES_TRAILERS.sub("", printable(message)).strip())
        if rest and _TRAILERS.fullmatch(rest[-1]):
            trailers += rest.pop().splitlines()
        paragraphs += rest if as_title(subject) == title else [f"* {subject}", *rest]
    text = within("\n\n".join(paragraphs), MAX_MESSAGE_BYTES)
    theirs = within("\n".join(dict.fromkeys(trailers)), MAX_MESSAGE_BYTES)
    approval = landing.approved_by and f"Approved-by: {landing.approved_by}"
    last = "\n".join(filter(None, [theirs, f"Branch: {landing.branch}", approval]))
    return closing_nothing(f"{text}\n\n{last}", but=issues).strip()

"""Writes the lines that the node adds to an agent's answer after a check. No I/O.

They have the verdict (`found`), the line that says what the turn has `pushed`, and the next step.
"""

from __future__ import annotations

from crewlet.common.wording import CHECK_FAILED, argument
from crewlet.features.landing.checks.machine.row import Landing
from crewlet.features.landing.checks.machine.verdict import Finding


def whole(row: Landing, found: Finding, pushed: str) -> str:
    """Return all that a reader needs who sees only the answer, as in a terminal."""
    return _lines(found.text, pushed, _next_step(row))


def short(row: Landing, found: Finding, pushed: str) -> str:
    """Return a shorter form for the item, where the node's request or question has the details.

    Return '' if there is no such request or question. The outcome stays, because the agent's answer
    may claim another. The commit stays, because a goal's lead is given only the answers about a
    part's last commit.
    """
    if row.state == "waiting" and found.reported == "passed":
        return f"Check passed on {found.head[:7]}."
    if row.state == "failed" and row.mender == "person" and found.verdict == "failed":
        return _lines(f"{CHECK_FAILED} on {found.head[:7]}.", pushed, _next_step(row))
    return ""


def _next_step(row: Landing) -> str:
    if row.state == "waiting":
        return f"To merge it: crewlet approve {argument(row.request)}"
    if row.state == "failed" and row.waits_for:
        return f"It waits for {row.waits_for}, and is then checked again."
    return ""


def _lines(*lines: str) -> str:
    return "\n".join(filter(None, lines))

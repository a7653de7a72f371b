"""Says in fixed phrases where an item stands, for readers who have only the forge. No I/O.

The repository may be public, so nothing here quotes a question, a log or another item.
"""

from __future__ import annotations

from typing import Final

from crewlet.features.checks.machine.row import Landing
from crewlet.features.checks.machine.snapshot import head_of, pull_of
from crewlet.wording import counted

KEPT_CURRENT: Final = "keeps this comment current"

_OPERATOR: Final = "**Waiting for the person who runs crewlet.** `crewlet report` says why."
_WORKING: Final = "**In progress.**"
_OTHER_WORK: Final = "**Waiting for other work** that must be finished first."
_BY_COMMENT: Final = "An approver's comment `approve` merges it."

_WAITS: Final = {
    "working": _WORKING,
    "queued": _WORKING,
    "unread": _WORKING,
    "check": _WORKING,
    "ask": _WORKING,
    "question": "**Waiting for an answer** to a question.",
    "blocked": _OTHER_WORK,
    "parts": _OTHER_WORK,
    "base": "**Waiting for the base branch,** which fails its check.",
    "held": "**On hold.** The agent cannot work at present, and goes on when it can.",
    "stopped": "**Stopped.** A comment resumes the work.",
    "stalled": "**Idle.** A comment wakes the agent.",
    "person": "**A person has taken this over.**",
}
"""By the code of what an open item waits for."""


def of_closed(state: str, row: Landing | None) -> str:
    if state != "done":
        return "**Dropped.** No agent works on this any more."
    return "**Merged.**" if row is not None and row.state == "merged" else "**Done.**"


def of_open(wait: str, row: Landing | None) -> str:
    """`wait` is the code of what the item waits for."""
    if row is None or wait == "working":
        return _WAITS.get(wait, _OPERATOR)
    if row.state == "reviewing":
        return _WORKING
    if row.state == "declined":
        step = _BY_COMMENT if _needs_approver(row) else "An approving review merges it."
        return f"**Not merged:** it has no yes. {step}"
    if row.state == "failed" and row.mender == "person" and wait == "question":
        return "**Waiting for a person:** the work does not pass. A comment reaches the agent."
    if row.has_pull and (wait in ("forge", "review") or row.state == "waiting"):
        return _of_pull(row)
    return _WAITS.get(wait, _OPERATOR)


def _of_pull(row: Landing) -> str:
    pull = pull_of(row)
    head = head_of(row)
    if row.is_under_way:
        is_next = head.green_since and (head.place or head.queued_since)
        return "**Waiting for its turn to merge.**" if is_next else "**Waiting for CI.**"
    if row.state == "waiting" and head.waiver:
        return "**Waiting for a person:** CI has not passed, and the agent cannot mend that."
    if _needs_approver(row) and pull.needs_review:
        return "**Waiting for an approving review,** and for an approver's comment `approve`."
    if _needs_approver(row) and row.state == "waiting":
        return f"**Waiting for a yes.** {_BY_COMMENT}"
    if row.reviewers:
        return f"**Waiting for a review** by {', '.join(f'`{one}`' for one in row.reviewers)}."
    if row.state == "waiting":
        return "**Waiting for a yes:** an approving review, or an approver's comment `approve`."
    if row.reviewers is not None:
        return "**Waiting for an approving review.**"
    return "**Waiting for a person to merge it.**" if pull.merge == "off" else _OPERATOR


def _needs_approver(row: Landing) -> bool:
    """After a stop, an approving review counts only together with the claim."""
    was_stopped = row.refused_at is not None and pull_of(row).merge != "off"
    return was_stopped and not (row.is_claimed or row.approved_by)


def comment_of(state: str, key: str, omitted: int) -> str:
    parts = [state]
    if omitted:
        others = f"{counted(omitted, 'comment')} of bots or of people with no known right to push"
        parts.append(f"The agent was not given {others}. Quote one to pass it on.")
    parts.append(f"<sub>crewlet has taken this as {key}, and {KEPT_CURRENT}.</sub>")
    return "\n\n".join(parts)

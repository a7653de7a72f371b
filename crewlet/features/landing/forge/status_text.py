"""Says in fixed phrases where an item stands, for readers who have only the forge. No I/O.

The repository may be public, so nothing here quotes a question, a log or another item.
"""

from typing import Final

from msgspec.structs import replace

from crewlet.common.wording import counted
from crewlet.features.landing.checks.machine.advice import (
    Audience,
    RequiredSteps,
    describe_objectors,
    steps_to_merge,
)
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.machine.snapshot_rules import head_of, pull_of

_OPERATOR: Final = "**Waiting for the person who runs crewlet.** `crewlet report` says why."
_WORKING: Final = "**In progress.**"
_OTHER_WORK: Final = "**Waiting for other work** that must be finished first."
_ANY_READER: Final = Audience(approvers=("an approver",))

_WAITS: Final = {
    "working": _WORKING,
    "queued": _WORKING,
    "unread": _WORKING,
    "check": _WORKING,
    "ask": _WORKING,
    "question": "**Waiting for an answer** to a question.",
    "plan": "**Waiting for a yes** to its plan.",
    "blocked": _OTHER_WORK,
    "parts": _OTHER_WORK,
    "base": "**Waiting for the base branch,** which fails its check.",
    "held": "**On hold.** The agent cannot work at present, and goes on when it can.",
    "stopped": "**Stopped.** A comment resumes the work.",
    "stalled": "**Idle.** A comment wakes the agent.",
    "person": "**A person has taken this over.**",
}
"""The status for each code of what an open item waits for (see stalls/rules.py)."""


def of_closed(state: str, landing: Landing | None, *, is_undone: bool = False) -> str:
    """Return the status of an item that is done or dropped."""
    if is_undone:
        return "**Undone.** Its work was merged, and taken out again."
    if state != "done":
        return "**Dropped.** No agent works on this any more."
    return "**Merged.**" if landing is not None and landing.state == "merged" else "**Done.**"


def of_open(wait: str, landing: Landing | None, audience: Audience = _ANY_READER) -> str:
    """Return the status of an open item.

    `wait` is the code of what it waits for, and `landing` the state of its branch, if it has one.
    """
    if landing is None or wait == "working":
        return _WAITS.get(wait, _OPERATOR)
    if landing.state == "reviewing":
        return _WORKING
    if landing.state == "declined":
        steps = _steps(landing, audience)
        how = f"An {_how_to_approve(steps)}" if steps.needs_approver else "An approving review"
        return f"**Not merged:** it has no yes.{_objectors(landing, audience)} {how} merges it."
    if landing.state == "failed" and landing.fixer == "person" and wait == "question":
        return "**Waiting for a person:** the work does not pass. A comment reaches the agent."
    if landing.has_pull and (wait in ("forge", "review") or landing.state == "waiting"):
        return _of_pull(landing, audience)
    return _WAITS.get(wait, _OPERATOR)


def _of_pull(landing: Landing, audience: Audience) -> str:
    """Return the status of work on an open pull request: who or what must act next."""
    pull = pull_of(landing)
    head = head_of(landing)
    if landing.is_under_way:
        is_next = head.green_since and (head.queue_entry or head.queued_since)
        return "**Waiting for its turn to merge.**" if is_next else "**Waiting for CI.**"
    if landing.state == "waiting" and head.waiver:
        return "**Waiting for a person:** CI has not passed, and the agent cannot mend that."
    steps = _steps(landing, audience)
    objects = _objectors(landing, audience)
    and_approval = f" and for an {_how_to_approve(steps)}" if steps.needs_approver else ""
    if steps.needs_dismissal:
        return f"**Waiting for a person** to dismiss a request for changes{and_approval}.{objects}"
    if steps.reviewers:
        names = audience.listed(steps.reviewers)
        return f"**Waiting for a review** by {names}{and_approval}.{objects}"
    if and_approval and steps.needs_review:
        return f"**Waiting for an approving review,**{and_approval}.{objects}"
    if and_approval and landing.state == "waiting":
        return f"**Waiting for a yes.**{objects} An {_how_to_approve(steps)} merges it."
    if landing.reviewers:
        names = ", ".join(f"`{one}`" for one in landing.reviewers)
        return f"**Waiting for a review** by {names}.{objects}"
    if landing.state == "waiting":
        return f"**Waiting for a yes:** an approving review, or an {_how_to_approve(steps)}."
    if landing.reviewers is not None:
        return "**Waiting for an approving review.**"
    return "**Waiting for a person to merge it.**" if pull.merge == "off" else _OPERATOR


def _steps(landing: Landing, audience: Audience) -> RequiredSteps:
    """Work out which reviews, comments or commands would merge the work (advice.py)."""
    pull = pull_of(landing)
    objections = pull.objections
    if landing.refused_at is not None and not landing.is_claimed:  # the last read may be older
        objections = replace(objections, needs_approver=True)
    logins = () if landing.state == "declined" else landing.reviewers or ()
    asked = [one for one in objections.reviewers if audience.name_of(one) in logins]
    has_approval = bool(landing.approved_by) or pull.merge == "off"
    return steps_to_merge(landing, objections, audience, has_approval=has_approval, reviewers=asked)


def _how_to_approve(steps: RequiredSteps) -> str:
    """Name the comment or command that approves. The caller puts "an" before it."""
    if steps.comment:
        return f"approver's comment `{steps.comment}`"
    return f"approver's command `{steps.command}`"


def _objectors(landing: Landing, audience: Audience) -> str:
    """Return a sentence on whose comments hold the work up, or ''.

    It is left out if all of them have requested changes, which the forge shows by itself.
    """
    pull = pull_of(landing)
    if landing.approved_by or set(pull.objections.by) <= {one.by for one in pull.change_requests}:
        return ""
    return f" {describe_objectors(pull.objections, audience)}."


def comment_of(state: str, key: str, omitted: int) -> str:
    """Return the whole status comment. `omitted` counts the comments that the agent did not get."""
    parts = [state]
    if omitted:
        others = f"{counted(omitted, 'comment')} of bots or of people with no known right to push"
        parts.append(f"The agent was not given {others}. Quote one to pass it on.")
    parts.append(f"<sub>crewlet has taken this as {key}, and keeps this comment current.</sub>")
    return "\n\n".join(parts)

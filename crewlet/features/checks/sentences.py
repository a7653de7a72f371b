"""What people and agents read about a landing. No code depends on this wording. No I/O."""

from __future__ import annotations

from typing import Final

from crewlet.agents.prompt import fenced
from crewlet.agents.tools.limits import cut
from crewlet.features.checks.items import REASON_CHARS, code_block
from crewlet.features.checks.row import Landing
from crewlet.features.checks.verdict import Finding
from crewlet.turns.runs.request import Verdict

QUESTION_CHARS: Final = 1500
"""Of the check's output, in the question to a person."""

UNCLAIMED: Final = "Not merged: the agent has not set its item to review or done."
CLOSED: Final = "Not merged: its item was closed or reassigned."

ASKED_BEFORE: Final = "A person was asked about this branch before, and decides again."
OUTSIDER: Final = "An outsider woke the agent, so a person decides."
WANTS_REVIEW: Final = "The agent set the item to review, so a person decides."
NOT_CLAIMED_AGAIN: Final = (
    "The agent has had news since it finished, and has not confirmed the work, so a person decides."
)
HAS_WITHDRAWN_WORK: Final = "It has the work of an item that was closed, so a person decides."

STATES: Final = {
    "auto": "The state done then merges it, and review makes it wait for a person.",
    "ask": "The state done then asks a person to merge it, who reads your answer.",
}

NOT_POSTED: Final = "Your answer was not posted."
BACK: Final = (
    "{found}\n{how}, push, and answer again. Do not weaken the check. "
    "If you cannot mend it, say why without a new commit; the check then runs once more, and if "
    "it still fails, a person is asked."
)


def claim_again(row: Landing) -> str:
    return (
        f"Your work on {', '.join(row.claims)} is not merged yet. If it is finished after all that "
        "you have now read, set the state to done again. If it must not be merged, set it to doing."
    )


def for_agent(found: Finding, base: str, *, in_turn: bool) -> str:
    """A message that wakes an agent is fenced as a whole."""
    facts = f"{found.text}\n{found.output}".strip()
    how = "Mend it"
    if found.reason == "conflict":
        how = f"Run `git merge origin/{base}`, resolve the conflict"
    if in_turn:
        return f"{NOT_POSTED}\n{BACK.format(found=fenced(facts), how=how)}"
    return f"Your work was not merged.\n{BACK.format(found=facts, how=how)}"


def for_person(found: Finding, seat: str) -> str:
    output = found.output
    if len(output) > QUESTION_CHARS:
        output = f"[cut; `crewlet work show` has more]\n{output[-QUESTION_CHARS:]}"
    facts = code_block(f"{found.text}\n\n{output}".strip())
    return f"The work did not pass its check. What should {seat} do?\n{facts}"


def no_answer_needed(found: Finding) -> str:
    return f"No answer is needed now.\n{code_block(found.text)}"


def sent_back(verdict: Verdict) -> str:
    """The tracker refuses a NUL."""
    lines = cut(verdict.text, REASON_CHARS).replace("\x00", "").splitlines()
    return "\n".join([f"{verdict.by} sent the work back:", "", *(f"> {line}" for line in lines)])


def closed_unmerged(key: str, branches: list[str]) -> str:
    return (
        f"{key} is done, but its work is not merged and stays on {', '.join(branches)}. "
        "To have it offered again, set the item to doing."
    )


def declined(row: Landing, verdict: Verdict) -> str:
    why = f"{verdict.by} said no" if verdict.by else "no person answered in time"
    return f"Not merged: {why}. The work stays on {row.branch}."


def progress(row: Landing, doing: str) -> str:
    name = ", ".join(row.keys) or row.branch
    if doing:
        return f"the merge of {name} {doing}"
    return f"the work on {name} waits for {row.waits_for}"

"""Updates a landing after the node has read what people did around its work. No I/O.

New objections are stored on the landing, the state of the branch. If a person has since set
`automerge` or approved the goal, the request to merge is withdrawn, because it is no longer needed.
"""

from typing import Final

from msgspec.structs import replace

from crewlet.features.landing.checks.machine.consent import Consent
from crewlet.features.landing.checks.machine.inputs import ActsRead, RequestRefreshed
from crewlet.features.landing.checks.machine.landing import ENDED_STATES, Hold, Landing
from crewlet.features.landing.checks.machine.reason import Facts, InstructAgent, Merge, ruling
from crewlet.features.landing.checks.machine.snapshot_rules import head_of, pull_of
from crewlet.features.landing.checks.machine.transitions import (
    held,
    instructing_agent,
    submitted,
    with_consent,
    with_objections_shown,
    with_quoted_objections,
    with_state,
    without_voided_approval,
)

UNAPPROVED_STATES: Final = ("waiting", "declined")
"""The states in which a person was asked to merge, and has not approved."""


def acts_read(landing: Landing, input: ActsRead) -> Landing:
    """Store the objections. If one of them voids the approval, hold the work again."""
    new = without_voided_approval(landing, input.consent)
    if not new.request and new.state not in ENDED_STATES:
        new = with_quoted_objections(new, input.consent.objections)
    if new.approval == landing.approval or new.state not in ("approved", "submitted"):
        return new
    return held(new, Hold("check", "a new yes, because a person wrote after the last"))


def request_refreshed(landing: Landing, input: RequestRefreshed) -> Landing:
    """Store the objections that still count, and withdraw a request that is no longer needed.

    - `input.merge` is the seat's `workspace.merge`. The caller leaves it empty to withdraw nothing,
      as while a running turn can still change the work.
    - `input.shown_at` is set if a person is approving right now, and is shown the objections.
    """
    consent = input.consent
    # If an approval still waits in the seat's mailbox, store nothing yet. A new objection would
    # replace the request, and that approval would then not count. The exception is a person who is
    # approving right now (`shown_at`). They must be shown the objections, even for withdrawn work,
    # which their approval brings back.
    is_left_alone = landing.state in ENDED_STATES or consent.lineage.has_unread_approval
    if landing.state == "merged" or (is_left_alone and input.shown_at is None):
        return landing
    landing = with_consent(acts_read(landing, ActsRead(consent)), consent)
    if input.shown_at is not None:
        landing = with_objections_shown(landing, input.shown_at, input.read)
    return _without_needless_request(landing, input) if input.merge else landing


def _without_needless_request(landing: Landing, input: RequestRefreshed) -> Landing:
    """Withdraw the request to merge if the work no longer needs a person's approval.

    A request ends when the landing leaves `waiting`, so each of the first three cases withdraws it.
    A request to merge despite a problem with CI (a `waiver`) always stays.
    """
    if landing.state not in UNAPPROVED_STATES or landing.check is None or head_of(landing).waiver:
        return landing
    match ruling(landing, _facts(landing, input.merge, input.consent)):
        case Merge() if landing.has_pull:
            return submitted(landing)
        case Merge():
            # The base may have moved since the check. This hold waits for no person: the node
            # checks the work on the current base, and then merges it.
            return replace(with_state(landing, "held"), hold=Hold("check", "its check"))
        case InstructAgent() as instruction:
            # Wake the agent, which must first read people's instructions.
            return instructing_agent(landing, instruction)
        case _:
            return landing


def _facts(landing: Landing, merge: str, consent: Consent) -> Facts:
    """Return the input for `ruling`, which decides whether the work may merge.

    A pull request has its own stored `merge`. Its commits may also need a person, as when one of
    them is not an agent's.
    """
    assert landing.check is not None
    why = pull_of(landing).compared.why_needs_person if landing.has_pull else ""
    merge = pull_of(landing).merge if landing.has_pull else merge
    return Facts(merge=merge, check_result=landing.check, why_needs_person=why, consent=consent)

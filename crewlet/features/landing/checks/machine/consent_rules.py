"""Updates a landing after the node has read what people did around its work. No I/O.

consent.py has judged those acts. New objections are noted on the landing, the stored state of the
branch. If a person has since set `automerge` or approved the goal, an open request to merge is
withdrawn, and the work goes on by itself.
"""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.consent import Consent
from crewlet.features.landing.checks.machine.inputs import Consented
from crewlet.features.landing.checks.machine.reason import Facts, Merge, Offer, Tell, ruling
from crewlet.features.landing.checks.machine.row import ENDED, Hold, Landing
from crewlet.features.landing.checks.machine.snapshot import head_of, pull_of
from crewlet.features.landing.checks.machine.transitions import (
    entered,
    quoted,
    submitted,
    telling,
    with_consent,
)

ASKING: Final = ("waiting", "declined")
"""The states in which a person was asked to merge, and has not said yes."""


def consented(row: Landing, given: Consented) -> Landing:
    """Note the objections that still count, and withdraw a request that is no longer needed.

    No request is withdrawn if `given.merge`, the seat's `workspace.merge`, is empty. If
    `given.shown_at` is set, a person is being shown the objections at that time.
    """
    consent = given.consent
    if row.state in ENDED or (consent.awaits_yes and given.shown_at is None):
        # An approver's yes may wait in the mailbox. If the request were replaced now, that yes
        # would be older than the new request, and would not count.
        return row
    row = with_consent(row, consent)
    if given.shown_at is not None:
        row = quoted(row, given.shown_at)
    return _reconsidered(row, given) if given.merge else row


def _reconsidered(row: Landing, given: Consented) -> Landing:
    """Withdraw the request to merge if the work no longer needs a person's yes.

    The work then goes to its pull request, or back to the lander for its check and merge. If the
    agent has instructions to read, it is woken first. A request that asks a person to merge despite
    a problem with CI (a `waiver`) always stays.
    """
    if row.state not in ASKING or row.check is None or head_of(row).waiver:
        return row
    match ruling(row, _facts(row, given.merge, given.consent)):
        case Merge() if row.has_pull:
            return submitted(row)
        case Merge():
            return replace(entered(row, "held"), hold=Hold("check", "its check"))
        case Tell() as tell:
            return telling(row, tell)
        case _:
            return row


def _facts(row: Landing, merge: str, consent: Consent) -> Facts:
    """Return the input for `ruling`. A pull request's stored mode takes the place of `merge`."""
    assert row.check is not None
    doubt = pull_of(row).compared.doubt if row.has_pull else ""
    merge = pull_of(row).merge if row.has_pull else merge
    return Facts(merge=merge, found=row.check, doubt=doubt, consent=consent)


def what_still_asks(row: Landing, consent: Consent) -> str:
    """Return why the node still asks a person although `automerge` is set, or '' if it does not."""
    if row.state not in ASKING or row.check is None:
        return ""
    ruled = ruling(with_consent(row, consent), _facts(row, "auto", consent))
    if isinstance(ruled, Offer):
        return ruled.why or row.check.doubt or sentences.ASKED_BEFORE
    return row.check.obstacle if head_of(row).waiver else ""

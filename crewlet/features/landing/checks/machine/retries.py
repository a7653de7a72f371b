"""Decides whether the check of a branch runs again, and who acts after it has failed. No I/O.

A failure first goes back to the agent, a limited number of times. Before a person is asked, the
check runs once more, in case it is flaky. A `setup` that fails on the base too looks like an
outage, so the node waits and tries again.
"""

from datetime import datetime, timedelta
from typing import Final

from crewlet.features.landing.checks.machine.landing import Fixer, Landing
from crewlet.features.landing.checks.machine.verdict import CheckNote, CheckResult

PASS_VALID_FOR: Final = timedelta(days=1)
"""How long a pass counts for the same commits and settings."""
MAX_CONFLICTS: Final = 10
"""How many conflicts with a moving base go back to the agent without using up its retries."""

SETUP_WAITS: Final = tuple(timedelta(minutes=minutes) for minutes in (1, 4, 10))
"""The waits before each new try, if `setup` fails on the base too, as in a registry's outage."""


def is_pass_still_valid(
    check_result: CheckResult, head: str, base: str, settings: str, now: datetime
) -> bool:
    """Whether this earlier result is a pass that makes a check of these commits needless."""
    if (
        check_result.verdict != "passed"
        or check_result.at is None
        or now - check_result.at > PASS_VALID_FOR
    ):
        return False
    return (check_result.head, check_result.base, check_result.settings) == (head, base, settings)


def is_repeated(check_result: CheckResult, earlier: CheckResult | None) -> bool:
    """Whether the agent has had this failure, and has not changed its work."""
    return earlier is not None and (earlier.head, earlier.reason) == (
        check_result.head,
        check_result.reason,
    )


def is_new_conflict(check_result: CheckResult, note: CheckNote) -> bool:
    """Whether the failure is a conflict with a commit of the base that is new to the turn.

    After MAX_CONFLICTS, no conflict counts as new.
    """
    if check_result.reason != "conflict" or len(note.conflicts) >= MAX_CONFLICTS:
        return False
    return check_result.base not in note.conflicts


def goes_back_to_agent(
    check_result: CheckResult, earlier: CheckResult | None, note: CheckNote, retries: int
) -> bool:
    """Whether a failure goes back to the agent in its turn, to be fixed.

    That happens at most `retries` times, and a conflict with a new commit of the base is not
    counted. If the base itself fails the check, that goes back only once, because fixing it may be
    the agent's task.
    """
    if check_result.reason not in ("check", "conflict", "base") or is_repeated(
        check_result, earlier
    ):
        return False
    knows_red_base = note.last_result is not None and note.last_result.reason == "base"
    if check_result.reason == "base" and (check_result.in_setup or knows_red_base):
        return False
    return is_new_conflict(check_result, note) or note.sent_back - len(note.conflicts) < retries


def fixer_of(check_result: CheckResult, rechecks: int) -> Fixer:
    """Return who acts on a failure that does not go back to the agent."""
    is_outage = check_result.reason == "base" and check_result.in_setup
    return "node" if is_outage and rechecks < len(SETUP_WAITS) else "person"


def needs_second_try(check_result: CheckResult, earlier: CheckResult | None) -> bool:
    """Whether the check runs once more before a person is asked."""
    if check_result.reason not in ("check", "base") or check_result.timed_out:
        return False
    return not is_repeated(check_result, earlier)


def is_setup_due(landing: Landing, now: datetime) -> bool:
    """Whether the wait is over before the next try of a `setup` that has failed."""
    if (
        landing.state != "failed"
        or landing.fixer != "node"
        or not landing.check
        or not landing.check.at
    ):
        return False
    return now >= landing.check.at + SETUP_WAITS[landing.rechecks]

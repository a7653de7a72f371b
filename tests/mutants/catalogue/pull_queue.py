"""Faults of the queue of pull requests, of the results of CI, and of bots' reviews."""

from crewlet.features.landing.checks.machine import bots, queue
from crewlet.features.landing.forge.vendors import results
from tests.mutants.mutant import Patches, Tier

TIER = Tier("pull_queue")
QUEUE = "tests/features/landing/forge/test_queue.py::test_"


@TIER.fault(f"{QUEUE}a_person_is_told_after_three_tries_and_a_yes_gives_three_more", lines=(1402,))
def a_pull_request_is_checked_without_end(patch: Patches) -> None:
    """The base moves during each check, and no person is told."""
    patch.set(queue, "MAX_TRIES", 1000)


@TIER.fault(
    "tests/stories/test_bots.py::test_a_request_for_changes_reaches_the_agent_and_makes_auto_ask",
    lines=(1405,),
)
def a_bots_objection_is_merged(patch: Patches) -> None:
    """`auto` merges while a bot requests changes."""
    patch.set(bots, "why_needs_person", lambda row, seen: "")


@TIER.fault(
    "tests/features/landing/forge/test_runs.py::test_a_failure_among_the_unread_runs_needs_a_person[failed]",
    lines=(1572,),
)
def unread_runs_count_as_green(patch: Patches) -> None:
    """Ten edits of the pull request make red CI green."""
    patch.set(results, "of_unread", lambda runs: [])

"""Faults of the queue of pull requests, of the results of CI, and of bots' reviews."""

from crewlet.features.landing.checks.machine import bots, queue
from crewlet.features.landing.forge.vendors import results
from tests.mutants.mutant import Patches, Tier

TIER = Tier("pull_queue")
QUEUE = "tests/features/landing/forge/test_queue.py::test_"
RUNS = "tests/features/landing/forge/test_ci.py::test_what_the_runs_of_a_workflow_come_to"


@TIER.fault(f"{QUEUE}eight_merge_with_seven_updates_in_any_order_of_reads[0]", lines=(1400,))
def all_pull_requests_are_updated_at_once(patch: Patches) -> None:
    """Each merge outdates the updates of all others."""
    patch.set(queue, "waits_in_queue", lambda row, rows, now: False)


@TIER.fault(f"{QUEUE}a_dead_node_and_a_hanging_check_let_the_next_go", lines=(1401,))
def a_place_in_the_queue_never_ends(patch: Patches) -> None:
    """A seat without a node holds up all pull requests."""
    patch.set(queue, "_has_place", lambda row, now: True)


@TIER.fault(f"{QUEUE}a_person_is_told_after_three_tries_and_a_yes_gives_three_more", lines=(1402,))
def a_pull_request_is_checked_without_end(patch: Patches) -> None:
    """The base moves during each check, and no person is told."""
    patch.set(queue, "MAX_TRIES", 1000)


@TIER.fault(f"{RUNS}[skipped]", lines=(1403,))
def a_skipped_run_replaces_a_failure(patch: Patches) -> None:
    """An edit of the pull request makes red CI green."""
    patch.set(results, "is_skipped", lambda result: False)


@TIER.fault(
    "tests/stories/test_bots.py::test_a_request_for_changes_reaches_the_agent_and_makes_auto_ask",
    lines=(1405,),
)
def a_bots_objection_is_merged(patch: Patches) -> None:
    """`auto` merges while a bot requests changes."""
    patch.set(bots, "doubt", lambda row, seen: "")


@TIER.fault(
    "tests/features/landing/forge/test_runs.py::test_a_failure_among_the_unread_runs_needs_a_person[failed]",
    lines=(1572,),
)
def unread_runs_count_as_green(patch: Patches) -> None:
    """Ten edits of the pull request make red CI green."""
    patch.set(results, "of_unread", lambda runs: [])

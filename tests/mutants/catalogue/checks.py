"""Faults of the check and the merge."""

from crewlet.agents.programs import launcher
from crewlet.features.landing.checks.git import runner
from crewlet.features.landing.checks.judging import findings
from crewlet.features.landing.checks.people import holds
from tests.mutants.mutant import Patches, Tier

TIER = Tier("checks")
NODE_FILES = "tests/features/landing/checks/test_node_files.py"
GOAL = "tests/features/landing/checks/test_goal.py"
SHORTCUTS = "tests/features/landing/checks/test_shortcuts.py"
PROGRAMS = "tests/features/landing/checks/test_programs.py"
TRIES = f"{PROGRAMS}::test_all_tries_of_a_program_share_its_max_cost_usd"


@TIER.fault(TRIES, lines=(843,))
def a_failed_check_is_merged(patch: Patches) -> None:
    """The check's exit code is lost, so the base gets work that fails it."""
    patch.set(runner, "_STRICT", "trap 'exit 0' EXIT")


@TIER.fault(TRIES, lines=(841,))
def each_try_gets_a_new_allowance(patch: Patches) -> None:
    """A program whose work was sent back may spend `max_cost_usd` again."""
    run = launcher.Launcher.run

    async def anew(self, text, stage, phase):
        self.allowance.spent_usd = 0.0
        return await run(self, text, stage, phase)

    patch.set(launcher.Launcher, "run", anew)


@TIER.fault(f"{PROGRAMS}::test_auto_leaves_only_instructions_to_a_person[agents]", lines=(845,))
def auto_merges_protected_files(patch: Patches) -> None:
    """An agent changes the instructions of later agents, and no person is asked."""
    patch.set(findings, "protected", lambda changes, spec, files: [])


async def _nothing(changes, repository, agents):
    return []


@TIER.fault(f"{SHORTCUTS}::test_a_shortcut_waits_for_a_person[early-return]", lines=(1000,))
def the_old_tests_are_not_put_back(patch: Patches) -> None:
    """The second check runs the agent's tests again, so a weakened test lands."""
    restored = findings.commit_restoring

    async def unchanged(repository, commit, old, paths):
        return await restored(repository, commit, old, [])

    patch.set(findings, "commit_restoring", unchanged)


@TIER.fault(
    f"{NODE_FILES}::test_a_change_of_the_nodes_own_file_waits_whatever_protect_says[company.yaml]",
    lines=(1005,),
)
def auto_merges_the_company_file(patch: Patches) -> None:
    """An agent raises its own budget, and no person is asked."""
    patch.set(findings, "changed_node_files", _nothing)


@TIER.fault(
    f"{GOAL}::test_a_part_that_the_seat_closed_past_its_check_finishes_no_goal", lines=(1078,)
)
def any_closed_part_finishes_a_goal(patch: Patches) -> None:
    """An agent closes a part by itself, and so its goal is done without any check."""
    patch.set(holds, "closer_of", lambda item: "a person")

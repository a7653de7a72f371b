"""Faults that break a promise of the manual for the company that `init` writes.

The tests of `make test` must catch each of them.
"""

import re
from pathlib import Path

from msgspec.structs import replace

from crewlet.agents.calls import execution, write_rules
from crewlet.agents.gateway import closed_sandbox
from crewlet.agents.processes import environment
from crewlet.agents.workspaces.service import Workspaces
from crewlet.broker.server import config
from crewlet.company import templates
from crewlet.company.sections import approvals
from crewlet.features.landing.checks.git import runner
from crewlet.features.landing.forge.pulls import reading
from crewlet.features.landing.forge.vendors import client
from crewlet.features.spending.budgets.account import Account
from crewlet.features.supervision.report import needs
from crewlet.features.work.tracker.writes import commands
from tests.mutants.mutant import Patches, Tier

TIER = Tier("defaults")
MERGES = "tests/defaults/test_merges.py::test_"
RESTARTS = "tests/defaults/test_restarts.py::test_"
SANDBOX = "tests/defaults/test_sandbox.py::test_"
TEAM = "tests/defaults/test_team.py::test_"
TWO_CHANGES = f"{MERGES}of_two_approved_changes_that_fail_together_one_is_merged"
BUDGET = f"{TEAM}requests_at_once_stay_within_the_budget_and_the_inbox_says_that_it_is_spent"
REACH = f"{SANDBOX}commands_and_checks_reach_no_file_key_or_server"
DISMISSAL = (
    "tests/features/landing/forge/test_dismissals.py::"
    "test_a_dismissed_approval_merges_nothing_and_stops_no_other"
)


@TIER.fault(TWO_CHANGES, lines=(1651,))
def init_writes_auto(patch: Patches) -> None:
    """A new company merges without a yes."""
    proposed = templates.Team.proposed
    patch.set(templates.Team, "proposed", lambda self: proposed(self) | {"merge": "auto"})


@TIER.fault(TWO_CHANGES, lines=(843, 1651))
def a_closed_sandbox_loses_the_exit_code(patch: Patches) -> None:
    """A failed check passes, but only in the sandbox that `init` writes."""
    run = runner.CheckRunner.run

    async def lenient(self, checkout, tips):
        ran = await run(self, checkout, tips)
        return replace(ran, failure="") if self._spec.is_closed else ran

    patch.set(runner.CheckRunner, "run", lenient)


@TIER.fault(f"{DISMISSAL}[github]", f"{DISMISSAL}[gitea]", lines=(1652,))
def a_dismissed_review_is_kept(patch: Patches) -> None:
    """On Gitea it still approves, and on GitHub it requests changes."""
    for module in (client, reading):
        patch.set(module, "is_dismissed", lambda listed: False)


@TIER.fault(BUDGET, lines=(354, 1651))
def only_the_last_reservation_counts(patch: Patches) -> None:
    """Three or more requests at once pass the budget."""
    usages = Account.usages

    def of_the_last(self, budget, windows, now):
        last = dict(list(self.reservations.items())[-1:])
        return usages(replace(self, reservations=last), budget, windows, now)

    patch.set(Account, "usages", of_the_last)


@TIER.fault(BUDGET, lines=(354, 1651))
def a_settlement_frees_all_reservations(patch: Patches) -> None:
    """Of several requests at once, only the first that ends is charged."""
    settle = Account.settle

    def clearing(self, claim_id, cost):
        was_open = settle(self, claim_id, cost)
        self.reservations.clear()
        return was_open

    patch.set(Account, "settle", clearing)


@TIER.fault(BUDGET, lines=(1651,))
def a_spent_budget_is_not_in_the_inbox(patch: Patches) -> None:
    """The report leaves out the agents that a budget holds."""
    patch.set(
        needs,
        "_COMMAND_FOR_STATE",
        {code: fix for code, fix in needs._COMMAND_FOR_STATE.items() if code != "budget"},
    )


@TIER.fault(f"{TEAM}a_failed_turn_and_an_idle_item_reach_the_inbox", lines=(920, 1651))
def the_default_never_finds_a_stall(patch: Patches) -> None:
    """Only a file that sets `stalled_after_s` has its items chased."""
    patch.set(approvals, "STALLED_AFTER_S", 0)


@TIER.fault(f"{RESTARTS}tasks_that_are_sent_at_once_are_synced_and_outlast_the_node", lines=(1651,))
def a_node_syncs_at_intervals(patch: Patches) -> None:
    """A power cut loses accepted messages."""
    jetstream = config._jetstream
    patch.set(config, "_jetstream", lambda sync, *, domain: jetstream("interval", domain=domain))


@TIER.fault(f"{RESTARTS}turns_that_are_cut_after_a_write_do_not_repeat_it", lines=(313, 1651))
def a_repeated_write_gets_a_new_key(patch: Patches) -> None:
    """The tracker cannot tell that it has made the write of a cut turn."""

    def keyless(tool, digest, writes, was_told, max_writes, tools, *, by_code):
        given = (tool, digest, writes, was_told, max_writes, tools)
        decision = write_rules.decide_write(*given, by_code=by_code)
        return write_rules.Make() if isinstance(decision, write_rules.Make) else decision

    patch.set(execution, "decide_write", keyless)


@TIER.fault(f"{TEAM}one_agent_gets_an_item_and_each_reads_what_all_have_written", lines=(560, 1651))
def the_last_taker_wins(patch: Patches) -> None:
    """Each agent is told that it has the item."""
    patch.set(commands, "_taker", lambda item, args, deciding: deciding.by.seat)


@TIER.fault(f"{REACH}[False]", lines=(365, 1651))
def an_empty_read_shows_all_files(patch: Patches) -> None:
    """Without `read`, the home folder is shown."""
    command = closed_sandbox.sandbox_command

    def opened(argv, turn, spec, files, variables, connects):
        return command(
            argv, turn, replace(spec, read=spec.read or ("~",)), files, variables, connects
        )

    patch.set(closed_sandbox, "sandbox_command", opened)


@TIER.fault(f"{REACH}[True]", lines=(365, 1651))
def a_home_below_programs_is_shown(patch: Patches) -> None:
    """`~` is not expanded, so only the company's folder is covered."""
    patch.set(closed_sandbox, "_expanded", lambda path: Path(path))


@TIER.fault(f"{REACH}[False]", lines=(365, 1651))
def a_persons_whole_checkout_is_shown(patch: Patches) -> None:
    """A command reads the keys in the ignored files of `repo`."""
    readable = Workspaces._readable
    patch.set(Workspaces, "_readable", lambda self, url: (*readable(self, url), Path(url)))


@TIER.fault(f"{REACH}[False]", lines=(1651,))
def a_command_inherits_unknown_variables(patch: Patches) -> None:
    """Only the secrets that the node knows are withheld."""
    patch.set(environment, "_BASIC", re.compile(r"(?!ANTHROPIC).*"))

"""Faults in budgets and workspaces."""

from typing import Any

from crewlet.agents.workspaces import checkout
from crewlet.features.spending.budgets import reservations
from crewlet.features.spending.budgets.account import is_full
from tests.mutants.mutant import Patches, Tier

TIER = Tier("spending")


@TIER.fault(
    "tests/features/spending/test_reservations.py"
    "::test_three_nodes_never_pass_a_budget_whatever_the_store_does",
    lines=(354,),
)
def running_calls_are_not_counted(patch: Patches) -> None:
    """A call is checked against finished calls only, so concurrent calls pass the limit."""

    def fits(usage: Any, amount: Any) -> bool:
        return not is_full(usage, amount)

    patch.set(reservations, "fits", fits)


@TIER.fault(
    "tests/agents/workspaces/test_checkouts.py::test_the_node_runs_no_hook_or_filter_that_a_turn_wrote",
    lines=(356,),
)
def the_git_config_of_a_turn_is_kept(patch: Patches) -> None:
    """The node runs git under the configuration that a turn left, and so runs its filters."""
    sanitize = checkout.Checkout._sanitize

    def keeping(self: checkout.Checkout, tree: object) -> None:
        config = self.path / ".git/config"
        before = config.read_text()
        sanitize(self, tree)
        config.write_text(config.read_text() + before)

    patch.set(checkout.Checkout, "_sanitize", keeping)

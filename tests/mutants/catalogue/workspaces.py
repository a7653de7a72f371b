"""Faults of checkouts, of a model's tools for them, and of what children inherit."""

import functools

from crewlet.agents import secrets, turn_workspace
from crewlet.agents.gateway import closed_sandbox, git
from crewlet.agents.workspaces import checkout, locks, written_files
from crewlet.features.coding.tools import files
from crewlet.features.landing.checks.turn import checked_turn
from crewlet.node import seat_handlers
from tests.mutants.mutant import Patches, Tier

TIER = Tier("workspaces")
FOLLOWING = "tests/agents/workspaces/test_following.py"
CLOSED = "tests/agents/workspaces/test_closed_sandbox.py"
RUNAWAY = "tests/agents/workspaces/test_runaway.py"
MODEL = "tests/agents/workspaces/test_model_seat.py"


@TIER.fault(
    f"{FOLLOWING}::test_unpushed_work_survives_a_force_push_and_cannot_undo_it", lines=(358,)
)
def a_checkout_with_work_is_reset(patch: Patches) -> None:
    """Following a force-push drops the commits that exist only in the checkout."""
    patch.set(checkout, "move_of", lambda found, upstream: "reset")


@TIER.fault(f"{FOLLOWING}::test_a_lock_is_removed_once_its_git_has_ended", lines=(359,))
def a_held_lock_is_removed(patch: Patches) -> None:
    """The node takes the lock of a git that still runs for a stale one."""
    patch.set(locks, "_git_in", lambda repository: 0)


@TIER.fault(f"{MODEL}::test_no_path_leads_out_of_the_checkout", lines=(360,))
def links_are_followed_out_of_the_checkout(patch: Patches) -> None:
    """A model reads the node's files through a link in the repository."""
    patch.set(files, "inside", lambda root, name: (root / name).resolve())


@TIER.fault(
    "tests/defaults/test_sandbox.py::test_without_a_sandbox_no_command_runs_and_the_inbox_says_why",
    lines=(360,),
)
def a_model_runs_commands_unconfined(patch: Patches) -> None:
    """On a machine without bwrap, a model gets a shell as the node's user."""
    patch.set(turn_workspace, "has_sandbox", lambda spec: False)
    patch.set(checked_turn, "has_sandbox", lambda spec: False)


@TIER.fault(
    "tests/agents/workspaces/test_environments.py::test_a_key_that_is_used_by_default_reaches_no_command",
    lines=(361,),
)
def only_named_keys_are_secrets(patch: Patches) -> None:
    """The key that a model reads by default reaches other seats' commands."""
    for module in (seat_handlers, secrets):
        patch.set(module, "secrets_of", lambda company, variables: company.secrets())
    patch.set(seat_handlers.redaction, "register", lambda values: None)


@TIER.fault(f"{CLOSED}::test_a_command_pushes_only_its_own_branches", lines=(364,))
def one_allowed_ref_admits_a_push(patch: Patches) -> None:
    """A push to the seat's branch takes the main branch along."""
    reasons = git.GitRoute._reasons

    def of_one(self, push, may_push):
        return {} if any(map(may_push, push.refs)) else reasons(self, push, may_push)

    patch.set(git.GitRoute, "_reasons", of_one)


@TIER.fault(f"{CLOSED}::test_with_read_a_command_sees_only_what_is_listed", lines=(365,))
def read_only_adds_paths(patch: Patches) -> None:
    """With `read`, the node's other files stay visible."""
    confined = closed_sandbox.confined

    @functools.wraps(confined)
    def showing_all(*args, **options):
        readable = [*options["readable"], *options["hidden_by_default"]]
        return confined(*args, **options | {"readable": readable})

    patch.set(closed_sandbox, "confined", showing_all)


@TIER.fault(f"{RUNAWAY}::test_large_files_beside_the_flood_stay", lines=(1121,))
def a_runaway_loses_all_that_it_wrote(patch: Patches) -> None:
    """The clean-up after a full disk takes unpushed work too."""
    patch.set(written_files, "bulk_of", lambda files, kind_of, taken: list(files))

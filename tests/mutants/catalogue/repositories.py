"""Faults in the set-up of a repository."""

from crewlet.agents.gateway import closed_sandbox, mirror
from tests.mutants.mutant import Patches, Tier

TIER = Tier("repositories")
MIRRORS = "tests/agents/workspaces/test_mirrors.py"


@TIER.fault(f"{MIRRORS}::test_the_password_neither_publishes_nor_opens_other_paths", lines=(1023,))
def each_request_gets_the_mirrors_password(patch: Patches) -> None:
    """An agent can publish a package in the user's name."""
    patch.set(mirror, "login_for", lambda method, target, mirrors: mirrors[0].login.reveal())


@TIER.fault(f"{MIRRORS}::test_the_password_stays_out_of_the_sandbox[keys1]", lines=(1023,))
def the_mirrors_settings_are_readable(patch: Patches) -> None:
    """A sandbox that sees the user's home reads the password in `pip.conf`."""
    patch.set(closed_sandbox, "files_with_passwords", lambda: ())

"""A revision with `sandbox: auto`, which releases up to 0.9.1 accepted."""

import subprocess

from tests.released.checkout import WITH_ALL_NAMES, checkout
from tests.upgrade.deployment import Deployment, role


def write(folder, cleanup):
    repo = folder / "app.git"
    subprocess.run(["git", "init", "--quiet", "--bare", repo], check=True)
    roles = role("s1", f"workspace: {{repo: '{repo}', sandbox: auto}}")
    old = Deployment(folder / "company", roles, checkout(folder / "code", WITH_ALL_NAMES), cleanup)
    assert old.up().stop() == 0
    return old.data

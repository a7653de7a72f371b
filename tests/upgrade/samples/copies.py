"""A log of the last release that has a lesson and an episode of another conversation."""

import subprocess
import sys

from tests.released.checkout import LAST_RELEASE, checkout, environment
from tests.upgrade.test_erasure import COMPANY, OLD


def write(folder, cleanup):
    (folder / "company.yaml").write_text(COMPANY)
    env = environment(checkout(folder / "code", LAST_RELEASE))
    subprocess.run([sys.executable, "-c", OLD], cwd=folder, env=env, check=True, timeout=200)
    return folder / "data"

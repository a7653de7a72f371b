"""Mail, pauses, a run, a dead letter, a schedule and revisions of a node that was killed."""

from tests.released.checkout import LAST_RELEASE, checkout
from tests.upgrade.data_folder import build


def write(folder, cleanup):
    code = checkout(folder / "code", LAST_RELEASE)
    return build(folder / "company", code, cleanup, killed=True, edits_file=True).deployment.data

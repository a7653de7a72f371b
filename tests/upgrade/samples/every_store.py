"""Mail, pauses, a run, a dead letter, a schedule and revisions of a node that was killed."""

from tests.released.checkout import WITH_ALL_NAMES, checkout
from tests.upgrade.data_folder import build


def write(folder, cleanup):
    code = checkout(folder / "code", WITH_ALL_NAMES)
    return build(folder / "company", code, cleanup, killed=True, edits_file=True).deployment.data

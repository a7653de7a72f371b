"""The node's clone is a cache: it is made anew, and the work in checkouts stays."""

import pytest

from crewlet.errors import SeatBlocked
from tests.agents.workspaces.conftest import person, sh
from tests.agents.workspaces.test_checkouts import COMMIT, Machine

pytestmark = [pytest.mark.real, pytest.mark.certifies(982)]

LOOSE = "objects/$(git rev-parse {} | sed 's,..,&/,')"
DAMAGES = {
    "empty commit": f": > {LOOSE.format('trunk')}",
    "empty file": f": > {LOOSE.format('trunk:later')}",
    "garbled tree": f"echo noise > {LOOSE.format('trunk:')}",
    "missing file": f"rm {LOOSE.format('trunk:later')}",
    "short pack": "truncate -s 40 objects/pack/*.pack",
    "empty ref": ": > refs/heads/trunk",
    "garbled refs": "echo noise > packed-refs",
    "garbled settings": "echo '[noise' > config",
    "empty HEAD": ": > HEAD",
}


@pytest.fixture
def node(tmp_path, origin):
    """Its clone has a pack and loose objects, and its checkout a commit and an edit."""
    node = Machine(tmp_path / "1", origin)
    node.work("true")
    person(origin, "echo later > later; git add .; git commit -qm later; git push -q")
    node.work(f"{COMMIT}; echo edit > draft")
    return node


def in_clone(tmp_path, script):
    (clone,) = tmp_path.glob("1/workspaces/clones/*")
    return sh(clone, f"chmod -R u+w .; {script}")


@pytest.mark.parametrize("damage", DAMAGES)
def test_a_damaged_clone_is_made_anew(tmp_path, node, damage):
    in_clone(tmp_path, DAMAGES[damage])
    assert node.work("cat README later", "another").split() == ["hello", "later"]
    assert node.work("git show HEAD:fix HEAD:later; cat draft").split() == ["x", "later", "edit"]


def test_an_empty_object_is_found_after_a_restart(tmp_path, origin, node):
    in_clone(tmp_path, DAMAGES["empty file"])
    assert Machine(tmp_path / "1", origin).work("git show HEAD:later") == "later"


def test_a_checkout_keeps_the_commits_that_the_server_has_lost(tmp_path, origin, node):
    person(origin, "git push -qf origin HEAD~:trunk")
    in_clone(tmp_path, DAMAGES["garbled refs"])
    assert node.work("git show HEAD:later") == "later"


def test_the_edits_of_a_checkout_with_a_damaged_index_are_kept(node):
    node.work(": > .git/index")
    assert node.work("ls").split() == ["README", "later"]
    assert len(list(node.path.parent.glob("*.damaged-*/draft"))) == 1


def test_an_outage_leaves_the_clone_as_it_is(tmp_path, origin, node):
    in_clone(tmp_path, "touch mark")
    origin.rename(tmp_path / "away")
    with pytest.raises(SeatBlocked, match="cannot fetch"):
        node.work("true")
    assert in_clone(tmp_path, "ls mark") == "mark"

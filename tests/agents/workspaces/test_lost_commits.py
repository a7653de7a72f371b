"""Which commits of a branch are its own. `base` stands for any commit that the base still has."""

import pytest

from crewlet.agents.workspaces.lost import LogCommit, split

pytestmark = pytest.mark.certifies(986)


def commit(parents, authorship, **files):
    return LogCommit(parents=tuple(parents.split()), authorship=authorship, files=files)


LOG = {
    "oops": commit("base", "Ada", secret="1", kept="2"),
    "later": commit("oops", "Ada again", other="3"),
    "work": commit("oops", "Dev", a="4"),
    "merge": commit("work base", "Dev merges"),
    "copy": commit("base", "Ada", secret="1"),
    "rebased": commit("copy", "Dev", a="4"),
    "amended": commit("base", "Ada", secret="1", a="4"),
    "clean": commit("base", "Dev", secret="5"),
}


@pytest.mark.parametrize(
    ("head", "own", "lost", "returned"),
    [
        ("work", ("work",), ("oops",), ()),
        ("merge", ("work", "merge"), ("oops",), ()),
        ("rebased", ("rebased",), ("copy",), ()),
        ("amended", ("amended",), (), ("secret",)),
        ("clean", ("clean",), (), ()),
        ("later", (), ("oops", "later"), ()),
        ("base", (), (), ()),
    ],
)
def test_what_came_from_the_base_is_not_the_branchs_own(head, own, lost, returned):
    found = split(LOG, head, ["base", "later"])
    assert found.own == own
    assert found.lost == lost
    assert found.returned == returned

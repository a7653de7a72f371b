"""Which changes add the markers of a conflict."""

import asyncio

import pytest

from crewlet.agents.workspaces.branches.markers import added_markers
from crewlet.agents.workspaces.tree import Tree
from tests.agents.workspaces.conftest import person

CONFLICT = r"printf '<<<<<<< HEAD\na\n=======\nb\n>>>>>>> main\n'"
COMMIT = "git add -A; git commit -qm more"


@pytest.mark.real
@pytest.mark.certifies(989)
@pytest.mark.parametrize(
    ("change", "found"),
    [
        (f"{CONFLICT} > 'a [1]'", ["a [1]"]),
        (f"{CONFLICT} | tail -1 > README", ["README"]),
        (rf"{CONFLICT} | sed 's/$/\r/' > README", ["README"]),
        (f"echo 'lock -diff' > .gitattributes; {CONFLICT} > lock", ["lock"]),
        (f"{CONFLICT} >> example", ["example"]),
        ("git mv example moved", []),
        ("sed s/main/trunk/ example > new; mv new example", []),
        ("git rm -q example", []),
        (r"printf 'Heading\n=======\n>>>>>>>>>> arrows\n' > README", []),
        (f"echo 'lesson conflict-marker-size=32' > .gitattributes; {CONFLICT} > lesson", []),
    ],
)
def test_only_markers_that_the_change_adds_count(origin, change, found):
    person(origin, f"{CONFLICT} > example; {COMMIT}; {change}; {COMMIT}")
    path = origin.with_suffix(".person")
    tree = Tree(path=path, git_dir=path / ".git", url="", name="", email="")
    assert asyncio.run(added_markers(tree, "HEAD~", "HEAD")) == found

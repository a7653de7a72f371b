"""Files that a branch's commits have and its diff lacks."""

import asyncio

import pytest

from crewlet.agents.workspaces.clone import BareClone
from crewlet.agents.workspaces.repository import Repository
from crewlet.features.landing.checks.judging.history import unseen_files
from tests.agents.workspaces.conftest import sh
from tests.features.landing.checks.crew import crewed

pytestmark = [pytest.mark.real, pytest.mark.quick, pytest.mark.certifies(3584)]

SAVE = "git add -A; git commit -q --allow-empty -m Step"
ON_MAIN = f"git switch -q main; {{}}; {SAVE}; git switch -q work"
BRANCHES = {
    "added and removed": (f"echo key > 'ä key'; {SAVE}; rm 'ä key'", ["ä key"]),
    "changed and restored": (f"echo key >> old; {SAVE}; git checkout main old", ["old"]),
    "renamed and cleaned": (f"echo key > a; {SAVE}; rm a; echo clean > b", ["a"]),
    "added in a merge": (
        f"{ON_MAIN.format('touch new')}; git merge -q --no-commit main; echo key > a; {SAVE}; rm a",
        ["a"],
    ),
    "changed twice": (f"echo one > a; {SAVE}; echo two > a", []),
    "renamed": (f"echo one > a; {SAVE}; mv a b", []),
    "deleted and restored": (f"rm old; {SAVE}; git checkout main old", []),
    "the base's own removal": (
        f"{ON_MAIN.format(f'echo x > a; {SAVE}; rm a')}; git merge -q main",
        [],
    ),
    "the same change on the base": (f"echo x > a; {SAVE}; {ON_MAIN.format('echo x > a')}", []),
}


@pytest.mark.parametrize("name", BRANCHES)
def test_a_content_that_only_the_history_would_get_is_found(tmp_path, name):
    script, unseen = BRANCHES[name]
    sh(
        tmp_path,
        f"""git init -qb main; git config user.name Ada; git config user.email ada@example.org
        echo old > old; {SAVE}; git switch -qc work; echo work > work.txt; {SAVE}
        {script}; {SAVE}; git switch -qc merged main; git merge -q --no-ff work""",
    )
    changed = sh(tmp_path, "git diff --name-only --no-renames main merged").split()
    repository = Repository(str(tmp_path), BareClone(tmp_path / ".git"), {})
    found = unseen_files(repository, "main", "work", "merged", changed)
    assert asyncio.run(found) == unseen


def test_auto_asks_about_a_file_that_the_agent_has_committed_and_removed(tmp_path):
    commit = "git add .; git -c user.name=Dev -c user.email=dev@example.org commit -qm Data"
    with crewed("python", tmp_path) as crew:
        crew.plan("ENG-1", extra=f"echo Kim > customers.csv; {commit}; rm customers.csv; ")
        crew.file("dev")
        assert "would put customers.csv into the history" in crew.outcome()

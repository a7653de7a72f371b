"""The advice after a refused merge follows from what a real git has said."""

import subprocess

import pytest

from crewlet.agents.workspaces.git import failure
from crewlet.features.landing.checks.git.refusals import refusal_of
from tests.agents.workspaces.conftest import sh

pytestmark = pytest.mark.real

WORK = """
git init -qb main; git config user.name a; git config user.email a@b.example
touch 'a b' c; git add .; git commit -qm Start; git checkout -qb work
echo 1 | tee 'a b' c > new; git add .; git commit -qm Work; git checkout -q main
git clone -q --bare . .git/server; echo 'exit 1' > .git/server/hooks/update
chmod +x .git/server/hooks/update
"""
MERGE = "git merge -q --ff-only work"
PUSH = "git push -q .git/server work:main"


@pytest.mark.parametrize(
    ("script", "url", "advice"),
    [
        (
            f"echo 2 | tee 'a b' > c; {MERGE}",
            "/app",
            "). Commit or stash a b, c, and then approve.",
        ),
        (f"echo 2 > c; git add c; {MERGE}", "/app", "). Commit or stash c, and then approve."),
        (f"echo 2 | tee c > new; {MERGE}", "/app", "c. Move new out of your checkout, and then"),
        (f"touch .git/index.lock; {MERGE}", "/app", "merge work yourself, and then approve."),
        (PUSH, "/app", "merge work yourself, and then approve."),
        (PUSH, "https://git.test/app", "set `workspace.forge`."),
    ],
)
def test_the_advice_names_the_cause(tmp_path, script, url, advice):
    sh(tmp_path, WORK)
    said = subprocess.run(["sh", "-c", script], cwd=tmp_path, capture_output=True, text=True).stderr
    refusal = refusal_of(failure("merge", said.splitlines()), url, "work")
    assert advice in refusal
    assert ("forge" in refusal) == url.startswith("https")

"""Checkouts that the first release with workspaces made keep their work."""

import subprocess
import sys

import pytest

from tests.agents.workspaces.conftest import person
from tests.agents.workspaces.test_checkouts import COMMIT, Machine
from tests.agents.workspaces.test_following import LOCAL, change, with_submodules
from tests.released.checkout import RELEASE_WITH_AGENTS, checkout, environment

WORK = {
    "clean": "true",
    "pushed": f"{COMMIT}; git push -q",
    "commit": f"{change('own')}; git gc -q; git tag mine",
    "files": "echo x >> README; echo y > staged; git add staged; touch untracked",
    "stash": "echo x >> README; git stash -q",
    "submodule": f"{LOCAL} submodule -q update --init; cd vendor/lib; touch draft",
}
STATE = "git status -s; git stash list; git tag; git log --format=%s origin/trunk..; git fsck >&2"


@pytest.mark.long
def test_the_work_in_a_released_checkout_stays(tmp_path, origin) -> None:
    with_submodules(origin)
    release = checkout(tmp_path / "release", RELEASE_WITH_AGENTS)
    script = f"""
from pathlib import Path
from tests.workspaces.test_checkouts import Machine  # its path in that release
node = Machine(Path({str(tmp_path / "1")!r}), {str(origin)!r})
for name, work in {WORK!r}.items():
    Path({str(tmp_path)!r}, name).write_text(node.work(f"({{work}}); {STATE}", name))
"""
    subprocess.run([sys.executable, "-c", script], env=environment(release), check=True)
    person(origin, f"{change('later')}; git push -q")
    node, paths = Machine(tmp_path / "1", origin), {}
    for name in WORK:
        assert node.work(STATE, name) == (tmp_path / name).read_text(), name
        paths[name] = node.path
    assert (paths["clean"] / "later").exists() and (
        paths["submodule"] / "vendor/lib/draft"
    ).exists()
    node.sweep(8)
    assert [name for name, path in paths.items() if not path.with_suffix(".saved").exists()] == [
        "clean",
        "pushed",
    ]

"""Finds what a push would publish, before a person is asked about it. It commits nothing."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from crewlet.agents.workspaces.branch import changes_in
from crewlet.agents.workspaces.clone import HEADS
from crewlet.agents.workspaces.pointers import Pointer
from crewlet.agents.workspaces.repository import Repository
from crewlet.company.sections.forge import CI_FILES
from crewlet.features.coding.tools.commit import COMMIT_S, staging
from crewlet.features.coding.tools.files import Refusal
from crewlet.features.coding.tools.shell import Shell, output_of
from crewlet.turns.contract.branch import shown
from crewlet.turns.contract.workspace import Workspace
from crewlet.turns.runs.publication import Publication

# In the sandbox, so that git ignores the same files as at the commit.
_SNAPSHOT: Final = """
export GIT_INDEX_FILE="$HOME/index"
cp -p .git/index "$GIT_INDEX_FILE" 2>/dev/null
git() { command git -c core.hooksPath=/dev/null "$@"; }
"""


async def preview_of(
    shell: Shell,
    workspace: Workspace,
    repository: Repository,
    head: str,
    kept: Sequence[Pointer] = (),
) -> Publication:
    """Raises Refusal and GitFailed."""
    ended = await shell.run(f"{_SNAPSHOT}{staging(kept)}\ngit write-tree", timeout_s=COMMIT_S)
    if ended.code != 0 or not (
        said := re.search(rb"([0-9a-f]{40,64})\n(crewlet: .*\n?)*\Z", ended.stdout + ended.tail)
    ):
        raise Refusal(f"Not pushed: git cannot list the changes. {output_of(ended)}")
    tree = said[1].decode()
    repository = repository.with_objects_of(workspace.path)
    known = await repository.clone.heads()
    base = known.get(HEADS + workspace.base, "")
    start = known.get(HEADS + workspace.branch) or await repository.fork_point(base, head)
    listing = ("diff-tree", "-r", "-z", "--numstat", "--ignore-submodules=none", start, tree)
    changes = changes_in(await repository.git(*listing))
    # A file that one commit adds and the next removes is published too.
    names = ("-z", "-c", "--format=", "--name-only", "--no-renames", "--no-show-signature")
    history = await repository.git("log", *names, head, "--not", "--branches") if head else ""
    passing = sorted(set(history.split("\0")) - {"", *(one.path for one in changes)})
    files = [*changes, *(f"{shown(path)} (only in earlier commits)" for path in passing)]
    asked = Publication(branch=workspace.branch, start=start, commit=head, tree=tree, files=())
    return asked.with_files(files)


async def changes_ci(workspace: Workspace, repository: Repository, head: str, tree: str) -> bool:
    """Whether the files of CI in `tree` are neither the pushed branch's nor the base's."""
    repository = repository.with_objects_of(workspace.path)
    known = await repository.clone.heads()
    start = await repository.fork_point(known.get(HEADS + workspace.base, ""), head)
    for published in {start, known.get(HEADS + workspace.branch, start)}:
        if not await repository.git("diff-tree", "-r", published, tree, "--", *CI_FILES):
            return False
    return True

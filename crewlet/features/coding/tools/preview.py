"""Finds what a push would publish, before a person is asked about it. It commits nothing."""

import re
from collections.abc import Sequence
from typing import Final

from crewlet.agents.workspaces.branch import changes_in
from crewlet.agents.workspaces.clone import HEADS
from crewlet.agents.workspaces.pointers import Pointer
from crewlet.agents.workspaces.repository import Repository
from crewlet.company.sections.forge import CI_FILES
from crewlet.features.coding.tools.commit import COMMIT_TIMEOUT_S, staging
from crewlet.features.coding.tools.files import Refusal
from crewlet.features.coding.tools.shell import Shell, output_of
from crewlet.turns.contract.branch import shown
from crewlet.turns.contract.workspace import Workspace
from crewlet.turns.runs.publication import Publication

# The start of a script that stages into a copy of the index, so that the real one is untouched.
# It runs in the sandbox, so that git ignores the same files as it will at the commit.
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
    """Return the files that a push would publish, including changes not yet committed.

    `head` is the checkout's commit, or '' if it has none. `kept` has the submodule pointers that
    the commit must leave as they are. Raises Refusal and GitFailed.
    """
    ended = await shell.run(
        f"{_SNAPSHOT}{staging(kept)}\ngit write-tree", timeout_s=COMMIT_TIMEOUT_S
    )
    if ended.code != 0 or not (
        tree_id := re.search(rb"([0-9a-f]{40,64})\n(crewlet: .*\n?)*\Z", ended.stdout + ended.tail)
    ):
        raise Refusal(f"Not pushed: git cannot list the changes. {output_of(ended)}")
    tree = tree_id[1].decode()
    repository = repository.with_objects_of(workspace.path)
    heads = await repository.clone.heads()
    base = heads.get(HEADS + workspace.base, "")
    start = heads.get(HEADS + workspace.branch) or await repository.fork_point(base, head)
    listing = ("diff-tree", "-r", "-z", "--numstat", "--ignore-submodules=none", start, tree)
    changes = changes_in(await repository.git(*listing))
    # A file that one commit adds and the next removes is published too.
    log_options = ("-z", "-c", "--format=", "--name-only", "--no-renames", "--no-show-signature")
    history = await repository.git("log", *log_options, head, "--not", "--branches") if head else ""
    only_in_history = sorted(set(history.split("\0")) - {"", *(one.path for one in changes)})
    files = [*changes, *(f"{shown(path)} (only in earlier commits)" for path in only_in_history)]
    publication = Publication(
        branch=workspace.branch, start=start, commit=head, tree=tree, files=()
    )
    return publication.with_files(files)


async def changes_ci(workspace: Workspace, repository: Repository, head: str, tree: str) -> bool:
    """Whether pushing `tree` would publish a new version of the CI files.

    Their version is not new if the remote branch already has it, or if the base had it at the
    commit where `head` forked. A forge runs those files, so a person is asked about a new version.
    """
    repository = repository.with_objects_of(workspace.path)
    heads = await repository.clone.heads()
    start = await repository.fork_point(heads.get(HEADS + workspace.base, ""), head)
    for published in {start, heads.get(HEADS + workspace.branch, start)}:
        if not await repository.git("diff-tree", "-r", published, tree, "--", *CI_FILES):
            return False
    return True

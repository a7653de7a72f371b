"""Finds what a merge has changed on its base, and applies or reverts such changes.

It works in the node's bare clone, without a checkout, and moves no ref. It needs git 2.38.
Functions raise GitFailed and OSError.
"""

import os
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from itertools import takewhile
from typing import Final

from msgspec import Struct

from crewlet.agents.workspaces.checkout import Origin
from crewlet.agents.workspaces.git import GitFailed, git, run_git
from crewlet.agents.workspaces.lost import NODE_EMAIL
from crewlet.agents.workspaces.repository import Repository
from crewlet.features.landing.checks.machine.undo import Span
from crewlet.turns.contract.branch import MergeRecord

MAX_COMMITS: Final = 1000
"""How far back the start of a rebased or fast-forwarded change is sought."""

_AS_NODE: Final = ("user.name=crewlet", f"user.email={NODE_EMAIL}")
_CONFLICT: Final = 1
"""The exit code of `git merge-tree` after a conflict."""


class AppliedTree(Struct, frozen=True):
    """The resulting `tree`. As after `git revert`, its `conflicts` are files that have markers.

    A file that one side deletes, or that is binary, has a conflict without markers.
    """

    tree: str
    conflicts: tuple[str, ...] = ()


async def span_of(
    repository: Repository, merge: MergeRecord, base: str, starts: Collection[str]
) -> Span | None:
    """Return the change that the merge has made, or None if the clone lacks its commits.

    `base` is the base's commit now. `starts` are the commits from which the branch's work began.
    """
    parents = await parents_of(repository, merge.commit)
    if parents and merge.head in parents[1:]:  # a merge commit
        return Span(parents[0], merge.commit)
    if not await repository.has(merge.head):
        return None
    after = base if parents is None else merge.commit
    if await repository.contains(after, merge.head):  # a fast-forward
        listing = await repository.git("rev-list", "--topo-order", f"-{MAX_COMMITS}", merge.head)
        before = next((one for one in listing.split()[1:] if one in starts), "")
        return Span(before, merge.head) if before else None
    if parents and (span := await _span_of_squash_or_rebase(repository, merge, parents)):
        return span
    # After a squash by hand, the record has only a commit that the base had some time later.
    return Span(await repository.fork_point(after, merge.head), merge.head)


async def _span_of_squash_or_rebase(
    repository: Repository, merge: MergeRecord, parents: list[str]
) -> Span | None:
    """Return the commits of a squash or a rebase, if they have the branch's change and no other.

    The branch's own diff would not do: it also has lines that the base had got from other work.
    """
    before = parents[0]
    if len(parents) == 1:
        # A rebase keeps each commit's author, time and subject. Count the base's latest commits
        # that match one of the branch in these. With none it was a squash, which is one commit.
        authorship = ("log", "--no-show-signature", f"-{MAX_COMMITS}", "--format=%ae %at %s")
        own = (await repository.git(*authorship, f"{merge.commit}..{merge.head}")).split("\n")
        on_base = (await repository.git(*authorship, "--first-parent", merge.commit)).split("\n")
        rebased = len([*takewhile(own.__contains__, on_base[: len(own)])])
        before = await repository.git("rev-parse", f"{merge.commit}~{max(rebased, 1)}")
    tree = await tree_of(repository, merge.commit)
    is_exact = await merged(repository, before, merge.head) == AppliedTree(tree)
    is_empty = await tree_of(repository, before) == tree
    return Span(before, merge.commit) if is_exact and not is_empty else None


async def parents_of(repository: Repository, commit: str) -> list[str] | None:
    """Return None if the clone lacks the commit."""
    with suppress(GitFailed):
        if commit:
            listing = await repository.clone.remembered("rev-list", "-1", "--parents", commit)
            return listing.split()[1:]
    return None


async def tree_of(repository: Repository, commit: str) -> str:
    return await repository.clone.remembered("rev-parse", f"{commit}^{{tree}}")


async def paths_of(repository: Repository, span: Span) -> list[str]:
    options = ("-r", "-z", "--name-only", "--ignore-submodules=none")
    names = await repository.clone.remembered("diff-tree", *options, span.before, span.after)
    return names.split("\0")[:-1]


async def applied(repository: Repository, start: str, spans: Iterable[Span]) -> AppliedTree:
    """Apply the changes to the files of the commit `start`, one after the other.

    For each change, git merges two temporary commits: the files so far, and the change's `after`.
    Both have its `before` as their parent, so that is the merge base, whatever the real history.
    """
    tree = await tree_of(repository, start)
    conflicts: list[str] = []
    for span in spans:
        if tree == await tree_of(repository, span.before):  # as in the undo of the last merge
            tree = await tree_of(repository, span.after)
            continue
        sides = [
            await _commit(repository, files, [span.before], message, {})
            for files, message in ((tree, "Now"), (f"{span.after}^{{tree}}", "Change"))
        ]
        result = await merged(repository, *sides)
        tree = result.tree
        conflicts += result.conflicts
    return AppliedTree(tree, tuple(dict.fromkeys(conflicts)))


async def merged(repository: Repository, *commits: str) -> AppliedTree:
    options = ("--write-tree", "-z", "--name-only", "--no-messages")
    try:
        ended = await run_git(
            repository.clone.path, "merge-tree", *options, *commits, also_good=(_CONFLICT,)
        )
    except GitFailed as error:
        if "usage:" in error.said or "unknown rev --write-tree" in error.said:
            raise GitFailed("this needs git 2.38 or later on the node") from None
        raise
    if not ended.stdout:  # git has that exit code for some errors too
        raise GitFailed(f"git merge-tree: {ended.stderr}")
    tree, *conflicts = os.fsdecode(ended.stdout).split("\0")[:-1]
    return AppliedTree(tree, tuple(conflicts))


async def commit_as(
    repository: Repository, author: Origin, tree: str, parents: Sequence[str], message: str
) -> str:
    """Make a commit in a seat's name, and return its id."""
    facts = {"NAME": author.name, "EMAIL": author.email}
    env = {f"GIT_{who}_{key}": facts[key] for who in ("AUTHOR", "COMMITTER") for key in facts}
    return await _commit(repository, tree, parents, message, env)


async def _commit(
    repository: Repository, tree: str, parents: Sequence[str], message: str, env: dict[str, str]
) -> str:
    words = [word for one in parents for word in ("-p", one)]
    text = f"{message}\n".encode(errors="replace")
    clone = repository.clone.path
    return await git(clone, "commit-tree", *words, tree, env=env, stdin=text, settings=_AS_NODE)

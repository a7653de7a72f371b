"""Tells a branch's own commits from those that its base once had and has lost. No I/O.

For example, main had A and B, and a branch added C. Then a forced push removed B from main. A merge
of the branch would bring B back. Here C is the branch's own commit, and B is lost.
"""

from collections.abc import Collection, Mapping
from typing import Final

from msgspec import Struct

NODE_EMAIL: Final = "node@crewlet.invalid"
LEFT_OUT: Final = "Left-out"
"""The trailer of the node's commit that lacks a part of the work, because that had a conflict."""

_TRAILER: Final = f"%(trailers:key={LEFT_OUT},valueonly,unfold,separator=%x20)"
LOG_OPTIONS: Final = (
    *("--topo-order", "--reverse", "--raw", "--no-abbrev", "--no-renames", "--ignore-missing"),
    f"--format=%x00%H %P%n%ae %at %s%n%ce {_TRAILER}",
)


class LogCommit(Struct, frozen=True, kw_only=True):
    """One commit of the log. `files` has the new object of each path that it changes.

    `authorship` is its author, time and subject, which a rebase keeps.
    """

    parents: tuple[str, ...]
    authorship: str
    files: Mapping[str, str]
    left_out: str = ""


class BranchCommits(Struct, frozen=True, kw_only=True):
    """The commits of a branch that its base lacks, oldest first.

    They are `lost` if the base once had them, and otherwise the branch's `own`.

    - `lost_parents`: the lost commits that own ones build on.
    - `returned`: the files to which own commits give a content that the base has lost.
    - `mixed`: if the branch has a merge commit, the files that both kinds change. Where an own
      commit takes a line back, git may have restored it.
    - `earlier_conflicts`: the LEFT_OUT trailer of the branch's head, if it has one.
    """

    own: tuple[str, ...] = ()
    lost: tuple[str, ...] = ()
    lost_parents: tuple[str, ...] = ()
    returned: tuple[str, ...] = ()
    mixed: tuple[str, ...] = ()
    earlier_conflicts: str = ""


def read_log(text: str) -> dict[str, LogCommit]:
    """Read the output of `git log` with LOG_OPTIONS."""
    log = {}
    for entry in text.split("\0")[1:]:
        ids, authorship, signed, *lines = f"{entry}\n\n".split("\n")
        commit, *parents = ids.split()
        committer, _, trailer = signed.partition(" ")
        changes = (line.partition("\t") for line in lines if line.startswith(":"))
        log[commit] = LogCommit(
            parents=tuple(parents),
            authorship=authorship,
            files={path: facts.split()[3] for facts, _, path in changes},
            left_out=trailer if committer == NODE_EMAIL else "",
        )
    return log


def split(
    log: Mapping[str, LogCommit], head: str, starts: Collection[str], merged: Collection[str] = ()
) -> BranchCommits:
    """Split the commits up to `head` into the branch's own and those that the base has lost.

    - `starts`: commits that the base once had.
    - `merged`: those of `starts` whose work the base still has, in other commits.
    - `log`: the commits that `starts` and `head` contain, and that the base now lacks.
    """
    earlier = _ancestors(log, starts)
    taken_off = _ancestors(log, set(starts) - set(merged))
    originals: dict[str, set[str]] = {}
    for one in taken_off.values():
        originals.setdefault(one.authorship, set()).update(one.files)
    own: dict[str, LogCommit] = {}
    lost = []
    for commit, one in _ancestors(log, [head]).items():
        # A rebase onto the new base copies the lost commits to the bottom of the branch.
        is_copy = one.files and one.files.keys() <= originals.get(one.authorship, set())
        if commit in earlier or (is_copy and own.keys().isdisjoint(one.parents)):
            lost.append(commit)
        else:
            own[commit] = one
    parents = {parent for one in own.values() for parent in one.parents}
    lost_contents = {change for one in taken_off.values() for change in one.files.items()}
    returned = {path for one in own.values() for path, _ in lost_contents & one.files.items()}
    has_merge = any(len(one.parents) > 1 for one in own.values())
    return BranchCommits(
        own=tuple(own),
        lost=tuple(lost),
        lost_parents=tuple(commit for commit in lost if commit in parents),
        returned=tuple(sorted(returned)),
        mixed=tuple(sorted(_paths(log, own) & _paths(log, lost))) if has_merge else (),
        earlier_conflicts=log[head].left_out if head in log else "",
    )


def _paths(log: Mapping[str, LogCommit], commits: Collection[str]) -> set[str]:
    return {path for commit in commits for path in log[commit].files}


def _ancestors(log: Mapping[str, LogCommit], tips: Collection[str]) -> dict[str, LogCommit]:
    """Return the commits of `log` that `tips` contain, themselves included, oldest first."""
    found = set(tips)
    for commit in reversed(list(log)):
        if commit in found:
            found.update(log[commit].parents)
    return {commit: one for commit, one in log.items() if commit in found}

"""Describes an undo before a person confirms it: its commits, and the work that builds on them."""

from collections.abc import Collection
from typing import Final

from msgspec.structs import replace

from crewlet.agents.workspaces.repository import SUBJECT_CHARS, Commit
from crewlet.features.landing.checks.git.repositories import is_same_repo
from crewlet.features.landing.checks.git.reverting import paths_of
from crewlet.features.landing.checks.judging.undoing import only_paths
from crewlet.features.landing.checks.machine.verdict import one_line
from crewlet.features.landing.checks.merging.history import Merge
from crewlet.features.landing.undo.results import LaterChange, MergeToUndo, OpenWork, UndoPreview
from crewlet.features.landing.undo.revert import Revert, UndoRequest, revert_of
from crewlet.features.work.tracker.lookup import read_item
from crewlet.framework.feature import Host
from crewlet.turns.contract.branch import NAMED_FILES, listed, shown

MAX_LISTED: Final = 100
"""The most files, later changes and open items that a preview lists, each."""


async def preview_of(host: Host, wanted: UndoRequest) -> UndoPreview:
    """Raises as `revert_of`."""
    item = wanted.work.items[0]
    found = UndoPreview(key=item.key, title=item.title, handle=wanted.seat, listing=wanted.listing)
    if not wanted.merges:
        return found
    revert = await revert_of(host, wanted)
    spans = revert.spans.values()
    paths = {path for span in spans for path in await paths_of(revert.repository, span)}
    later = await _later_changes(revert, paths)
    files = [shown(path) for path in sorted(paths)]
    open_work = await _open_work(host, wanted, set(files))
    return replace(
        found,
        base=revert.base_name,
        merges=tuple([await _describe_merge(revert, one) for one in revert.merges]),
        files=tuple(files[:MAX_LISTED]),
        file_count=len(files),
        later=tuple(later[:MAX_LISTED]),
        later_count=len(later),
        open_work=tuple(open_work[:MAX_LISTED]),
        open_work_count=len(open_work),
        conflicts=tuple(map(shown, revert.result.conflicts[:MAX_LISTED])),
        is_gone=revert.is_empty,
        under_way=", ".join(wanted.under_way.keys) if wanted.under_way else "",
    )


async def _describe_merge(revert: Revert, merge: Merge) -> MergeToUndo:
    """List the commits that the merge has put on the base."""
    span = revert.spans[merge.commit]
    commits, count = await revert.repository.commits(span.before, span.after)
    if merge.commit != merge.record.head and merge.record.head in {one.id for one in commits}:
        # A merge commit is left out, because the branch's own commits are in the list.
        commits, count = tuple(one for one in commits if one.id != merge.commit), count - 1
    named = tuple(Commit(one.id, one_line(one.subject, SUBJECT_CHARS)) for one in commits)
    return MergeToUndo(merge.commit, tuple(one.key for one in merge.items), named, count)


async def _later_changes(revert: Revert, paths: Collection[str]) -> list[LaterChange]:
    """Return the base's other changes of these files since the first merge, the newest first."""
    after_oldest = revert.spans[revert.merges[-1].commit].after
    if after_oldest == revert.base:
        return []
    options = ("--first-parent", "--diff-merges=first-parent", "--no-renames", "--name-only", "-z")
    selection = ("--format=%x01%H %s", revert.base, f"^{after_oldest}", *only_paths(paths))
    log = await revert.repository.git("log", "--no-show-signature", *options, *selection)
    own = {one.commit for one in revert.merges}
    for change in revert.spans.values():  # a rebase has put several commits on the base
        own |= {one.id for one in (await revert.repository.commits(change.before, change.after))[0]}
    found = []
    for entry in log.split("\x01")[1:]:
        heading, *names = entry.split("\0")
        commit, _, subject = heading.partition(" ")
        files = [shown(path) for name in names if (path := name.lstrip("\n")) in paths]
        if files and commit not in own:
            found.append(
                LaterChange(commit, one_line(subject, SUBJECT_CHARS), (*files[:NAMED_FILES],))
            )
    return found


async def _open_work(host: Host, wanted: UndoRequest, files: set[str]) -> list[OpenWork]:
    """Return the open items that were blocked by the work or belong to it, or change its files."""
    found = {x.key: OpenWork(x.key, x.title, f"waited for {x.of}") for x in wanted.work.followers}
    for one in (item for item in wanted.work.items if item.is_open):
        why = "is open" if one.key == wanted.key else f"is a part of {wanted.key}"
        found[one.key] = OpenWork(one.key, one.title, why)
    repo = wanted.merges[0].landing.repo
    for landing in wanted.open_landings:
        if (
            landing.undo is not None
            or not landing.has_work
            or not is_same_repo(host, landing.repo, repo)
        ):
            continue
        shared = [one.path for one in landing.work.files if one.path in files]
        for key in (landing.keys or [landing.branch]) if shared else ():
            item = await read_item(host.state_logs, key, stale=True) if landing.keys else None
            earlier = f"{found[key].why}, and " if key in found else ""
            why = f"{earlier}changes {listed(shared)}"
            found[key] = OpenWork(key, item.title if item else "", why)
    return list(found.values())

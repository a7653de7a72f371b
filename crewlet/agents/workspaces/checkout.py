"""One working tree with its own small git folder, which borrows the objects of a bare clone.

A linked `git worktree` would share branches and objects for writing, so one turn could damage the
work of all.

A turn can write to `.git`. So before the node runs git here, it writes the git configuration anew
(`Tree.sanitize`). What the node must remember about a checkout is in files beside its folder, such
as `NAME.refusal`.

Before each turn, the checkout follows the repository as far as that loses no work. The ref PUSHED
has its last commit that is known to have reached the repository. Only later commits count as work
that could be lost, even if the remote branch was deleted or rewritten since.
"""

import asyncio
import os
from collections.abc import Mapping
from contextlib import suppress
from itertools import takewhile
from pathlib import Path
from typing import Final

import structlog
from msgspec import Struct, structs

from crewlet.agents.workspaces import attributes, refs, submodules
from crewlet.agents.workspaces.branch import changes_between
from crewlet.agents.workspaces.branches.follow import (
    CheckoutState,
    Distance,
    Move,
    Upstream,
    move_of,
    notes_on,
    outdated_note,
)
from crewlet.agents.workspaces.branches.markers import added_markers
from crewlet.agents.workspaces.branches.merged import (
    MergedWork,
    copy_glob,
    copy_name,
    rewritten_note,
)
from crewlet.agents.workspaces.branches.replay import replay
from crewlet.agents.workspaces.clone import HEADS, TAGS, BareClone
from crewlet.agents.workspaces.durable import flush_repository, push_options, receive_pack
from crewlet.agents.workspaces.git import GitFailed
from crewlet.agents.workspaces.index import Index
from crewlet.agents.workspaces.locks import remove_stale_locks
from crewlet.agents.workspaces.lost import BranchCommits
from crewlet.agents.workspaces.snapshot import SNAPSHOT, Snapshot
from crewlet.agents.workspaces.tree import (
    LFS,
    PUSHED,
    Damaged,
    Tree,
    quoted,
    remove_all_but,
    remove_tree,
)
from crewlet.common import disk
from crewlet.common.wording import counted
from crewlet.turns.contract.branch import NAMED_FILES, Branch, MergeRecord

MAX_COMMITS: Final = 50
MAX_FILES: Final = 200
"""`changes_since` lists at most MAX_COMMITS commits and MAX_FILES files."""

SAVED: Final = ".saved"
"""The suffix of a checkout that was put away."""

LOST: Final = ".lost"
"""The suffix of the note that a power cut has taken a checkout's edits."""

SET_UP: Final = "crewlet-setup-"
"""The prefix of the file in `.git` that says that `workspace.setup` has run. Its digest follows."""

UNFINISHED: Final = "Keep unfinished work"
"""The subject of the commit in which the node keeps a turn's edits."""

log = structlog.get_logger(__name__)


class Origin(Struct, frozen=True, kw_only=True):
    """What a checkout's git configuration is made from."""

    url: str
    branch: str
    name: str
    email: str
    is_direct: bool = False
    """Whether a turn's own git pushes straight into a repository on this machine."""


class FetchedRefs(Struct, frozen=True, kw_only=True):
    """The repository before a turn: the bare clone's `refs`, and which of them matter.

    `pull_ref` is the head of the conversation's pull request. It is checked out only if
    `follows_pull`.
    """

    refs: Mapping[str, str]
    base: str
    default: str
    pull_ref: str = ""
    follows_pull: bool = True
    start: str = ""
    """The base with the work that this conversation has waited for."""
    merged: MergeRecord | None = None
    has_forge: bool = False


class Conflicts(GitFailed):
    """Two commits cannot be merged. `paths` is empty if they share no history."""

    def __init__(self, message: str, paths: list[str]) -> None:
        super().__init__(message)
        self.paths = paths


class Behind(GitFailed):
    """A push was refused because the branch has commits that the checkout lacks."""


class Checkout:
    """The checkout at `path`. Use it only while no process of a turn runs in it.

    `env` has the git credentials, `base` names the base branch, and `one_host` keeps Git LFS and
    submodules to the repository's own server. Methods raise GitFailed, Damaged, SeatBlocked and
    OSError.
    """

    def __init__(
        self,
        path: Path,
        clone: BareClone,
        origin: Origin,
        env: Mapping[str, str] | None = None,
        one_host: bool = False,
        base: str = "",
    ) -> None:
        self.path = path
        self.clone = clone
        self.unfilled: dict[str, str] = {}
        """A note for each submodule that is not at its commit, by its path."""
        self.origin = origin
        self._env = env or {}
        self._one_host = one_host
        self._base = base
        self._index = Index()
        self._exempt: list[str] = []  # the files for which git's conversions are turned off
        self._made_at = ""  # the commit that `create` has checked out
        self.is_new = False
        """Whether this object has made the checkout, which then had no work of its own."""
        self.fetched_head = ""
        """The branch's commit in the repository at the last `create` or `update`."""
        self.starts: tuple[str, ...] = ()
        """Commits of the base on which the work may build: the present one, and the last turn's."""
        self.has_base = False
        """Whether the last `create` or `update` left the checkout with all commits of the base."""

    async def create(self, fetched: FetchedRefs) -> list[str]:
        """Make the checkout, and return notes for its turn.

        It is built under another name and then renamed, so a crash leaves no half-made checkout.
        """
        path = self.path.with_suffix(".new")
        new = Checkout(path, self.clone, self.origin, self._env, self._one_host, fetched.base)
        await asyncio.to_thread(remove_tree, new.path)
        remove_tree(self.path.with_suffix(SNAPSHOT))  # of a checkout that was here before
        self._moving_file.unlink(missing_ok=True)
        new.path.mkdir()
        await new._tree.init(self.origin.branch)
        new._tree.exclude(["__pycache__/"])  # or each run of Python would look like work
        await new._sanitized_tree()
        notes = await new._follow(fetched, is_empty=True)
        new.path.rename(self.path)
        self._base = fetched.base
        self.fetched_head = new.fetched_head
        self.starts = new.starts
        self.has_base = new.has_base
        self.unfilled = new.unfilled
        self.is_new = True
        self._made_at = new._made_at
        return notes

    async def update(self, fetched: FetchedRefs) -> list[str]:
        """Follow the repository as far as that loses no work. Return what the turn must know."""
        self._base = fetched.base
        tree = await self._sanitized_tree()
        branch = self.origin.branch
        if not await tree.succeeds("rev-parse", "--git-dir"):
            raise Damaged("git does not recognise its .git folder")
        await remove_stale_locks(tree.git_dir, self.path)
        await Snapshot(tree, branch).restore()
        await self._undo_half_move()
        old_remote = await tree.commit_of(refs.ORIGIN + branch)
        if old_remote and await self._contains("HEAD", old_remote):
            await tree.git("update-ref", PUSHED, old_remote)
        # The node's commit "Keep unfinished work" must not reach a forge. It would become the pull
        # request's title, and CI may lint each commit's message.
        if fetched.has_forge:
            await self._uncommit_edits()
        return await self._follow(fetched, old_remote)

    async def _follow(
        self, fetched: FetchedRefs, old_remote: str = "", *, is_empty: bool = False
    ) -> list[str]:
        """Bring the checkout up to date with the remote, and return notes for the agent.

        The tree must have been sanitized. `old_remote` is the remote branch's commit as the last
        turn left it. `is_empty` says that nothing is checked out yet.
        """
        tree = self._tree
        branch = self.origin.branch
        upstream = await self._upstream(fetched)
        self.fetched_head = upstream.pushed
        earlier = await asyncio.to_thread(refs.tips, tree.git_dir, fetched.base)
        self.starts = tuple(filter(None, (*earlier, upstream.base)))
        names = {"branch": branch, "base": fetched.base, "default": fetched.default}
        await asyncio.to_thread(refs.lend, tree.git_dir, _remote_refs(fetched, upstream), **names)
        before = (
            CheckoutState(head="", on=branch)
            if is_empty
            else await self._read_state(upstream, old_remote)
        )
        merged = self._merged_work(fetched)
        copy = ""  # a local branch that keeps the commits, if they were amended after the merge
        if merged and before.on == branch and await merged.outdates(before.head):
            # The branch's work has been merged, so the checkout leaves those commits behind.
            if await merged.was_rewritten(before.head, f"--glob={PUSHED}*"):
                copy = copy_name(branch, before.head)
                await tree.git("update-ref", HEADS + copy, before.head)
            has_lfs_files = await tree.fetch_lfs(upstream.target)
            moved = await self._leave_merged(merged, upstream)
            head = await self._head()
        else:
            move = await self._move_for(before, upstream)
            uses_no_lfs = is_empty and LFS not in await self.clone.attributes(upstream.target)
            has_lfs_files = move == "stay" or uses_no_lfs or await tree.fetch_lfs(upstream.target)
            moved = move != "stay" and await self._move(move, upstream.target)
            head = upstream.target if moved else before.head
        if head and is_empty:
            refs.create(tree.git_dir, PUSHED, head)
            self._made_at = head
        elif head and head == upstream.target:
            await tree.git("update-ref", PUSHED, head)
        lacks = await self._lacks(head, upstream)
        self.has_base = not lacks.base
        notes = list(notes_on(before, upstream, lacks, moved=moved))
        if copy and moved:
            notes.append(rewritten_note(f"the local branch {copy}"))
        if merged and await merged.outdates(head):
            notes.append(outdated_note(fetched.base, merged.merge.head))
        if moved and self._exempt:
            notes.append(attributes.note_on(self._exempt))
        if not has_lfs_files:
            notes.append("The server lacks some LFS files, which are only pointers here.")
        await self._fill_submodules(tree)
        return notes + list(self.unfilled.values())

    def _merged_work(self, fetched: FetchedRefs) -> MergedWork | None:
        base = fetched.refs.get(HEADS + fetched.base)
        if fetched.merged is None or base is None:
            return None
        return MergedWork(self._tree.git_dir, fetched.merged, base)

    async def _leave_merged(self, work: MergedWork, upstream: Upstream) -> bool:
        """Move a checkout whose branch was merged to the target, and rebase unpushed work onto it.

        Return whether it has moved.
        """
        await self.commit_edits(UNFINISHED)
        target = upstream.target
        new = await work.rebased("HEAD", target, target, f"--glob={PUSHED}*")
        moved = bool(new) and await self._move("reset", new)
        if moved:
            await self._tree.git("update-ref", PUSHED, target)
        await self._uncommit_edits()
        return moved

    async def _uncommit_edits(self) -> None:
        """Undo `commit_edits`, as far as its commits are the last ones and were not pushed."""
        tree = self._tree
        options = ("--ignore-missing", "--first-parent", "--no-show-signature", "--format=%s")
        unpushed = ("HEAD", "--not", f"--glob={PUSHED}*", "--")
        subjects = (await tree.git("log", *options, *unpushed)).split("\n")
        if kept := list(takewhile(lambda subject: subject == UNFINISHED, subjects)):
            await tree.succeeds("reset", "--quiet", "--soft", f"HEAD~{len(kept)}")

    async def _fill_submodules(self, tree: Tree) -> None:
        self.unfilled = {}
        async for path, reason in submodules.fill(tree, self.clone.path.parents[2]):
            name = str(path.relative_to(self.path))
            log.warning("workspace_submodule_not_updated", submodule=name, reason=reason)
            self.unfilled[name] = f"The submodule {name} was not updated: {reason}."

    async def is_damaged(self) -> bool:
        """Whether `git fsck` fails. It reads every object, so ask only after git has failed."""
        if not self.path.exists():
            return False
        return not await (await self._sanitized_tree()).succeeds("fsck", "--no-dangling")

    def rest(self) -> None:
        """Drop the remote branches that the checkout does not need until its next turn."""
        refs.take_back(self.path / ".git", (self.origin.branch, self._base))

    async def push(self, env: Mapping[str, str], *, force: bool) -> str:
        """Push HEAD to the checkout's own branch, and return its commit.

        `force` replaces only commits that this checkout once had.
        """
        tree = structs.replace(await self._sanitized_tree(), env=env)
        branch = self.origin.branch
        await remove_stale_locks(tree.git_dir, self.path)
        if await self._index.has_submodules(tree):
            await submodules.registered(tree)
        lease = ("--force-with-lease", "--force-if-includes") if force else ()
        try:
            # The hook of LFS does not run.
            if await self._index.has_attributes(tree) and await tree.uses_lfs("HEAD"):
                await tree.git("lfs", "push", "origin", "HEAD")
            options = ("--quiet", *lease, *push_options(tree.url))
            await tree.git("push", *options, "origin", f"HEAD:{HEADS}{branch}")
        except GitFailed as error:
            self.note_refusal(error.said)
            if "! [rejected]" not in error.said:  # a server's own refusal is "[remote rejected]"
                raise
            await tree.succeeds("fetch", "--quiet", "--no-auto-gc", "origin", branch)
            raise Behind(str(error), error.said) from None
        await flush_repository(tree.url)
        self.note_refusal("")
        return await self._head()

    def note_refusal(self, said: str) -> None:
        """Store git's message about a failed push, for `branch` to report. '' clears it."""
        if said:
            self._refusal_file.write_bytes(said.encode(errors="replace"))
        else:
            self._refusal_file.unlink(missing_ok=True)

    def _refusal(self) -> str:
        with suppress(FileNotFoundError):
            return self._refusal_file.read_bytes().decode(errors="replace")
        return ""

    @property
    def _refusal_file(self) -> Path:
        return self.path.with_suffix(".refusal")

    async def unpushed(self, *, with_copies: bool = False) -> str:
        """Describe the work that exists only here, as in `2 changed files, 1 commit`, or return ''.

        The node keeps a copy of a branch that was amended after its merge. No turn has to push such
        a copy, so it counts only `with_copies`, as when the checkout is about to be deleted.
        """
        tree = await self._sanitized_tree()
        has_submodules = await self._index.has_submodules(tree)
        found = (
            (await submodules.changed_files(tree), "changed file"),
            (await self._unpushed_commits(tree, with_copies=with_copies), "commit"),
            (await submodules.with_work(tree) if has_submodules else 0, "submodule"),
            (len(await self._ignored_files(tree)), "ignored file"),
        )
        return ", ".join(counted(number, noun) for number, noun in found if number)

    async def _unpushed_commits(self, tree: Tree, *, with_copies: bool) -> int:
        """Count the local commits that the repository lacks.

        They are first compared only with the checkout's branch and the base. That usually gives 0,
        and spares git from reading the commit of every other remote branch.
        """
        copies = () if with_copies else (f"--exclude={HEADS}{copy_glob(self.origin.branch)}",)
        local = ("--exclude=refs/remotes/*", *copies, "--all")
        count = ("rev-list", "--count", *local, "--not", f"--glob={PUSHED}*")
        usual = (f"--glob={refs.ORIGIN}{name}*" for name in (self.origin.branch, self._base))
        if not int(await tree.git(*count, *usual)):
            return 0
        return int(await tree.git(*count, "--remotes", "--alternate-refs"))

    async def branch(self, env: Mapping[str, str] | None = None) -> Branch:
        """Return what is on the repository's branch, and what is only in this checkout.

        A turn can forge the checkout's refs, so the branch's commits come from the bare clone. The
        checkout's refs only decide whether to fetch that clone again first.
        """
        unpushed = await self.unpushed()
        name = self.origin.branch
        pushes = await asyncio.to_thread(refs.pushes, self._tree.git_dir)
        needed = (name, self._base, *pushes)
        known = await self.clone.heads(*needed)
        old_base = known.get(HEADS + self._base, "")
        # The clone may be out of date in two ways: commits that look unpushed may have been pushed,
        # or the checkout has logged a push that the clone lacks.
        looks_unpushed = "commit" in unpushed
        if looks_unpushed or any(known.get(HEADS + to) != pushes[to] for to in pushes):
            only = () if looks_unpushed or set(pushes) - {name} else (name, self._base)
            async with self.clone.lock:
                known = await self.clone.fetch(self.origin.url, env or self._env, only=only)
            unpushed = unpushed and await self.unpushed()  # a push to a URL moves no ref here
        head = known.get(HEADS + name, "")
        base = known.get(HEADS + self._base, "")
        files = await self.clone.changes(base, head)
        if not files and base != old_base:  # it was merged during the turn
            files = await self.clone.changes(old_base, head)
        others = tuple(to for to in pushes if to != name and known.get(HEADS + to) == pushes[to])
        is_own = not head or name in pushes or await self._contains("HEAD", head)
        return Branch(
            name=name,
            head=head,
            base=base,
            files=files,
            unpushed=unpushed,
            refusal=self._refusal() if unpushed else "",
            starts=await asyncio.to_thread(refs.tips, self._tree.git_dir, self._base),
            others=others,
            from_elsewhere=not is_own,
            left=await self._uncommitted_files() if unpushed else (),
        )

    async def _uncommitted_files(self) -> tuple[str, ...]:
        tree = await self._sanitized_tree()
        changed = (entry[3:] for entry in await tree.status("-unormal"))
        return (*changed, *await self._ignored_files(tree))[:NAMED_FILES]

    async def differs_from(self, base: str) -> bool:
        """Whether the commits since `base` change a file."""
        tree = await self._sanitized_tree()
        return bool(await changes_between(tree.git_dir, base, await self._head()))

    def note_written(self, name: str) -> None:
        """Count this file as work, even if git ignores it."""
        names = [*(one for one in self._written() if one != name), name]
        self._written_file.write_bytes(os.fsencode("\0".join(names[-MAX_FILES:])))

    async def ignored(self) -> list[str]:
        """Return those files of `note_written` that a commit leaves out."""
        return await self._ignored_files(await self._sanitized_tree())

    async def _ignored_files(self, tree: Tree) -> list[str]:
        untracked = await self._index.untracked(tree, self._written())
        if not (names := [f":(literal){name}" for name in untracked]):
            return []
        options = ("-z", "--others", "--ignored", "--exclude-standard")
        return (await tree.git("ls-files", *options, "--", *names)).split("\0")[:-1]

    def _written(self) -> list[str]:
        with suppress(FileNotFoundError):
            return [
                name for name in os.fsdecode(self._written_file.read_bytes()).split("\0") if name
            ]
        return []

    @property
    def _written_file(self) -> Path:
        return self.path.with_suffix(".written")

    async def snapshot(self) -> Snapshot:
        """Return the checkout's `Snapshot`. Ask for a new one after a process has run here."""
        return Snapshot(await self._sanitized_tree(), self.origin.branch)

    async def take_snapshot(self) -> bool:
        """Take the `snapshot`, and return whether the checkout has edits that are not pushed."""
        may_have_edits = await (await self.snapshot()).take() or self._written()
        return bool(may_have_edits and await self.unpushed())  # three more git commands

    async def files(self) -> list[str]:
        """Return a line with the name and the object of each file that git tracks.

        Of a new checkout, these are the files with which it was made."""
        if self.is_new:  # the clone has listed them already
            rows = (row.split(" ", 2) for row in await self.clone.files(self._made_at))
            return [f"{mode} " + rest.replace("\t", " 0\t", 1) for mode, _, rest in rows]
        return await self._index.entries(await self._sanitized_tree())

    async def commit_edits(self, message: str) -> None:
        """Commit all changed and new files. An unfinished merge or rebase stays as it is."""
        tree = await self._sanitized_tree()
        await remove_stale_locks(tree.git_dir, self.path)
        await Snapshot(tree, self.origin.branch).restore()
        is_merging = await tree.commit_of("MERGE_HEAD") or await tree.git("ls-files", "--unmerged")
        if is_merging or not await tree.succeeds("symbolic-ref", "HEAD"):
            return
        names = [entry[3:] for entry in await tree.status() if not entry.endswith("/")]
        if not names:
            return
        await tree.stage(names)
        # `git commit` would run git in nested repositories, outside the sandbox.
        parent = ("-p", "HEAD") if await tree.commit_of("HEAD") else ()
        commit = await tree.git("commit-tree", *parent, "-m", message, await tree.git("write-tree"))
        await tree.git("update-ref", "HEAD", commit)

    async def merge(self, head: str, message: str) -> str:
        """Merge into a checkout that no turn has had. Return the new commit, or raise Conflicts.

        The bare clone gets that commit at once, before any process could change it here."""
        tree = self._tree
        had_submodules = (self.path / ".gitmodules").exists()
        if await self._may_need_lfs(await self._head(), head):
            await tree.fetch_lfs(head)
        try:
            await tree.git("merge", "--quiet", "--no-ff", "--no-gpg-sign", "-m", message, head)
        except GitFailed as error:
            paths = await tree.git("diff", "-z", "--name-only", "--diff-filter=U")
            if not paths and "unrelated histories" not in error.said:
                raise
            raise Conflicts(str(error), paths.split("\0")[:-1]) from None
        if had_submodules:
            await tree.git("clean", "--quiet", "-ffd")  # a merge leaves a removed submodule behind
        tree = await self._sanitized_tree()  # and the old URL of one that has moved
        await self._fill_submodules(tree)
        for name in self.unfilled:  # outdated files must not let a check pass
            await asyncio.to_thread(remove_tree, self.path / name)
        return await self._copy_to_clone(head)

    async def _may_need_lfs(self, base: str, head: str) -> bool:
        changed = (one.path for one in await self.clone.changes(base, head))
        has_new_rules = any(name.endswith(".gitattributes") for name in changed)
        return has_new_rules or LFS in await self.clone.attributes(base)

    async def replay(self, base: str, head: str, commits: BranchCommits) -> tuple[str, str]:
        """Like `merge`, but apply the commits with `replay.replay`.

        Return the new commit, and what it leaves out.
        """
        left_out = await replay(self._tree, base, head, commits)
        return await self._copy_to_clone(head), left_out

    async def _copy_to_clone(self, head: str) -> str:
        commit = await self._head()
        async with self.clone.lock:
            await self.clone.copy_from(self._tree.git_dir, commit, (head, *self.starts))
        return commit

    async def markers(self, base: str) -> list[str]:
        """After `merge`, return the files to which the work adds the markers of a conflict."""
        return await added_markers(self._tree, base, "HEAD") if base else []

    async def resolve(self, name: str) -> str:
        """Return the id of an object as a push would send it, or ''."""
        tree = await self._sanitized_tree()
        with suppress(GitFailed):
            return await tree.git("--no-replace-objects", "rev-parse", "--verify", name)
        return ""

    async def head(self) -> str:
        """The commit of a checkout that has just been updated; empty if it has none."""
        return await self._tree.commit_of("HEAD")

    async def _head(self) -> str:
        """Like `head`, mostly without a process. Sanitize the tree first."""
        tree = self._tree
        return refs.loose_head(tree.git_dir, self.origin.branch) or await tree.commit_of("HEAD")

    async def changes_since(self, commit: str) -> tuple[list[str], list[str]]:
        """The new commits, and the files that differ from `commit`, each as a line."""
        tree = await self._sanitized_tree()
        plain = ("--no-renames", "--ignore-submodules=dirty", "--no-ext-diff", "--name-only", "-z")
        commits = ""
        files = await tree.git("ls-files", "-z", "--others", "--exclude-standard")
        if await tree.commit_of("HEAD"):
            newest = (f"--max-count={MAX_COMMITS}", "--no-show-signature", "--format=%h %s")
            commits = await tree.git("log", *newest, "HEAD", *([f"^{commit}"] if commit else []))
        listing = ("diff", *plain, commit, "--") if commit else ("ls-files", "-z")
        names = {*files.split("\0"), *(await tree.git(*listing)).split("\0")} - {""}
        return commits.split("\n")[::-1] if commits else [], sorted(names)[:MAX_FILES]

    async def put_away(self) -> None:
        """Commit the edits, and delete the files that git can bring back or ignores.

        The git folder stays, which is small and also has stashes, other branches and LFS files. So
        does what no commit holds: nested repositories, submodules and an unfinished merge.
        """
        await self.commit_edits(f"{UNFINISHED}\n\nIts checkout was put away.")
        tree = await self._sanitized_tree()
        kept = [
            ".git",
            *(entry[3:] for entry in await tree.status()),
            *await self._ignored_files(tree),
        ]
        kept += (str(one.path.relative_to(self.path)) for one in await submodules.registered(tree))
        for marker in tree.git_dir.glob(f"{SET_UP}*"):
            remove_tree(marker)
        await asyncio.to_thread(disk.flush_everything, self.path)  # the commit is the only copy
        # Renamed first, so that after a crash the missing files do not look like edits.
        saved = self.path.rename(self.path.with_suffix(SAVED))
        await asyncio.to_thread(remove_all_but, saved, kept)

    async def bring_back(self) -> None:
        """Undo `put_away`. The folder appears when it is complete."""
        path = self.path.with_suffix(SAVED)
        tree = await Checkout(
            path, self.clone, self.origin, self._env, self._one_host
        )._sanitized_tree()
        await remove_stale_locks(tree.git_dir, path)
        missing = [entry[3:] for entry in await tree.status() if entry.startswith(" D")]
        for start in range(0, len(missing), MAX_FILES):
            await tree.git("checkout-index", "--index", "--", *missing[start : start + MAX_FILES])
        path.rename(self.path)

    def delete(self) -> None:
        """Delete the checkout, and the node's files beside it.

        The folder is renamed first, so that a half-deleted one is never taken for a checkout.
        """
        doomed = self.path.with_suffix(".new")
        remove_tree(doomed)
        with suppress(FileNotFoundError):
            self.path.rename(doomed)
        self._written_file.unlink(missing_ok=True)
        self.path.with_suffix(LOST).unlink(missing_ok=True)
        self._moving_file.unlink(missing_ok=True)
        self._refusal_file.unlink(missing_ok=True)
        remove_tree(self.path.with_suffix(SNAPSHOT))
        remove_tree(doomed)

    @property
    def _tree(self) -> Tree:
        return Tree(
            path=self.path,
            git_dir=self.path / ".git",
            url=self.origin.url,
            name=self.origin.name,
            email=self.origin.email,
            hash=self.clone.hash,
            env=self._env,
            one_host=self._one_host,
        )

    async def _sanitized_tree(self) -> Tree:
        tree = self._tree
        await asyncio.to_thread(self._sanitize, tree)
        return tree

    def _sanitize(self, tree: Tree) -> None:
        """Sanitize the git folder, and point it to the bare clone's objects again."""
        branches = filter(None, (self.origin.branch, self._base))
        config = {f"branch {quoted(b)}": {"remote": "origin", "merge": HEADS + b} for b in branches}
        if self.origin.is_direct:
            config['remote "origin"'] = {"receivepack": " ".join(receive_pack())}
        tree.sanitize(config)
        (tree.git_dir / "objects/info").mkdir(parents=True, exist_ok=True)
        borrowed = bytes(self.clone.path / "objects") + b"\n"
        (tree.git_dir / "objects/info/alternates").write_bytes(borrowed)
        if (self.clone.path / "shallow").exists():
            files = (folder / "shallow" for folder in (self.clone.path, tree.git_dir))
            ends = {line for file in files if file.exists() for line in file.read_bytes().split()}
            (tree.git_dir / "shallow").write_bytes(b"".join(end + b"\n" for end in sorted(ends)))

    async def _upstream(self, fetched: FetchedRefs) -> Upstream:
        """Describe the commits that the checkout may follow: base, branch and pull request."""
        known = fetched.refs
        branch = self.origin.branch
        base = known.get(HEADS + fetched.base, "")
        pushed = known.get(HEADS + branch, "")
        pull = known.get(fetched.pull_ref, "")
        on_branch = any(one == pull and name.startswith(HEADS) for name, one in known.items())
        return Upstream(
            branch=branch,
            base_name=fetched.base,
            base=base,
            pushed=pushed,
            merged=bool(base and pushed) and await self._is_merged(pushed, base, fetched),
            pull_name=fetched.pull_ref and f"pull/{fetched.pull_ref.split('/')[2]}",
            pull=pull,
            trusted=on_branch,
            wants_pull=fetched.follows_pull,
            start=fetched.start,
        )

    async def _is_merged(self, pushed: str, base: str, fetched: FetchedRefs) -> bool:
        if work := self._merged_work(fetched):
            return not await work.later_commits(pushed)
        return await self._contains(base, pushed)

    async def _read_state(self, upstream: Upstream, old_remote: str) -> CheckoutState:
        """Describe the checkout before it follows. `old_remote` is as in `_follow`."""
        options = ("--branch", "--no-ahead-behind", "-uno", "--ignore-submodules=all")
        lines = (await self._tree.git("status", "--porcelain=v2", *options)).split("\n")
        facts = dict(line[2:].split(" ", 1) for line in lines if line.startswith("# "))
        head = "" if facts["branch.oid"] == "(initial)" else facts["branch.oid"]
        known = filter(None, (upstream.target, upstream.pushed, upstream.base))
        return CheckoutState(
            head=head,
            on=facts["branch.head"],
            changed=len(facts) < len(lines),
            own=await self._count(head, f"--glob={PUSHED}*", *known),
            deleted=bool(old_remote) and not upstream.pushed,
            rewritten=bool(old_remote and upstream.pushed)
            and not await self._contains(upstream.pushed, old_remote),
        )

    async def _move_for(self, before: CheckoutState, upstream: Upstream) -> Move:
        move = move_of(before, upstream)
        diverged = move == "fast-forward" and not await self._contains(upstream.target, before.head)
        return "stay" if diverged else move

    async def _move(self, move: Move, target: str) -> bool:
        """Move the branch to `target`, and return whether that has worked.

        Git refuses both kinds of move if they would overwrite a changed or untracked file.
        """
        tree = self._tree
        branch = self.origin.branch
        is_being_created = self.path.suffix == ".new"
        edited = set() if is_being_created else {entry[3:] for entry in await tree.status()}
        if not is_being_created and not edited:
            self._moving_file.touch()
        try:
            if move == "reset":
                await tree.git("checkout", "--quiet", "--no-track", "-B", branch, target)
            else:
                await tree.git("merge", "--quiet", "--ff-only", "--no-autostash", target)
        except GitFailed as error:
            if is_being_created:
                raise
            log.warning("workspace_diverged", path=str(self.path), error=str(error))
            await self._undo_half_move()
            return False
        rules = await self.clone.attributes(target) if is_being_created else None
        self._exempt = await attributes.exempt_files(tree, edited, rules)
        self._moving_file.unlink(missing_ok=True)
        return True

    async def _undo_half_move(self) -> None:
        """Reset the checkout if a move was interrupted, as by a full disk or a crash.

        The new files that the move has left would otherwise pass for edits.
        """
        if self._moving_file.exists():
            await self._tree.git("reset", "--quiet", "--hard")
            await self._tree.git("clean", "--quiet", "-fd")
            await attributes.exempt_files(self._tree)
            self._moving_file.unlink()

    @property
    def _moving_file(self) -> Path:
        """A marker file that exists while a checkout without any edits is being moved."""
        return self.path.with_suffix(".moving")

    async def _lacks(self, head: str, upstream: Upstream) -> Distance:
        """Count the commits of the base, the branch and the pull request that `head` lacks."""
        had = [head] if head else []
        return Distance(
            base=await self._count(upstream.base, *had),
            pushed=await self._count(upstream.pushed, *had),
            pull=await self._count(upstream.pull, *had),
        )

    async def _count(self, commit: str, *known: str) -> int:
        """Count the commits up to `commit` that none of `known` contains."""
        if not commit or commit in known:
            return 0
        return int(await self._tree.git("rev-list", "--count", commit, "--not", *known))

    async def _contains(self, later: str, commit: str) -> bool:
        ancestor = ("merge-base", "--is-ancestor", commit, later)
        return commit == later or await self._tree.succeeds(*ancestor)


def _remote_refs(fetched: FetchedRefs, upstream: Upstream) -> dict[str, str]:
    """The refs of the bare clone, named as in a checkout."""
    named = {name: one for name, one in fetched.refs.items() if name.startswith(TAGS)}
    for name, commit in fetched.refs.items():
        if name.startswith(HEADS):
            named[refs.ORIGIN + name.removeprefix(HEADS)] = commit
    if upstream.pull:
        named[f"refs/remotes/{upstream.pull_name}"] = upstream.pull
    return named

"""Fills a checkout's submodules, laid out as `git submodule update --init --recursive` does.

That command would run git under each submodule's configuration, which a turn may have written. Here
each tree is first sanitized: `Tree.sanitize` replaces its configuration with the node's own.
"""

import asyncio
import os
import re
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Final
from urllib.parse import unquote

from msgspec import Struct, structs

from crewlet.agents.workspaces.attributes import exempt_files
from crewlet.agents.workspaces.git import GitFailed
from crewlet.agents.workspaces.pointers import Pointer, moved_pointer
from crewlet.agents.workspaces.tree import PUSHED, Damaged, Tree, remove_tree
from crewlet.errors import SeatBlocked

MAX_DEPTH: Final = 8

_ERRORS: Final = (GitFailed, Damaged, SeatBlocked, OSError)
_UPDATE: Final = "git submodule update --init --recursive"


class _Failure(Struct, frozen=True):
    """Why a submodule is not at its commit. With `may_be_elsewhere`, another URL may have it."""

    reason: str
    may_be_elsewhere: bool = True


class Submodule(Struct, frozen=True):
    """A submodule at `path`, and the `commit` that its parent records for it.

    `tree` is None for a repository that `.gitmodules` does not declare, or that a turn made.
    """

    path: Path
    commit: str
    tree: Tree | None


async def registered(parent: Tree) -> list[Submodule]:
    """Register the submodules in a sanitized tree's configuration, and list them."""
    entries = (await parent.git("ls-files", "--stage", "-z")).split("\0")
    # 160000 is the file mode with which git's index marks a submodule.
    links = (one.partition("\t") for one in entries if one.startswith("160000 "))
    commits = {path: facts.split()[1] for facts, _, path in links}
    declared = await _declared_trees(parent) if commits else {}
    found = []
    for name, commit in commits.items():
        path = parent.path / name
        tree = declared.get(name)
        if _is_inside_without_links(path, parent.path):
            own = (path / ".git").is_dir() or (path / ".git").is_symlink()
            found.append(Submodule(path, commit, None if own else tree))
    return found


async def fill(parent: Tree, private: Path, depth: int = 1) -> AsyncIterator[tuple[Path, str]]:
    """Check out each submodule's commit, and yield the path and reason of each that fails.

    If a submodule's URL fails and the repository is the user's own checkout, it is fetched from
    there. `private` is a folder from which nothing may be fetched.
    """
    if depth > MAX_DEPTH or not (parent.path / ".gitmodules").exists():
        return
    for one in await registered(parent):
        if one.tree is None:
            continue
        tree = one.tree
        failure = await _fill_one(tree, one.commit, parent, private)
        folder = _users_folder(parent, one) if failure else None
        if failure and failure.may_be_elsewhere and folder and (folder / ".git").exists():
            tree = structs.replace(tree, url=str(folder))
            failure = await _fill_one(tree, one.commit, parent, private)
        if failure:
            advice = f"; a person can run `{_UPDATE}` in {parent.url}"
            yield one.path, failure.reason + (advice if folder and failure.may_be_elsewhere else "")
            continue
        try:
            async for failed in fill(tree, private, depth + 1):
                yield failed
        except _ERRORS as error:
            yield one.path, str(error)


async def _fill_one(tree: Tree, commit: str, parent: Tree, private: Path) -> _Failure | None:
    """Return why the submodule is not at its commit, or None if it is."""
    if parent.one_host and _host(tree.url) != _host(parent.url):
        return _Failure("it is on another host, which `workspace.network` leaves to the turn")
    try:
        if await _update(_with_protocols(tree, parent, private), commit):
            return None
    except _ERRORS as error:
        return _Failure(str(error))
    return _Failure("it was moved to another commit in an earlier turn", may_be_elsewhere=False)


def _users_folder(parent: Tree, submodule: Submodule) -> Path | None:
    """The submodule's place in the user's checkout, if the repository is one."""
    if (top := _local_path(parent.url)) is None or not (top / ".git").exists():
        return None
    folder = top.resolve() / submodule.path.relative_to(parent.path)
    return folder if _is_inside_without_links(folder, top.resolve()) else None


async def with_work(parent: Tree, depth: int = 1) -> int:
    """Return how many submodules have changed files or unpushed commits, or may have them."""
    count = 0
    for one in await registered(parent):
        if not (one.path / ".git").exists():
            continue
        if one.tree is None or depth > MAX_DEPTH or not one.tree.git_dir.exists():
            count += 1
            continue
        await _sanitize(one.tree)
        own = ("--exclude=refs/tags/*", "--all", "--not", "--remotes", f"--glob={PUSHED}*")
        commits = int(await one.tree.git("rev-list", "--count", *own))
        changed = commits or await changed_files(one.tree)
        count += bool(changed or await with_work(one.tree, depth + 1))
    return count


async def _outdated(parent: Tree) -> list[Pointer]:
    """Return the submodules whose recorded commit has moved on while their files have not."""
    if not (parent.path / ".gitmodules").exists():
        return []
    found = []
    for one in await registered(parent):
        if one.tree is not None and one.tree.git_dir.exists() and (one.path / ".git").exists():
            await _sanitize(one.tree)
            name = str(one.path.relative_to(parent.path))
            found.append(await moved_pointer(parent.git, one.tree.git, name, one.commit))
    return [pointer for pointer in found if pointer and not pointer.is_unclear]


async def changed_files(tree: Tree) -> int:
    """Count the changes of a sanitized tree. A submodule that is merely outdated is no change."""
    count = await tree.changed_files()
    behind = await _outdated(tree) if count else []
    unchanged = [one.name for one in behind if not one.is_staged]
    return await tree.changed_files(but=unchanged) if unchanged else count


async def filled(parent: Tree, depth: int = 1) -> AsyncIterator[Tree]:
    """Yield the sanitized tree of each checked-out submodule, and after it those nested in it."""
    if depth > MAX_DEPTH or not (parent.path / ".gitmodules").exists():
        return
    for one in await registered(parent):
        if one.tree is not None and one.tree.git_dir.exists() and (one.path / ".git").exists():
            await _sanitize(one.tree)
            yield one.tree
            async for inner in filled(one.tree, depth + 1):
                yield inner


async def _declared_trees(parent: Tree) -> dict[str, Tree]:
    """Return the trees of the submodules in `.gitmodules`, by their paths.

    `git submodule init` checks their names and resolves relative URLs.
    """
    if not (parent.path / ".gitmodules").is_file():
        return {}
    await parent.succeeds("submodule", "--quiet", "init")  # it stops at an undeclared one
    paths = await _settings(parent, "--file=.gitmodules")
    urls = await _settings(parent, "--local")
    trees = {}
    for key, path in paths.items():
        name = key.removesuffix(".path")
        git_dir = parent.git_dir / "modules" / name
        wanted = name != key and f"{name}.url" in urls and urls.get(f"{name}.update") != "none"
        if wanted and _is_inside_without_links(git_dir, parent.git_dir / "modules"):
            url = urls[f"{name}.url"]
            trees[path] = structs.replace(parent, path=parent.path / path, git_dir=git_dir, url=url)
    return trees


async def _settings(tree: Tree, source: str) -> dict[str, str]:
    """Return the `submodule.*` settings without that prefix. `source` is an option of git
    config."""
    try:
        listed = await tree.git("config", source, "--no-includes", "--null", "--list")
    except GitFailed:  # a broken `.gitmodules` declares nothing
        return {}
    pairs = (entry.partition("\n") for entry in listed.split("\0"))
    prefix = "submodule."
    return {key.removeprefix(prefix): value for key, _, value in pairs if key.startswith(prefix)}


async def _update(tree: Tree, commit: str) -> bool:
    """Bring the submodule to `commit`. If a turn has moved it, leave it and return False."""
    tree.path.mkdir(parents=True, exist_ok=True)
    if not (tree.git_dir / "HEAD").exists():
        tree.git_dir.mkdir(parents=True, exist_ok=True)
        await _sanitize(tree)
        await tree.init("main")
    await _sanitize(tree)
    head = await tree.commit_of("HEAD")
    filled = (tree.path / ".git").is_file()
    pushed = await tree.commit_of(PUSHED)
    if filled and head not in (commit, pushed):
        return False
    if not filled or head != commit:
        await _check_out(tree, commit, force=not filled)
    # A commit that a turn made here and recorded in the parent may not be pushed yet.
    unknown = ("rev-list", "-1", commit, "--not", "--remotes", "--tags")
    if pushed != commit and not await tree.git(*unknown):
        await tree.git("update-ref", PUSHED, commit)
    if not filled:
        remove_tree(tree.path / ".git")
        link = f"gitdir: {_relative(tree.git_dir, tree.path)}\n"
        (tree.path / ".git").write_bytes(os.fsencode(link))
    return True


async def _check_out(tree: Tree, commit: str, *, force: bool) -> None:
    fetch = ("fetch", "--quiet", "--no-auto-gc", "--update-shallow", "origin")
    if not await tree.commit_of(commit):
        await tree.git(*fetch)
    if not await tree.commit_of(commit):  # it is on no branch
        await tree.git(*fetch, f"+{commit}:refs/remotes/crewlet/fetched")
    await tree.fetch_lfs(commit)
    edited = () if force else {entry[3:] for entry in await tree.status()}
    await tree.git("checkout", "--quiet", "--detach", *(("--force",) if force else ()), commit)
    await exempt_files(tree, edited)


async def _sanitize(tree: Tree) -> None:
    worktree = _relative(tree.path, tree.git_dir)
    await asyncio.to_thread(tree.sanitize, {"core": {"worktree": worktree}})


def _relative(path: Path, start: Path) -> str:
    """Links between a tree and its git folder are relative, so that the checkout can move."""
    return os.path.relpath(path, start)


def _with_protocols(tree: Tree, parent: Tree, private: Path) -> Tree:
    """Return the submodule's tree, restricted to the URLs that it may fetch from.

    A turn can write the URL. So it may be a local path only if the parent is local too, and never
    one inside `private`.
    """
    if _local_path(parent.url) is not None and (path := _local_path(tree.url)) is not None:
        if path.resolve().is_relative_to(private):
            raise GitFailed("its URL leads into the node's data folder")
        return tree
    return structs.replace(tree, env={**tree.env, "GIT_PROTOCOL_FROM_USER": "0"})


def _host(url: str) -> str:
    """The start of a URL or of `user@host:path`, as written; empty for a path."""
    if _local_path(url) is not None:
        return ""
    start = re.match(r"\w+://[^/]*|[^:]*:", url)
    return start[0] if start else url


def _local_path(url: str) -> Path | None:
    path = unquote(url.removeprefix("file://")) if url.startswith("file://") else url
    return Path(path) if path.startswith("/") else None


def _is_inside_without_links(path: Path, folder: Path) -> bool:
    """Whether the path lies inside the folder, without a link or `..` on the way."""
    return folder in path.parents and Path(os.path.realpath(path)) == path

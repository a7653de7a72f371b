"""A work tree whose git folder a turn may have written, and in which the node runs git.

The node runs git outside the sandbox. So `sanitize` first removes all that could make git run a
program or write elsewhere.
"""

import os
import re
import shutil
import stat
import unicodedata
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from msgspec import Struct

from crewlet.agents.workspaces.git import GitFailed, fetch_failed, git

PUSHED: Final = "refs/crewlet/pushed"
"""The ref of this tree's last commit that reached the repository.

Nothing up to that commit counts as unpushed work, even after a force-push, or after the branch was
merged and deleted.
"""

LFS: Final = "filter=lfs"
"""The attribute of a file that Git LFS holds."""

type Config = Mapping[str, Mapping[str, str]]

_REDIRECTS: Final = ("config", "config.worktree", "commondir", "objects/info/alternates")
"""The files of a git folder that can point git to other programs or folders."""
_KEPT: Final = re.compile(
    r"(?im)^\t(ignorecase|precomposeunicode|filemode|symlinks|hookspath)"
    r' = "?([\w./-]+)"?$'
)
"""The settings that survive when `sanitize` rewrites the configuration.

They are what `git init` found out about the disk, and where `setup` put the repository's hooks.
None can make the node run a program, because the node's git sets `core.hooksPath` itself.
"""
_MAX_CONFIG_BYTES: Final = 64 * 1024
_LFS: Final = {
    "clean": "git-lfs clean -- %f",
    "smudge": "git-lfs smudge -- %f",
    "process": "git-lfs filter-process",
    "required": "true",
}
_SAME_FOR_EACH_GIT: Final = {
    "autocrlf": "false",
    "eol": "lf",
    "safecrlf": "false",
    "ignoreStat": "false",
    "excludesFile": os.devnull,
    "attributesFile": os.devnull,
}
"""Settings pinned so that a turn's git, which may read other settings, agrees with the node's."""

_WRITE_FILES: Final = ("checkout", "checkout-index", "cherry-pick", "merge", "reset")
"""The git commands that write files of the work tree, and so may download LFS files."""
_LFS_MISSING: Final = re.compile(r"\[4(04|10)\]|remote missing object")


class Damaged(Exception):
    """The folder is no longer a git checkout."""


class Tree(Struct, frozen=True, kw_only=True):
    """A git working tree: a checkout, or one of its submodules.

    - `url` is its remote, and `env` has the credentials for that.
    - `name` and `email` are the author of its commits.
    - `hash` is git's object format, such as `sha1`.
    - `one_host` makes Git LFS talk only to the server of `url`, even if a file of the tree names
      another.
    """

    path: Path
    git_dir: Path
    url: str
    name: str
    email: str
    hash: str = "sha1"
    env: Mapping[str, str] = {}
    one_host: bool = False

    async def git(self, *args: str, stdin: bytes = b"") -> str:
        # These override `.lfsconfig`, which a turn can write.
        pins = [f"lfs.{key}={_lfs_url(self.url)}" for key in ("url", "pushurl") if self.one_host]
        env = dict(self.env)
        if args[0] in _WRITE_FILES and (self.git_dir / "lfs").is_dir():
            env |= await self._lfs_settings()
        return await git(self.git_dir, *args, tree=self.path, env=env, stdin=stdin, settings=pins)

    async def _lfs_settings(self) -> dict[str, str]:
        """Return the user's settings for the filter of LFS, as variables."""
        listing = await git(self.git_dir, "config", "--null", "--list", personal=True)
        sections = ("lfs.", "http.", "url.", "credential.")
        entries = [one for one in listing.split("\0") if one.startswith(sections)]
        variables = {"GIT_CONFIG_COUNT": str(len(entries))}
        for number, entry in enumerate(entries):
            key, has_value, value = entry.partition("\n")
            variables[f"GIT_CONFIG_KEY_{number}"] = key
            variables[f"GIT_CONFIG_VALUE_{number}"] = value if has_value else "true"
        return variables

    async def succeeds(self, *args: str) -> bool:
        try:
            await self.git(*args)
        except GitFailed:
            return False
        return True

    async def commit_of(self, ref: str) -> str:
        """Return the commit that `ref` names, or '' if there is none."""
        try:
            return await self.git("rev-parse", "--quiet", "--verify", f"{ref}^{{commit}}")
        except GitFailed:
            return ""

    async def init(self, branch: str) -> None:
        formats = ("--template=", f"--object-format={self.hash}")
        await self.git("init", "--quiet", *formats, f"--initial-branch={branch}")

    async def uses_lfs(self, commit: str) -> bool:
        return shutil.which("git-lfs") is not None and await self.succeeds(
            "grep", "--quiet", "--fixed-strings", LFS, commit, "--", "*.gitattributes"
        )

    async def fetch_lfs(self, commit: str) -> bool:
        """Download the commit's LFS files. Raises SeatBlocked.

        Call it before a checkout, so that an outage leaves no half-changed tree. Return False if
        the server lacks a file: that affects one branch and should not block the seat.
        """
        if not os.environ.get("GIT_LFS_SKIP_SMUDGE") and await self.uses_lfs(commit):
            try:
                await self.git("lfs", "fetch", "origin", commit)
            except GitFailed as error:
                if _LFS_MISSING.search(error.said) is None:
                    raise fetch_failed(self.url, error) from None
                return False
        return True

    async def changed_files(self, but: Iterable[str] = ()) -> int:
        """Count the changed and untracked entries of `git status`, except the paths in `but`."""
        # `dirty` keeps git from running in a submodule, under that submodule's configuration.
        status = ("status", "--porcelain", "--untracked-files=normal", "--ignore-submodules=dirty")
        left_out = (f":(exclude,literal){name}" for name in but)
        return len((await self.git(*status, "--", *left_out)).splitlines())

    async def status(self, untracked: str = "-uall") -> list[str]:
        """Return the entries of `git status --porcelain`: two letters, a space and a name.

        The name of a nested repository ends in a slash.
        """
        flags = ("-z", "--branch", untracked, "--no-renames", "--ignore-submodules=all")
        return (await self.git("status", "--porcelain", *flags)).split("\0")[1:-1]

    async def stage(self, names: Iterable[str]) -> None:
        """Stage these files.

        `git add` is avoided: it would run git in nested repositories, whose settings a turn can
        write.
        """
        staging = ("update-index", "--add", "--remove", "--replace", "-z", "--stdin")
        await self.git(*staging, stdin=os.fsencode("\0".join(names)))

    def sanitize(self, more: Config) -> None:
        """Make the git folder safe for the node's git, after a turn may have written to it.

        This removes links and pipes from it, and replaces its configuration with the node's own
        plus `more`. Raises Damaged if the folder is gone.
        """
        if self.git_dir.is_symlink() or not self.git_dir.is_dir():
            raise Damaged("its .git folder is gone")
        _keep_plain_files(self.git_dir)
        kept = {"core": self._kept_settings()}
        for name in _REDIRECTS:
            remove_tree(self.git_dir / name)
        text = "".join(map(_config_text, (self._config(), kept, more)))
        (self.git_dir / "config").write_bytes(os.fsencode(text))

    def exclude(self, patterns: Iterable[str]) -> None:
        """Have git ignore these in this tree alone. Sanitize the folder first."""
        (self.git_dir / "info").mkdir(exist_ok=True)
        with (self.git_dir / "info/exclude").open("ab") as file:
            file.writelines(os.fsencode(f"\n{pattern}\n") for pattern in patterns)

    def _kept_settings(self) -> dict[str, str]:
        text = ""
        with suppress(OSError), (self.git_dir / "config").open("rb") as file:
            text = os.fsdecode(file.read(_MAX_CONFIG_BYTES))
        found = {key.lower(): value for key, value in _KEPT.findall(text)}
        return {k: v for k, v in found.items() if k == "hookspath" or v in ("true", "false")}

    def _config(self) -> Config:
        sha1 = self.hash == "sha1"
        version = "0" if sha1 else "1"
        return {
            "core": {"repositoryformatversion": version, "bare": "false", **_SAME_FOR_EACH_GIT},
            "merge": {"verifySignatures": "false"},
            "lfs": {"storage": "lfs"},
            "extensions": {} if sha1 else {"objectformat": self.hash},
            "user": {"name": self.name, "email": self.email},
            'remote "origin"': {"url": self.url, "fetch": "+refs/heads/*:refs/remotes/origin/*"},
            # The node fetches before each turn, which alone would satisfy `--force-with-lease`.
            "push": {"default": "current", "useForceIfIncludes": "true"},
            "gc": {"autoDetach": "false"},
            # An agent program has a home of its own, without the settings of the node's user.
            'filter "lfs"': _LFS if shutil.which("git-lfs") else {},
        }


def _lfs_url(url: str) -> str:
    """Return the LFS server that git-lfs derives from a repository's URL."""
    if url.startswith(("http://", "https://")):
        return url.rstrip("/").removesuffix(".git") + ".git/info/lfs"
    return Path(url).as_uri() if url.startswith("/") else url


def remove_tree(path: Path) -> None:
    """Delete a file or folder if it exists, including read-only folders. Follows no link."""
    if path.is_symlink() or not path.is_dir():
        path.unlink(missing_ok=True)
        return
    with suppress(PermissionError):
        shutil.rmtree(path)
        return
    path.chmod(stat.S_IRWXU)
    for parent, folders, _ in os.walk(path):
        for inner in (Path(parent, name) for name in folders):
            if not inner.is_symlink():
                inner.chmod(stat.S_IRWXU)
    shutil.rmtree(path)


def remove_all_but(folder: Path, names: Iterable[str]) -> None:
    """Empty a folder except for these paths below it. Follows no link."""

    def key(path: Path) -> str:  # on a Mac, git may spell a name otherwise than the disk
        return unicodedata.normalize("NFC", str(path)).casefold()

    paths = [folder / name for name in names]
    kept = set(map(key, paths))
    above = {key(parent) for path in paths for parent in path.parents}
    left = list(folder.iterdir())
    while left:
        if key(path := left.pop()) in kept:
            continue
        if key(path) in above and path.is_dir() and not path.is_symlink():
            left += path.iterdir()
        else:
            remove_tree(path)


def pattern_of(name: str) -> str:
    """Return the pattern for this file alone, as in `.gitignore`."""
    escaped = re.sub(r"[][*?\\ ]", r"\\\g<0>", name)
    return "/" + re.sub(r"[\r\n]", "?", escaped)


def quoted(text: str) -> str:
    """Quote a text as git reads it in its configuration."""
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n") + '"'


def _config_text(config: Config) -> str:
    return "".join(
        f"[{section}]\n" + "".join(f"\t{key} = {quoted(value)}\n" for key, value in keys.items())
        for section, keys in config.items()
        if keys
    )


def _keep_plain_files(folder: Path) -> None:
    """Delete all below `folder` that is neither a file nor a folder, and make folders writable."""
    for parent, folders, files in os.walk(folder, onerror=_raise):
        for name in (*folders, *files):
            path = Path(parent, name)
            mode = path.lstat().st_mode
            if stat.S_ISDIR(mode):
                path.chmod(mode | stat.S_IRWXU)
            elif not stat.S_ISREG(mode):
                path.unlink()
                if name in folders:  # a link to a folder, which the walk would look for
                    folders.remove(name)


def _raise(error: OSError) -> None:
    raise error

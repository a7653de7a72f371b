"""Runs git for the node, without hooks, prompts, or credentials in its arguments.

The user's git settings could change how files are checked out, ignored, committed or merged. So in
the node's folders they apply only to commands that reach a server, which do none of that, and which
may need the user's proxy or credential helper.
"""

import os
import re
import shutil
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from crewlet.agents.processes.environment import absolute_path, child_environment
from crewlet.agents.processes.run import ProcessResult, run_process
from crewlet.common import network
from crewlet.common.redaction import redacted, redacted_for_storage
from crewlet.errors import SeatBlocked

TIMEOUT_S: Final = 900.0
"""Time limit of one git command. The first fetch of a large repository takes minutes."""

MAX_OUTPUT_BYTES: Final = 256 * 1024 * 1024

SAID_CHARS: Final = 6000
"""Of a longer message from git or a server, the start and the end are kept."""

_REACH_A_SERVER: Final = ("clone", "fetch", "push", "ls-remote", "lfs")
_SETTINGS: Final = (
    "core.hooksPath=/dev/null",
    "core.fsmonitor=false",
    "submodule.recurse=false",
    "fetch.recurseSubmodules=false",
    "push.recurseSubmodules=no",
    "push.followTags=false",
    "clone.rejectShallow=false",
    "color.remote=never",
    "advice.pushUpdateRejected=false",
    "gc.autoDetach=false",
    "maintenance.autoDetach=false",
    "gc.pruneExpire=never",  # checkouts borrow objects that no branch may name any more
    "lfs.skipDownloadErrors=true",  # `Tree.fetch_lfs` has dealt with them
    "http.lowSpeedLimit=1",
    "http.lowSpeedTime=60",
)
_VARIABLES: Final = {
    "LC_ALL": "C",
    "GIT_TERMINAL_PROMPT": "0",
    "GIT_OPTIONAL_LOCKS": "0",
    "GIT_DEFAULT_REF_FORMAT": "files",  # the node writes `packed-refs`
}
_DROPPED: Final = re.compile(
    r"GIT_(\w*DIR\w*|WORK_TREE|INDEX_FILE|NAMESPACE|TRACE\w*|CURL\w*|DEFAULT_HASH)"
)
"""Variables that git never inherits: they would redirect it, or trace its requests."""
_PERSONAL: Final = re.compile(r"XDG_CONFIG_HOME|GIT_(?!EXEC_PATH|LFS_|SSH|SSL_|ASKPASS)\w+")
"""Variables that carry the user's settings. Without `personal`, `_IMPERSONAL` replaces them."""
_IMPERSONAL: Final = {"HOME": os.devnull, "GIT_CONFIG_NOSYSTEM": "1", "GIT_ATTR_NOSYSTEM": "1"}
_UNREAD_FILE: Final = "error: unable to read sha1 file of "
"""After this error, `git checkout` leaves the file out and may still end with 0."""

_PROGRESS: Final = re.compile(r"[. ]*Process(ing|ed) \d+ references|(Resolving|Counting) \w+: ")
_REFUSED: Final = re.compile(
    r"Authentication failed|could not read (Username|Password)|Permission denied|not found"
    r"|does not appear to be a git repo|returned error: 40[134]|Host key verification|certificate"
    r"|does not exist|Authorization error|mismatched algorithms"
    r"|denied|read.only|not (allowed|authorized|granted)"
)
"""Words of a failure that waiting does not cure, such as a wrong token or a wrong URL."""
_DAMAGED: Final = re.compile(
    r"object file .* is empty|is corrupt|bad (tree )?object|bad config line|line in \S*packed-refs"
    r"|not our ref|unable to read [0-9a-f]{40}|Could not read [0-9a-f]{40}"
)
"""Words with which git reports a corrupt repository."""


class GitFailed(Exception):
    """A git command failed. The text is the start of its error, on one line and without secrets.

    `said` has the error's lines, and `code` is git's exit code if that is known."""

    def __init__(self, message: str = "", said: str = "", code: int | None = None) -> None:
        super().__init__(message)
        self.said = said or message
        self.code = code


async def git(
    git_dir: Path | None,
    *args: str,
    tree: Path | None = None,
    env: Mapping[str, str] | None = None,
    stdin: bytes = b"",
    settings: Sequence[str] = (),
    personal: bool = False,
) -> str:
    """Run one command and return its stripped output. Raises GitFailed, or SeatBlocked without git.

    `git_dir` is the repository and `tree` its work tree. `settings` are `name=value` for `git -c`.
    With `personal`, or without a `git_dir`, the user's own git settings apply.
    """
    ended = await run_git(
        git_dir, *args, tree=tree, env=env, stdin=stdin, settings=settings, personal=personal
    )
    return os.fsdecode(ended.stdout).strip()


async def run_git(
    git_dir: Path | None,
    *args: str,
    tree: Path | None = None,
    env: Mapping[str, str] | None = None,
    stdin: bytes = b"",
    settings: Sequence[str] = (),
    personal: bool = False,
    also_good: Sequence[int] = (),
) -> ProcessResult:
    """Like `git`, but return the exact output, and the messages. `also_good` are exit codes."""
    if shutil.which("git") is None:
        raise SeatBlocked("a workspace needs git", fix="install git on this node")
    personal = personal or git_dir is None or args[0] in _REACH_A_SERVER
    variables = {**git_variables(git_dir, tree, personal=personal), **(env or {})}
    run = partial(
        run_process,
        [*git_command(settings), *args],
        folder=tree or Path("/"),
        timeout_s=TIMEOUT_S,
        head=MAX_OUTPUT_BYTES,
        stdin=stdin,
    )
    ended = await run(variables)
    if ended.code and "certificate" in ended.stderr:
        # Try again with the node's certificate authorities. The first try goes without them,
        # because GIT_SSL_CAINFO would override `http.sslCAInfo` in git's configuration.
        trust = network.trust_for_programs(variables)
        if "GIT_SSL_CAINFO" in trust:
            ended = await run(variables | trust)
    if ended.code is None:
        raise GitFailed(f"git {args[0]} did not end within {TIMEOUT_S:.0f} s")
    if ended.code not in (0, *also_good) or _UNREAD_FILE in ended.stderr:
        raise failure(args[0], ended.messages or [f"exit {ended.code}"], ended.code)
    if ended.dropped:
        raise GitFailed(f"git {args[0]} printed more than {MAX_OUTPUT_BYTES} bytes")
    return ended


def git_command(settings: Sequence[str]) -> list[str]:
    return ["git", *(word for one in (*_SETTINGS, *settings) for word in ("-c", one))]


def git_variables(git_dir: Path | None, tree: Path | None, *, personal: bool) -> dict[str, str]:
    inherited = {k: v for k, v in child_environment("all").items() if not _DROPPED.fullmatch(k)}
    if not personal:
        inherited = {k: v for k, v in inherited.items() if not _PERSONAL.fullmatch(k)} | _IMPERSONAL
    folders = {"GIT_DIR": git_dir, "GIT_WORK_TREE": tree}
    located = {name: str(path) for name, path in folders.items() if path is not None}
    return {**inherited, **_VARIABLES, **located, "PATH": absolute_path()}


def failure(command: str, lines: Sequence[str], code: int | None = None) -> GitFailed:
    """Return the error for the git `command` that printed `lines`, with secrets hidden."""
    start = " ".join(redacted("\n".join(lines)).split())[:300]
    return GitFailed(f"git {command}: {start}", message_of(lines), code)


def message_of(lines: Iterable[str]) -> str:
    """Return what git or a server printed, without secrets, separators and progress lines."""
    bare = (re.sub(r"^((remote|error|fatal):\s*)+", "", line.strip()) for line in lines)
    worded = (line for line in bare if re.search(r"\w", line) and not _PROGRESS.match(line))
    text = redacted_for_storage("\n".join(worded))
    if len(text) <= SAID_CHARS:
        return text
    gap = "\n[...]\n"
    half = (SAID_CHARS - len(gap)) // 2
    return text[:half] + gap + text[-half:]


def bare_options(repo: Path) -> list[str]:
    """Return what must follow `git -C repo`: git 3 finds no bare repository by itself."""
    exists = os.path.exists  # unlike `Path.exists`, it never raises, even without access
    return ["--git-dir=."] if exists(repo / "HEAD") and not exists(repo / ".git") else []


def folder_of(url: str) -> Path | None:
    """Return the folder of a repository on this machine, or None for a remote one."""
    path = url.removeprefix("file://")
    return Path(path) if path.startswith("/") else None


def fetch_failed(url: str, error: GitFailed) -> SeatBlocked:
    """Return the error that holds a seat after a failed fetch of `url`.

    It has a `fix` if a person must act: for a refusal, a partial clone or a damaged local
    repository. Without one it is an outage, which may end by itself.
    """
    if "promisor remote" in error.said:
        whole = "git config --unset remote.origin.partialclonefilter; git fetch --refetch origin"
        fix = f"run `{whole}` there, or name its server as `workspace.repo`"
        return SeatBlocked(f"{url} is a partial clone, which lacks older files", fix=fix)
    if folder_of(url) and is_damage(error):
        fix = "run `git fsck` there, and restore what it names from another clone or a backup"
        return SeatBlocked(f"the repository {url} is damaged ({error})", fix=fix)
    fix = "check `workspace.repo` and `workspace.token`, or the node's SSH key"
    return SeatBlocked(f"cannot fetch {url} ({error})", fix=fix if is_refusal(error) else "")


def is_damage(error: GitFailed) -> bool:
    return _DAMAGED.search(error.said) is not None


def is_refusal(error: GitFailed) -> bool:
    return _REFUSED.search(error.said) is not None

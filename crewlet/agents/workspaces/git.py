"""Runs git for the node, without hooks, prompts, or credentials in its arguments."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from crewlet import network
from crewlet.agents.processes.environment import absolute_path, child_environment
from crewlet.agents.processes.run import run_process
from crewlet.errors import SeatBlocked
from crewlet.redaction import redacted

TIMEOUT_S: Final = 900.0
"""Time limit of one git command. The first fetch of a large repository takes minutes."""

MAX_OUTPUT_BYTES: Final = 256 * 1024 * 1024

_SETTINGS: Final = (
    "core.hooksPath=/dev/null",
    "core.fsmonitor=false",
    "submodule.recurse=false",
    "fetch.recurseSubmodules=false",
    "push.recurseSubmodules=no",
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
_REFUSED: Final = re.compile(
    r"Authentication failed|could not read (Username|Password)|Permission denied|not found"
    r"|does not appear to be a git repo|returned error: 40[134]|Host key verification|certificate"
    r"|does not exist|Authorization error|mismatched algorithms"
)


class GitFailed(Exception):
    """A git command failed. The text is its error, on one line and without secrets."""


async def git(
    git_dir: Path | None,
    *args: str,
    tree: Path | None = None,
    env: Mapping[str, str] | None = None,
    stdin: bytes = b"",
    settings: Sequence[str] = (),
) -> str:
    """Run one command and return its output. Raises GitFailed, or SeatBlocked without git."""
    if shutil.which("git") is None:
        raise SeatBlocked("a workspace needs git", fix="install git on this node")
    inherited = {k: v for k, v in child_environment("all").items() if not _DROPPED.fullmatch(k)}
    places = {"GIT_DIR": git_dir, "GIT_WORK_TREE": tree}
    located = {name: str(path) for name, path in places.items() if path is not None}
    ended = await run_process(
        ["git", *(word for one in (*_SETTINGS, *settings) for word in ("-c", one)), *args],
        {**inherited, **_VARIABLES, **located, "PATH": absolute_path(), **(env or {})},
        tree or Path("/"),
        timeout_s=TIMEOUT_S,
        head=MAX_OUTPUT_BYTES,
        stdin=stdin,
    )
    if ended.code is None:
        raise GitFailed(f"git {args[0]} did not end within {TIMEOUT_S:.0f} s")
    if ended.code != 0 and "certificate" in ended.stderr:
        # Only now, because the variable would override `http.sslCAInfo` in git's configuration.
        trust = network.trust_for_programs({**inherited, **(env or {})})
        if "GIT_SSL_CAINFO" in trust:
            env = {**(env or {}), **trust}
            return await git(git_dir, *args, tree=tree, env=env, stdin=stdin, settings=settings)
    if ended.code != 0:
        said = " ".join(redacted(ended.stderr).split())
        raise GitFailed(f"git {args[0]}: {said[:300] or f'exit {ended.code}'}")
    if ended.dropped:
        raise GitFailed(f"git {args[0]} printed more than {MAX_OUTPUT_BYTES} bytes")
    return os.fsdecode(ended.stdout).strip()


def fetch_failed(url: str, error: GitFailed) -> SeatBlocked:
    """A refusal is a wrong set-up, and anything else an outage."""
    fix = "check `workspace.repo` and `workspace.token`, or the node's SSH key"
    refused = _REFUSED.search(str(error)) is not None
    return SeatBlocked(f"cannot fetch {url} ({error})", fix=fix if refused else "")

"""Remembers the base branch of a person's own checkout, if `workspace` names none.

The default branch of such a repository is whichever its owner has checked out. Without this, the
agents' base would change with each `git switch`.
"""

import os
import re
import shutil
from contextlib import suppress
from pathlib import Path
from typing import Final

from crewlet.agents.workspaces.clone import HEADS, BareClone
from crewlet.agents.workspaces.git import GitFailed, fetch_failed, git
from crewlet.common import disk

BASES_FOLDER: Final = "bases"


def kept_base(clone: BareClone) -> str:
    """Return the remembered base branch, or '' if there is none yet."""
    with suppress(FileNotFoundError):
        return os.fsdecode(_file_of(clone).read_bytes())
    return ""


async def keep_base(url: str, clone: BareClone, known: str = "") -> str:
    """Return the base branch, or '' if there is none, and remember it.

    It is `known` if given, else the remembered one, else the one found now. Raises SeatBlocked and
    OSError.
    """
    found = known or kept_base(clone) or await find_base(url, clone)
    if found != kept_base(clone):
        _file_of(clone).parent.mkdir(exist_ok=True)
        _file_of(clone).write_bytes(os.fsencode(found))
        disk.flush_named(_file_of(clone))
    return found


async def find_base(url: str, clone: BareClone) -> str:
    """Return the branch that the clone was made from, or else the repository's current one.

    Returns '' if the repository has neither.
    """
    try:
        remote_refs = await git(None, "ls-remote", "--symref", "--", url)
    except GitFailed as error:
        raise fetch_failed(url, error) from None
    cloned = ""
    with suppress(FileNotFoundError):
        cloned = os.fsdecode((clone.path / "HEAD").read_bytes())
    heads = (re.match(r"ref: refs/heads/(?!crewlet/)(\S+)", text) for text in (cloned, remote_refs))
    return next((head[1] for head in heads if head and HEADS + head[1] in remote_refs.split()), "")


def copy_bases(data: Path, to: Path) -> None:
    """Let a node on the data folder `to` work on the same bases."""
    with suppress(FileNotFoundError):
        shutil.copytree(data / BASES_FOLDER, to / BASES_FOLDER)


def _file_of(clone: BareClone) -> Path:
    """The file with the base's name. It is outside `workspaces/`, which is only a cache."""
    return clone.path.parents[2] / BASES_FOLDER / clone.path.stem

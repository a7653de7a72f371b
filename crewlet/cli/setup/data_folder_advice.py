"""Warns if the data folder's path could break a repository's tests, and says how to move it.

Agents' checkouts lie below that folder, and some tools skip or misread certain folder names.
"""

import os
import re
import shlex
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from typing import Final

from crewlet.cli.setup.local_repository import git_output

GUIDE: Final = "docs/reference/workspaces.md#the-place-of-the-checkouts"

_PLAIN: Final = re.compile(r"(?!node_modules$)\w[\w.-]*", re.ASCII)
"""A folder name that troubles no tool: ASCII, no space, not hidden and not `node_modules`."""


def unusual_names(path: Path) -> list[str]:
    """Return the folders of the real path that a tool may skip, refuse or misread."""
    return [name for name in path.resolve().parts[1:] if not _PLAIN.fullmatch(name)]


@contextmanager
def temporary_data(names: Sequence[str]) -> Iterator[Path]:
    """Yield an empty folder whose path has these unusual names, and no others.

    A copy of the node's whole path would be too long for a test's socket."""
    parents = (tempfile.gettempdir(), "/tmp")  # noqa: S108 - the parent of a private folder
    plain = (one for one in parents if os.access(one, os.W_OK) and not unusual_names(Path(one)))
    with tempfile.TemporaryDirectory(
        prefix="doctor-", dir=next(plain, None), ignore_cleanup_errors=True
    ) as top:
        data = Path(top, *names)
        data.mkdir(mode=0o700, parents=True, exist_ok=True)
        yield data


def how_to_move(data: Path, company: Path) -> str:
    """Return advice on how to move the `data` folder of the company in `company` to a plain path.

    It leaves a link at the old path, so that no command or client starts an empty company there.
    """
    data = data.resolve()
    company = company.resolve()
    parents = (one for one in (*data.parents, Path.home()) if _may_hold_data(one, company))
    # Another volume may be too small, or end with its container.
    parents = (one for one in parents if _volume(one) == _volume(data) == _volume(data.parent))
    if company.is_relative_to(data) or (new_parent := next(parents, None)) is None:
        return f"move the whole data folder to a plain path, as {GUIDE} describes"
    name = "-".join([*re.findall(r"[A-Za-z0-9]+", company.name), "data"])
    old, new = (shlex.quote(str(one)) for one in (data, _unused(new_parent / name)))
    move = f"mv {old} {new} && ln -s {new} {old}"
    ignore = f"If .gitignore has `{data.name}/`, write `{data.name}`, which also matches the link"
    if not data.exists():  # a node may have made it by the time that the advice is followed
        return f"while no node runs, run `mkdir -pm 700 {old} && {move}`. {ignore}"
    return (
        f"stop the node or uninstall its service, run `{move}`, start it again, and answer the "
        "items that wait. That keeps all data; `--data` with a new folder would not. "
        f"{ignore} ({GUIDE})"
    )


def about_a_checkout(top: Path, data: Path, repo: str) -> Iterator[str]:
    """Yield the advice for a data folder inside the checkout `top`. `repo` is `init`'s option."""
    yield (
        f"{data} is inside your checkout: a test runner such as Vitest will also run the agents' "
        "unfinished tests there, and `git clean -dX` deletes the company's data"
    )
    if data.exists():
        yield f"It has data already, so keep it, and exclude it in your test runner ({GUIDE})"
        return
    while outer := git_output(top.parent, "rev-parse", "--show-toplevel"):
        if Path(outer) not in top.parents:
            break
        top = Path(outer)
    outside = os.path.relpath(_unused(top.parent / f"{top.name}-company"))
    yield (
        "Before the first `crewlet up`, better use a folder outside it: run "
        f"`{shlex.join(['crewlet', 'init', outside, '--repo', repo])}`, delete this company.yaml, "
        "and take the new lines out of .env and .gitignore"
    )


def _may_hold_data(folder: Path, company: Path) -> bool:
    """Whether `folder` can take the data: it is plain, writable, and outside git and `company`.

    Git would not ignore the data there, and a company's folder often becomes a repository.
    """
    in_git = any((one / ".git").exists() for one in (folder, *folder.parents))
    is_shared = in_git or folder.is_relative_to(company)
    return not is_shared and not unusual_names(folder) and os.access(folder, os.W_OK)


def _volume(path: Path) -> int:
    return next(one for one in (path, *path.parents) if one.exists()).stat().st_dev


def _unused(path: Path) -> Path:
    paths = (Path(f"{path}-{number}") if number > 1 else path for number in count(1))
    return next(one for one in paths if not os.path.lexists(one))

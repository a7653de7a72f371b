"""Compares the company file on disk with a text, and replaces it in one step.

A single node starts from this file. So a change made while it runs must be written back, or a
restart would undo it.
"""

import codecs
import os
from contextlib import suppress
from pathlib import Path

from crewlet.common import disk
from crewlet.company.problems import Report
from crewlet.company.yaml import read_source


def is_writable(path: Path) -> bool:
    target = path.resolve()
    return target.is_file() and all(os.access(one, os.W_OK) for one in (target, target.parent))


def restart_warning(path: Path) -> str:
    """Return the warning for a change that was not written to the node's company file."""
    return (
        f"A restart will undo this change, because the node starts with {path}, and the change is "
        "not written there. To keep it, make the same change in that file; "
        "`crewlet revision show` prints the active text."
    )


def has_text(path: Path, text: str) -> bool:
    stored = read_source(path, Report(""))
    return stored is not None and stored.removeprefix(codecs.BOM_UTF8) == text.encode()


def has_lines(path: Path, text: str) -> bool:
    """Like `has_text`, but ignore the kind of line ends, which `crewlet apply` may change."""
    stored = read_source(path, Report("")) if path.is_file() else None
    return (stored or b"").removeprefix(codecs.BOM_UTF8).splitlines() == text.encode().splitlines()


def replace_text(path: Path, old: str, new: str) -> None:
    """Replace the file's text `old` by `new`, and keep its links, mode, owner and byte order mark.

    Raises OSError, also if it no longer has the text `old`. The file is then unchanged.
    """
    target = path.resolve()
    status = target.stat()
    with target.open("rb") as file:
        bom = codecs.BOM_UTF8 * (file.read(len(codecs.BOM_UTF8)) == codecs.BOM_UTF8)
    with disk.replacing(target) as out:
        out.write(bom + new.encode())
        with suppress(PermissionError):
            os.fchown(out.fileno(), status.st_uid, status.st_gid)
        os.fchmod(out.fileno(), status.st_mode & 0o7777)
        if not has_text(target, old):
            raise OSError("it was edited in the meantime")

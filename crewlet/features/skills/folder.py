"""Reads a folder of skills, and names the files of an export."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Final

from msgspec import Struct

from crewlet.features.pages.folder import page_file
from crewlet.features.pages.folder.page_file import BadFile
from crewlet.features.pages.folder.scan import MAX_FILE_BYTES
from crewlet.features.skills import skill_file
from crewlet.features.skills.skill_file import BadSkill

SKILL_MD: Final = "SKILL.md"

_PART: Final = r"[^./\\:\s][^/\\:]{0,99}"
_PATH: Final = re.compile(rf"({_PART}/)*{_PART}\.(md|markdown)", re.I)


class LocalSkill(Struct, frozen=True, kw_only=True):
    """`texts` has the Markdown files by their paths in the skill's folder, SKILL.md first."""

    path: Path
    name: str = ""
    texts: dict[str, str] = {}
    skipped: tuple[str, ...] = ()
    problem: str = ""


def is_reference(path: str) -> bool:
    """Whether the path names another Markdown file, and stays inside the skill's folder."""
    return _PATH.fullmatch(path) is not None and path.lower() != SKILL_MD.lower()


def file_of(title: str, id: str, taken: Collection[str]) -> str:
    """The file of a page below a skill. An imported page has the title `SKILL/PATH`."""
    plain = re.sub(r"[^\w-]+", "-", title.removesuffix(".md")).strip("-")[:60]
    choices = (title.partition("/")[2], f"references/{plain}.md")
    free = (one for one in choices if is_reference(one) and one not in taken)
    return next(free, f"references/{id}.md")


def skills_in(root: Path, encoding: str = "utf-8") -> Iterator[LocalSkill]:
    """Yield each folder with a SKILL.md. Links to folders and hidden folders are not entered."""
    for folder, below, names in os.walk(root):
        main = next((name for name in sorted(names) if name.lower() == SKILL_MD.lower()), None)
        below[:] = [] if main else sorted(name for name in below if not name.startswith("."))
        if main:
            try:
                yield _read(Path(folder), main, encoding)
            except BadSkill as error:
                yield LocalSkill(path=Path(folder), problem=str(error))


def _read(folder: Path, main: str, encoding: str) -> LocalSkill:
    text = _text(folder, main, encoding)
    try:
        name = skill_file.parse(text).name
    except BadSkill as error:
        raise BadSkill(f"{main}: {error}") from None
    texts, skipped = {SKILL_MD: text}, []
    for path in sorted(folder.rglob("*")):
        relative = path.relative_to(folder).as_posix()
        if relative == main or "/." in f"/{relative}" or (path.is_dir() and not path.is_symlink()):
            continue
        if is_reference(relative) and path.is_file() and not path.is_symlink():
            texts[relative] = _text(folder, relative, encoding)
        else:
            skipped.append(relative)
    return LocalSkill(path=folder, name=name, texts=texts, skipped=tuple(skipped))


def _text(folder: Path, relative: str, encoding: str) -> str:
    path = folder / relative
    if path.is_symlink() or not path.is_file():
        raise BadSkill(f"{relative}: it is not a plain file")
    try:
        if path.stat().st_size > MAX_FILE_BYTES:
            raise BadFile(1, "a page holds at most 1 MiB")
        return page_file.decode(path.read_bytes(), encoding)
    except BadFile as error:
        raise BadSkill(f"{relative}: line {error.line}: {error}") from None
    except OSError as error:
        raise BadSkill(f"{relative}: {error.strerror}") from None

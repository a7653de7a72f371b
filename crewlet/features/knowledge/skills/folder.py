"""Reads a folder of skills, and names the files of an export."""

import os
import re
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Final

from msgspec import Struct, structs

from crewlet.features.knowledge.pages.folder import page_file
from crewlet.features.knowledge.pages.folder.page_file import BadFile
from crewlet.features.knowledge.pages.folder.scan import MAX_FILE_BYTES
from crewlet.features.knowledge.skills import skill_file
from crewlet.features.knowledge.skills.skill_file import BadSkill

SKILL_MD: Final = "SKILL.md"

_SKIPPED_FOLDERS: Final = (".git", ".crewlet", ".venv", ".tox", ".cache")
"""Folders that are not searched. They hold the files of others, such as a seat's checkouts."""

_HIDDEN_FOLDER: Final = re.compile(r"/\.[^/]++(?!/skills?/)")
"""A hidden folder, unless it is a program's place for skills, such as `.claude/skills`."""

_PART: Final = r"[^./\\:\s][^/\\:]{0,99}"
_PATH: Final = re.compile(rf"({_PART}/)*{_PART}\.(md|markdown)", re.I)
"""A relative path of a Markdown file, with no part that is hidden or leads upwards."""


class LocalSkill(Struct, frozen=True, kw_only=True):
    """`texts` has the Markdown files by their paths in the skill's folder, SKILL.md first."""

    path: Path
    name: str = ""
    texts: dict[str, str] = {}
    skipped: tuple[str, ...] = ()
    problem: str = ""
    left_out: str = ""
    """Why the import only mentions the skill and does not store it, although it may be valid."""


def is_reference(path: str) -> bool:
    """Whether the path names another Markdown file, and stays inside the skill's folder."""
    return _PATH.fullmatch(path) is not None and path.lower() != SKILL_MD.lower()


def file_of(title: str, id: str, taken: Collection[str]) -> str:
    """Return the path to which a page below a skill is exported, avoiding the paths in `taken`.

    An imported page has the title `SKILL/PATH`, and gets that path again.
    """
    plain = re.sub(r"[^\w-]+", "-", title.removesuffix(".md")).strip("-")[:60]
    choices = (title.partition("/")[2], f"references/{plain}.md")
    free = (one for one in choices if is_reference(one) and one not in taken)
    return next(free, f"references/{id}.md")


def skills_in(root: Path, encoding: str = "utf-8") -> Iterator[LocalSkill]:
    """Yield the skills below `root`: each folder with a SKILL.md.

    Installers link or copy a skill to several places, so equal copies are yielded once. A skill in
    a hidden folder is marked `left_out`, unless all are hidden or it is in a place like
    `.claude/skills`. There it is left out only if it differs from another of the same name.
    """
    found = {
        f"/{one.path.relative_to(root)}/".removeprefix("/./"): one for one in _walk(root, encoding)
    }
    are_all_hidden = all(map(_HIDDEN_FOLDER.search, found))
    first_by_name: dict[str, LocalSkill] = {}
    # Visible skills come first, then those in places like `.claude/skills`, then hidden ones.
    for relative_path in sorted(
        found, key=lambda one: (bool(_HIDDEN_FOLDER.search(one)), "/." in one)
    ):
        skill = found[relative_path]
        namesake = first_by_name.setdefault(skill.name or relative_path, skill)
        if namesake is not skill and namesake.texts == skill.texts:
            continue
        if _HIDDEN_FOLDER.search(relative_path) and not are_all_hidden:
            skill = structs.replace(skill, left_out=f"it is hidden; import {skill.path} by name")
        elif namesake is not skill and "/." in relative_path:
            skill = structs.replace(skill, left_out=f"{skill.path} differs from {namesake.path}")
        yield skill


def _walk(root: Path, encoding: str) -> Iterator[LocalSkill]:
    """Yield each skill below `root`, including broken ones.

    A skill's own folder is not searched.
    """
    for top, below, names in os.walk(root, followlinks=True):
        folder = Path(top)
        main = next((name for name in sorted(names) if name.lower() == SKILL_MD.lower()), None)
        below[:] = [] if main else sorted(one for one in below if _should_search(folder / one))
        if main:
            try:
                yield _read(folder, main, encoding)
            except BadSkill as error:
                yield LocalSkill(path=folder, problem=str(error))
        elif folder == root or folder.name == "skills":
            for path in (folder / name for name in names if not os.access(folder / name, os.F_OK)):
                yield LocalSkill(path=path, left_out=f"the link {path} leads nowhere")


def _should_search(folder: Path) -> bool:
    """Whether to search a subfolder.

    A link is followed only to a skill or a folder of skills, and never in a circle.
    """
    if not folder.is_symlink():
        return folder.name not in _SKIPPED_FOLDERS
    if folder.resolve() in (parent.resolve() for parent in folder.parents):
        return False
    return any(any(folder.glob(f"{depth}[Ss][Kk][Ii][Ll][Ll].md")) for depth in ("", "*/"))


def _read(folder: Path, main: str, encoding: str) -> LocalSkill:
    """Read the skill in `folder`, whose SKILL.md is spelled `main`. Raises BadSkill."""
    text = _text(folder, main, encoding)
    try:
        name = skill_file.parse(text).name
    except BadSkill as error:
        raise BadSkill(f"{main}: {error}") from None
    texts = {SKILL_MD: text}
    skipped = []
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

"""Reads a folder of Markdown files as a tree of pages, and collects everything that is wrong."""

import unicodedata
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Final

from msgspec import Struct, field

from crewlet.features.knowledge.pages import names
from crewlet.features.knowledge.pages.folder import page_file
from crewlet.features.knowledge.pages.folder.file_names import INDEX_STEMS, SUFFIXES
from crewlet.features.knowledge.pages.folder.page_file import BadFile
from crewlet.features.knowledge.pages.folder.state import digest_of
from crewlet.storage.statelog.domain import Rejected

MAX_FILE_BYTES: Final = 5 * names.MAX_BODY_BYTES
"""A larger file is not read: it is too large in any encoding."""


class Local(Struct, frozen=True, kw_only=True):
    """One page in the folder: a Markdown file, or a subfolder that has no file of its own.

    - `path` is relative to the scanned folder, such as `api/setup.md`.
    - `base_path` is the path without a suffix, such as `api/setup`.
    - `parent` is the base path of the page above it, such as `api`, or '' at the top.
    - `body` is the page's text, or None for a subfolder.
    - `digest` is a digest of the file's bytes.
    - `fields` has crewlet's keys of the front matter, and `lines` has the line number of each.
    - `notes` are warnings for the user.
    """

    path: str
    base_path: str
    parent: str
    title: str
    body: str | None = None
    digest: str = ""
    fields: Mapping[str, str] = field(default_factory=dict)
    lines: Mapping[str, int] = field(default_factory=dict)
    notes: tuple[str, ...] = ()
    retitled: bool = False
    dead_links: tuple[str, ...] = ()

    def at(self, key: str) -> str:
        """Return `PATH:LINE` for a key of the front matter, for an error message."""
        return f"{self.path}:{self.lines.get(key, 1)}" if self.body is not None else self.path


class Scan:
    """The pages in the folder `root`, which is read when this object is created.

    The argument `base_paths` has the `Local.base_path` of each page in the last import or export.

    - `pages` has the pages, parents before their children. Their titles may repeat.
    - `skipped` maps each other path to the reason why it is no page.
    - `problems` has the errors.
    """

    def __init__(
        self,
        root: Path,
        encoding: str = "utf-8",
        *,
        ignore_keys: Collection[str] = (),
        base_paths: Collection[str] = (),
    ) -> None:
        self._root = root
        self._encoding = encoding
        self._ignore_keys = ignore_keys
        self._base_paths = base_paths
        self.problems: list[str] = []
        self.skipped: dict[str, str] = {}
        self.pages = self._pages_below("", *self._entries(root), depth=1)
        self._check_unique()

    def _relative(self, path: Path) -> str:
        return path.relative_to(self._root).as_posix()

    def _entries(self, folder: Path) -> tuple[list[Path], list[Path]]:
        """Return the Markdown files and the subfolders of a folder. Hidden ones are ignored."""
        files = []
        folders = []
        try:
            entries = sorted(path for path in folder.iterdir() if not path.name.startswith("."))
        except OSError as error:
            self.problems.append(f"{self._relative(folder)}/: {error.strerror}")
            entries = []
        for path in entries:
            if path.is_symlink():
                self.skipped[self._relative(path)] = "a symbolic link"
            elif path.is_dir():
                folders.append(path)
            elif path.is_file() and path.suffix.lower() in SUFFIXES:
                files.append(path)
            else:
                self.skipped[self._relative(path)] = "not a Markdown file"
        return files, folders

    def _pages_below(
        self, parent: str, files: list[Path], folders: list[Path], *, depth: int
    ) -> list[Local]:
        """Return the pages for these files and folders, and for all below them.

        A file `api.md` beside a folder `api/` is that folder's page.
        """
        if depth > names.MAX_DEPTH and files:
            problem = f"pages can be nested at most {names.MAX_DEPTH} levels deep"
            self.problems.append(f"{self._relative(files[0])}: {problem}")
        pages = []
        file_stems = set()
        for path in files:
            own_base_path = path if path.stem in file_stems else path.with_suffix("")
            pages.append(self._file(path, own_base_path, parent))
            file_stems.add(own_base_path.name)
        for folder in folders:
            subfolder_files, subfolders = self._entries(folder)
            index = None if folder.name in file_stems else self._index_file(folder, subfolder_files)
            base_path = self._relative(folder)
            subfolder_files = [path for path in subfolder_files if path != index]
            children = self._pages_below(base_path, subfolder_files, subfolders, depth=depth + 1)
            if index is not None:
                pages.append(self._file(index, folder, parent))
            elif children and folder.name not in file_stems:
                title = self._title(_name(folder), f"{base_path}/")
                pages.append(
                    Local(path=f"{base_path}/", base_path=base_path, parent=parent, title=title)
                )
            pages += children
        return pages

    def _index_file(self, folder: Path, files: list[Path]) -> Path | None:
        """Return the file inside a folder that is the folder's own page, or None.

        That is an index file, or else a file named like the folder that was not a page of its own
        before.
        """
        namesakes = (
            path
            for path in files
            if names.canonical(path.stem) == names.canonical(folder.name)
            and self._relative(path.with_suffix("")) not in self._base_paths
        )
        indexes = (path for path in files if path.stem.lower() in INDEX_STEMS)
        return next(indexes, None) or next(namesakes, None)

    def _file(self, path: Path, base_path: Path, parent: str) -> Local:
        """Read one file as a page. An error goes to `problems`, and is not raised."""
        relative = self._relative(path)
        data = b""
        parsed = page_file.PageFile({}, {}, "")
        try:
            with path.open("rb") as file:
                data = file.read(MAX_FILE_BYTES + 1)
            if len(data) > MAX_FILE_BYTES:
                raise BadFile(1, "a page holds at most 1 MiB; split it into several pages")
            parsed = page_file.parse(page_file.decode(data, self._encoding), self._ignore_keys)
            names.checked_body(parsed.body)
        except BadFile as error:
            self.problems.append(f"{relative}:{error.line}: {error}")
        except Rejected as error:
            self.problems.append(f"{relative}:1: {error}")
        except OSError as error:
            self.problems.append(f"{relative}: {error.strerror}")
        title = parsed.fields.get("title") or _name(base_path)
        return Local(
            path=relative,
            base_path=self._relative(base_path),
            parent=parent,
            title=self._title(title, f"{relative}:{parsed.lines.get('title', 1)}"),
            body=parsed.body,
            digest=digest_of(data),
            fields=parsed.fields,
            lines=parsed.lines,
            notes=parsed.warnings,
        )

    def _title(self, text: str, where: str) -> str:
        """Return the checked title. For an invalid one, note the problem and return `where`."""
        try:
            return names.checked_title(text)
        except Rejected as error:
            self.problems.append(f"{where}: {error}")
            return where

    def _check_unique(self) -> None:
        """Note files that share an id or a base path, and names that are not UTF-8."""
        first: dict[tuple[str, str], Local] = {}
        for page in self.pages:
            id = page.fields.get(page_file.ID, "")
            if any("\ud800" <= char <= "\udfff" for char in page.path):
                self.problems.append(f"{page.path!a}: the name is not UTF-8; rename the file")
            elif id and (other := first.setdefault(("id", id), page)) != page:
                self.problems.append(
                    f"{page.at(page_file.ID)}: {other.path} has the same {page_file.ID}; "
                    "delete that line from the copy"
                )
            elif (other := first.setdefault(("base path", page.base_path), page)) != page:
                self.problems.append(f"{page.path}: only the suffix differs from {other.path}")


def _name(path: Path) -> str:
    """Return the file's name in NFC, because macOS writes accents as separate characters."""
    return unicodedata.normalize("NFC", path.name)

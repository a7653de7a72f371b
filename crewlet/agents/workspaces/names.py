"""Names the node's folders for each repository, so that they are found again after a move.

A repository's clone, its checkouts and the file that remembers its base branch have the digest of
its URL in their names. The URL of a repository on this machine is a path, which changes when the
company's folder is moved. So `repositories.json` stores each name with the repository's path
relative to the company's folder. After a move, the repository at the same relative path keeps that
name.

No folder is renamed, because programs and installed packages know their checkout by its path.
"""

import hashlib
import os
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec
from msgspec import Struct

from crewlet.agents.workspaces.bases import BASES_FOLDER
from crewlet.agents.workspaces.checkout import SAVED
from crewlet.agents.workspaces.git import folder_of
from crewlet.common import disk

FILE: Final = "repositories.json"


class Location(Struct, frozen=True):
    """Where a repository was last seen. `relative` is its path from the company's folder."""

    url: str
    relative: str


class _Origin(Struct):
    url: str


class _Record(Struct):
    """The part of a checkout's record that is read here."""

    origin: _Origin


class RepositoryNames:
    """The names in the `data` folder of the company in `folder`. Only `keep` writes."""

    def __init__(self, data: Path, folder: Path) -> None:
        self._data = data.resolve()
        self._folder = folder.resolve()
        self._file = self._data / BASES_FOLDER / FILE
        self._stored: dict[str, Location] | None = None
        with suppress(OSError, msgspec.MsgspecError):
            self._stored = msgspec.json.decode(self._file.read_bytes(), type=dict[str, Location])
        self._known = dict(self._in_checkouts() if self._stored is None else self._stored)

    def name_of(self, url: str) -> str:
        if folder_of(url) is None:
            return digest(url)
        known = self._known.items()
        here = self._location(url)
        same = [name for name, one in known if one.url == url]
        moved = [name for name, one in known if here and one.relative == here.relative]
        if found := same or moved:
            return found[0]
        name = digest(url)
        while name in self._known:  # a repository that has moved away from this path
            name = digest(name)
        return name

    def portable_name(self, url: str) -> str:
        """Return a name made from the repository's path relative to the company's folder.

        Unlike `name_of`, it stays the same after a move even without `repositories.json`.
        """
        return f"at-{digest(os.path.relpath(folder_of(url) or url, self._folder))}"

    def url_named(self, name: str) -> str:
        """Return the present URL of a repository on this machine, or '' for any other name."""
        return self._known[name].url if name in self._known else ""

    def clone_path(self, url: str) -> Path:
        return clone_path(self._data, self.name_of(url))

    def keep(self, urls: Collection[str]) -> None:
        """Note where the company's repositories are now. Raises OSError."""
        found = [here for url in dict.fromkeys(urls) if (here := self._location(url))]
        if self._stored is None:
            self._claim_only_base(found)
        # Repositories whose URL is unchanged come first, which updates their relative paths. A new
        # repository at one of the old relative paths would otherwise take that one's name.
        stayed = {one.url for one in self._known.values()}
        for here in sorted(found, key=lambda one: one.url not in stayed):
            self._known[self.name_of(here.url)] = here
        if found and self._known != self._stored:
            self._file.parent.mkdir(exist_ok=True)
            with disk.replacing(self._file) as file:
                file.write(msgspec.json.encode(self._known))
            self._stored = dict(self._known)

    def _location(self, url: str) -> Location | None:
        """None for a remote repository, and for one that is not there."""
        path = folder_of(url)
        if path is None or not path.exists():
            return None
        return Location(url, os.path.relpath(path, self._folder))

    def _in_checkouts(self) -> Iterator[tuple[str, Location]]:
        """Without `repositories.json`, learn from the checkouts where the repositories were.

        Each borrows its objects by an absolute path, which shows where the data folder was.
        """
        to_company = os.path.relpath(self._folder, self._data)
        for file in self._data.glob("workspaces/seats/*/*.json"):
            with suppress(OSError, msgspec.MsgspecError, IndexError):
                url = msgspec.json.decode(file.read_bytes(), type=_Record).origin.url
                checkout = file.with_suffix(SAVED if file.with_suffix(SAVED).exists() else "")
                borrowed = (checkout / ".git/objects/info/alternates").read_bytes()
                old_data = Path(os.fsdecode(borrowed).strip()).parents[3]
                if path := folder_of(url):
                    relative = os.path.relpath(path, old_data / to_company)
                    yield file.stem.rpartition("-")[2], Location(url, relative)

    def _claim_only_base(self, found: Collection[Location]) -> None:
        """Match the only base branch file without a repository to the only repository without one.

        Without `repositories.json` and without a checkout, nothing else says that they belong
        together. The base would otherwise become whichever branch the repository's owner has
        checked out.
        """
        bases = {path.name for path in self._file.parent.glob("*") if "." not in path.name}
        names = {self.name_of(one.url): one for one in found}
        unclaimed = bases - names.keys() - self._known.keys()
        lacking = [one for name, one in names.items() if name not in bases | self._known.keys()]
        if len(unclaimed) == len(lacking) == 1:
            self._known[unclaimed.pop()] = lacking[0]


def clone_path(data: Path, name: str) -> Path:
    return data / "workspaces" / "clones" / f"{name}.git"


def digest(text: str) -> str:
    return hashlib.sha256(text.encode("utf-8", "replace")).hexdigest()[:10]

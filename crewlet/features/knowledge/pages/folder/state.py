"""The file in a folder that remembers each page as it was at the last import or export."""

import hashlib
from collections.abc import Collection
from pathlib import Path
from typing import Final

import msgspec
from msgspec import Struct, field

from crewlet.common import disk
from crewlet.features.knowledge.pages.folder.file_names import is_inside

NAME: Final = ".crewlet-pages.json"


class FolderRefused(Exception):
    """Nothing was changed. Each problem names a file."""

    def __init__(self, *problems: str) -> None:
        super().__init__("\n".join(problems))
        self.problems = problems


class Content(Struct, frozen=True, kw_only=True):
    """What a file can say about a page. `parent` is an id; "" means none."""

    title: str
    parent: str
    owner: str
    review_by: str
    body: str

    @property
    def digest(self) -> str:
        return digest_of(msgspec.json.encode(self))


class Remote(Struct, frozen=True, kw_only=True):
    """A page as the node has it."""

    id: str
    version: int
    by: str
    trashed: bool
    content: Content


class SyncedPage(Struct, frozen=True, kw_only=True):
    """One page and its file, as they were at the last import or export.

    - `base_path` is `path` without its suffix. It is also the folder of the pages below this one.
    - `file` is the digest of the file's bytes, or '' for a folder without a file.
    - `content` is the digest of the page's `Content`.
    """

    path: str
    base_path: str = field(name="place")
    title: str
    version: int
    file: str
    content: str


class State(Struct, kw_only=True):
    """The content of the state file. `pages` is by page id."""

    space: str = ""
    pages: dict[str, SyncedPage] = field(default_factory=dict)

    def about(self, space: str, ids: Collection[str]) -> State:
        """Return this state, or an empty one if it is about another space or company.

        `ids` are the space's pages. If the state has none of them, it is from another company.
        """
        same = self.space == space and any(id in ids for id in self.pages)
        return self if same else State(space=space)


def digest_of(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:32]


def load(folder: Path) -> State:
    """Read the folder's state, which is empty if it has no file. Raises FolderRefused."""
    path = folder / NAME
    remedy = "restore it, or delete it and compare the files with the pages yourself"
    try:
        state = msgspec.json.decode(path.read_bytes(), type=State)
    except FileNotFoundError:
        return State()
    except (OSError, ValueError) as error:
        raise FolderRefused(f"{path}: cannot be read ({error}); {remedy}") from None
    if not all(is_inside(page.path) and is_inside(page.base_path) for page in state.pages.values()):
        raise FolderRefused(f"{path}: names a file outside the folder; {remedy}")
    return state


def save(folder: Path, state: State) -> None:
    write_file(
        folder / NAME, msgspec.json.format(msgspec.json.encode(state, order="sorted")) + b"\n"
    )


def write_file(path: Path, data: bytes) -> None:
    """Replace a file in one step, unless it has these bytes already."""
    if path.is_file() and path.read_bytes() == data:
        return
    path.parent.mkdir(parents=True, exist_ok=True)
    # Durable, because an import would take an emptied file for an edit.
    with disk.replacing(path, mode=0o666) as file:
        file.write(data)

"""Decides what an import does with each file.

It compares the file and its page with their state at the last import or export. If only the file
has changed, the page is updated. If only the page has, the file is skipped. If both have, the
import is refused, unless it is forced.
"""

from collections.abc import Collection, Mapping
from typing import Literal

from msgspec import Struct
from msgspec.structs import replace

from crewlet.features.knowledge.pages import names
from crewlet.features.knowledge.pages.folder.page_file import ID
from crewlet.features.knowledge.pages.folder.scan import Local
from crewlet.features.knowledge.pages.folder.state import (
    Content,
    FolderRefused,
    Remote,
    State,
    SyncedPage,
)


class Step(Struct, frozen=True):
    """What to do with one file. `remote` is its page, if there is one.

    `content.parent` is the parent's id, or `placeholder(base_path)` if that page is yet to be
    created.
    """

    action: Literal["create", "update", "unchanged", "skip"]
    local: Local
    content: Content
    remote: Remote | None = None
    note: str = ""


def placeholder(base_path: str) -> str:
    """Return what stands for the id of a page that this import has yet to create."""
    return f"new:{base_path}"


class _Problem(Exception):
    """One file cannot be imported. The message says why, and what to do."""

    pass


class ImportSteps:
    """Works out an import when it is created, or raises FolderRefused with all its problems.

    `steps` has parents before their children.
    """

    def __init__(
        self,
        files: list[Local],
        pages: Mapping[str, Remote],
        state: State,
        seats: Collection[str],
        *,
        force: bool = False,
    ) -> None:
        self._pages = pages
        self._state = state
        self._seats = seats
        self._force = force
        self._by_title = {
            names.canonical(page.content.title): id
            for id, page in pages.items()
            if not page.trashed
        }
        self._ids = self._identify(files)
        # A parent page's id or placeholder, by its base path; '' is the top.
        self._parents = {"": ""}
        self.steps: list[Step] = []
        problems = []
        for local in files:
            try:
                step = self._step(local)
            except _Problem as problem:
                problems.append(str(problem))
                self._parents[local.base_path] = self._ids.get(
                    local.base_path, placeholder(local.base_path)
                )
                continue
            self.steps.append(step)
            if step.action == "create":
                self._parents[local.base_path] = placeholder(local.base_path)
            elif step.remote is not None and not step.remote.trashed:
                self._parents[local.base_path] = step.remote.id
        if problems:
            raise FolderRefused(*problems)

    def _identify(self, files: list[Local]) -> dict[str, str]:
        """Map each file's base path to the id of its page, if it has one.

        The id in the front matter counts first, then the base path at the last import or export,
        and then the title. No page is given to two files.
        """
        by_base_path = {page.base_path: id for id, page in self._state.pages.items()}
        known = {*self._pages, *self._state.pages}
        ids = {one.base_path: id for one in files if (id := one.fields.get(ID, "")) in known}
        taken = set(ids.values())
        for by_title in (False, True):
            for one in files:
                key, index = (
                    (names.canonical(one.title), self._by_title)
                    if by_title
                    else (one.base_path, by_base_path)
                )
                if one.base_path not in ids and (id := index.get(key, "")) and id not in taken:
                    ids[one.base_path] = id
                    taken.add(id)
        return ids

    def _step(self, local: Local) -> Step:
        """Decide whether one file creates a page, updates it, or is left alone.

        `synced` records the file and its page as they were at the last import or export. Comparing
        with it shows which of the two has changed since. Raises _Problem if the import would undo a
        change of the page, unless it is forced, or if the file is not valid.
        """
        id = self._ids.get(local.base_path, "")
        page = self._pages.get(id)
        synced = self._state.pages.get(id)
        content = self._content(local, page)
        is_file_unchanged = synced is not None and (synced.file, synced.path) == (
            local.digest,
            local.path,
        )
        if id and (page is None or page.trashed):
            gone = "is in the trash" if page else "was purged or moved to another space"
            if is_file_unchanged:
                return Step("skip", local, content, page, f"the page {gone}")
            if not self._force:
                raise _Problem(
                    f"{local.path}: its page {id} {gone}; restore the page, delete the file, "
                    "or create it anew with --force"
                )
            page = None
        if page is None:
            return self._checked(Step("create", local, content))
        if local.body is None or content == page.content:
            return Step("unchanged", local, page.content, page)
        if not self._force and (synced is None or synced.content != page.content.digest):
            if is_file_unchanged or (synced is not None and synced.content == content.digest):
                note = f"the page is newer (version {page.version}); export to get it"
                return Step("skip", local, content, page, note)
            raise _Problem(_conflict(local, page, synced))
        if page.content.body and not (content.body.strip() or local.fields or self._force):
            raise _Problem(f"{local.path}: the file is empty; to empty its page too, use --force")
        return self._checked(Step("update", local, content, page))

    def _content(self, local: Local, page: Remote | None) -> Content:
        """Return what the file says the page should be.

        A key that it lacks keeps the page's value.
        """
        content = Content(
            title=local.title,
            parent=self._parents.get(local.parent, ""),
            owner="" if page is None else page.content.owner,
            review_by="" if page is None else page.content.review_by,
            body=local.body or "",
        )
        given = {key: local.fields[key] for key in ("owner", "review_by") if key in local.fields}
        return replace(content, **given)

    def _checked(self, step: Step) -> Step:
        """Return the step, or raise _Problem if its title is taken or its owner is wrong."""
        local = step.local
        content = step.content
        page = step.remote
        holder = self._by_title.get(names.canonical(content.title))
        if holder is not None and (page is None or holder != page.id):
            raise _Problem(
                f"{local.at('title')}: page {holder} has the title {content.title!r}; "
                "rename that page first, or choose another title"
            )
        same_owner = page is not None and page.content.owner == content.owner
        if content.owner and not same_owner and content.owner not in self._seats:
            raise _Problem(
                f"{local.at('owner')}: there is no seat {content.owner[:64]!r}; "
                f"the seats are {', '.join(sorted(self._seats)[:30])}; "
                "`--ignore-key owner` leaves the key in the text"
            )
        if content.review_by and not content.owner:
            raise _Problem(f"{local.at('review_by')}: review_by needs an `owner:` to wake")
        return step


def _conflict(local: Local, page: Remote, synced: SyncedPage | None) -> str:
    """Return the error for a file that would overwrite changes of its page."""
    if synced is None:
        return (
            f"{local.path}: the page {page.content.title!r} exists and differs, and this folder "
            f"has no record of it; see `crewlet page show {page.id}`, or overwrite it with --force"
        )
    return (
        f"{local.path}: both the file and the page have changed (version {synced.version} to "
        f"{page.version}, last by {page.by}); copy what `crewlet page diff {page.id} --from "
        f"{synced.version}` shows into the file, then import with --force"
    )

"""Decides which files an export writes and removes. It never loses a change to a file.

The folder's state has a `SyncedPage` for each page of the last import or export. Its `file` is the
digest of the file at that time, or '' if it had none, and its `content` that of the page. Comparing
them with today's digests shows which side has changed.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Literal

from msgspec import Struct

from crewlet.features.knowledge.pages import names
from crewlet.features.knowledge.pages.folder import page_file
from crewlet.features.knowledge.pages.folder.file_names import stem_for
from crewlet.features.knowledge.pages.folder.state import (
    FolderRefused,
    Remote,
    State,
    SyncedPage,
    digest_of,
)


class Step(Struct, frozen=True):
    """What an export does with the file `path` of the page `id`.

    - `synced` is what the folder's state file says about the page after the step.
    - `data` is the file's new content, for `write`.
    - `note` tells the user why the file is skipped or removed.
    """

    action: Literal["write", "unchanged", "skip", "remove"]
    path: str
    id: str
    synced: SyncedPage | None = None
    data: bytes = b""
    note: str = ""


def steps_to_export(
    root: Path, pages: Mapping[str, Remote], state: State, *, force: bool = False
) -> list[Step]:
    """Return the steps, removals first. Raises FolderRefused with every problem."""
    steps = []
    problems = []
    with_paths = list(_with_paths(pages, state))
    new_paths = {page.id: path for page, path, _ in with_paths}
    # Remove the files of pages that are gone, or that now have another path.
    for id, synced in state.pages.items():
        if not synced.file or new_paths.get(id) == synced.path:
            continue
        if (file_digest := _digest(root, synced.path)) is None:
            continue
        if file_digest == synced.file or (force and file_digest):
            steps.append(Step("remove", synced.path, id, note="its page has moved or is gone"))
        else:
            problems.append(
                f"{synced.path}: the file has changed, and its page was renamed, moved or trashed; "
                "move the file away, or delete it with --force"
            )
    removed = {step.path for step in steps}
    # Write the file of each page. `folders` has the base paths of the pages that have children.
    folders = {base_path.rpartition("/")[0] for _, _, base_path in with_paths}
    for page, path, base_path in with_paths:
        file_digest = None if path in removed else _digest(root, path)
        old = state.pages.get(page.id)
        if (
            old
            and file_digest is None
            and base_path in folders
            and _is_only_a_folder(page, base_path, old)
        ):
            steps.append(Step("unchanged", old.path, page.id, old))
            continue
        step = _step(
            page, path, base_path, old if old and old.path == path else None, file_digest, force
        )
        if isinstance(step, str):
            problems.append(f"{path}: {step}")
        else:
            steps.append(step)
    if problems:
        raise FolderRefused(*problems)
    return steps


def _is_only_a_folder(page: Remote, base_path: str, old: SyncedPage) -> bool:
    """Whether an import made the page for a folder without a file, and it has not changed."""
    return not old.file and (old.base_path, old.content) == (base_path, page.content.digest)


def _step(
    page: Remote,
    path: str,
    base_path: str,
    old: SyncedPage | None,
    file_digest: str | None,
    force: bool,
) -> Step | str:
    """Return the step for one page, or a text that says what prevents it.

    `old` is its record from the last import or export. `file_digest` is the result of `_digest` for
    its path.
    """
    content = page.content
    fields = {"title": content.title, page_file.ID: page.id}
    fields |= {"owner": content.owner} if content.owner else {}
    fields |= {"review_by": content.review_by} if content.review_by else {}
    data = page_file.render(fields, content.body).encode()
    synced = SyncedPage(
        path=path,
        base_path=base_path,
        title=content.title,
        version=page.version,
        file=digest_of(data),
        content=content.digest,
    )
    if file_digest == "":  # see `_digest`; None means that there is no file
        return "a folder, a file or a symbolic link is in the way; move it"
    if file_digest == synced.file:
        return Step("unchanged", path, page.id, synced)
    if file_digest is None or force:
        return Step("write", path, page.id, synced, data)
    if old is None:
        return "this file exists and is not from an export; move it, or overwrite it with --force"
    if old.content == content.digest:
        if file_digest == old.file:
            return Step("unchanged", path, page.id, old)
        return Step("skip", path, page.id, old, note="the file is newer; import it")
    if file_digest == old.file:
        return Step("write", path, page.id, synced, data)
    return (
        f"both the file and the page have changed; see `crewlet page diff {page.id} --from "
        f"{old.version}`, or overwrite the file with --force"
    )


def _digest(root: Path, path: str) -> str | None:
    """Return the digest of a file, None if it is missing, or "" if something else is in its way."""
    file = root / path
    for folder in Path(path).parents[:-1]:
        if (root / folder).is_symlink() or (root / folder).is_file():
            return ""
    if file.is_symlink() or (file.exists() and not file.is_file()):
        return ""
    return digest_of(file.read_bytes()) if file.exists() else None


def _with_paths(pages: Mapping[str, Remote], state: State) -> Iterator[tuple[Remote, str, str]]:
    """Yield each page outside the trash with its path and base path, parents first.

    The base path is the path without a suffix. A page keeps both unless it, or a page above it, was
    renamed or moved. If a new name is taken, the page's id is added to it.
    """
    live = {id: page for id, page in pages.items() if not page.trashed}
    children: dict[str, list[Remote]] = defaultdict(list)
    for page in sorted(live.values(), key=lambda page: page.content.title):
        children[page.content.parent if page.content.parent in live else ""].append(page)
    to_visit = [("", "")]  # a parent's id, and the folder of its children; it grows in the loop
    taken = set()
    for parent, folder in to_visit:
        unmoved = {
            page.id: old
            for page in children[parent]
            if (old := state.pages.get(page.id)) is not None
            and old.title == page.content.title
            and old.base_path.rpartition("/")[0] == folder.removesuffix("/")
        }
        # Names are compared as a file system that ignores case and accents does.
        taken |= {
            names.canonical(name) for old in unmoved.values() for name in (old.path, old.base_path)
        }
        for page in children[parent]:
            if page.id in unmoved:
                base_path = unmoved[page.id].base_path
                path = unmoved[page.id].path if unmoved[page.id].file else f"{base_path}.md"
                taken.add(names.canonical(path))
            else:
                base_path = folder + stem_for(page.content.title)
                if taken & {names.canonical(base_path), names.canonical(f"{base_path}.md")}:
                    base_path += f" ({page.id})"
                path = f"{base_path}.md"
                taken |= {names.canonical(base_path), names.canonical(path)}
            to_visit.append((page.id, f"{base_path}/"))
            yield page, path, base_path

"""Imports a folder of Markdown files as pages, or exports pages to a folder.

The constructors of `Import` and `Export` check and work out the steps, and `run` makes the changes.
So a dry run only shows their `rows`.
"""

from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, Protocol

from msgspec.structs import replace

from crewlet.features.knowledge.pages import names
from crewlet.features.knowledge.pages.folder import state
from crewlet.features.knowledge.pages.folder.export_steps import steps_to_export
from crewlet.features.knowledge.pages.folder.file_links import FileLinks
from crewlet.features.knowledge.pages.folder.import_steps import ImportSteps, Step, placeholder
from crewlet.features.knowledge.pages.folder.scan import Local, Scan
from crewlet.features.knowledge.pages.folder.state import (
    Content,
    FolderRefused,
    Remote,
    State,
    SyncedPage,
)
from crewlet.features.knowledge.pages.folder.titles import with_unique_titles
from crewlet.storage.statelog.position import Position

type Json = dict[str, Any]

PAGES_PER_CALL: Final = 500
LINKS_IN_NOTE: Final = 5


class Client(Protocol):
    """The node's verbs, and the user's terminal. `write` returns only if the write is applied."""

    def read(self, verb: str, args: Mapping[str, object]) -> Json: ...

    def write(self, verb: str, args: Mapping[str, object]) -> Json: ...

    def progress(self, doing: str, done: int, total: int) -> None: ...

    def say(self, text: str) -> None: ...


def _row(action: str, file: str, id: str = "", note: str = "") -> Json:
    """Return one row of the command's output.

    `done` is set once the action has been carried out.
    """
    return {"action": action, "file": file, "id": id or None, "note": note, "done": False}


def _fetch(client: Client, folder: Path, space: str) -> tuple[dict[str, Remote], State, Json]:
    """Return the space's pages by id, the folder's state, and the reply of `page.names`.

    The pages include those in the trash. The reply lists the company's spaces, seats and roles.
    """
    company_names = client.read("page.names", {})
    last_state = state.load(folder)
    space = names.space_key(space) or last_state.space or company_names["default_space"]
    if space not in company_names["spaces"]:
        problem = f"there is no space {space[:64]!r}" if space else "the company has several spaces"
        raise FolderRefused(
            f"{problem}; name one with --space: {', '.join(company_names['spaces'])}"
        )
    listed = [*_list(client, space, trashed=False), *_list(client, space, trashed=True)]
    # Take the log's position once, after the lists. Each page is then read at that position or
    # later, without another wait for the log's end.
    position = Position(**client.read("page.names", {})["position"])
    level = {"read_level": "session", "min_position": str(position)}
    pages = {}
    for done, row in enumerate(listed):
        client.progress("reading page", done + 1, len(listed))
        page = row if row["trashed"] else client.read("page.show", {"page": row["id"], **level})
        content = Content(**{name: page.get(name) or "" for name in Content.__struct_fields__})
        if page["space"] == space:
            fields = {name: page[name] for name in ("id", "version", "by", "trashed")}
            pages[page["id"]] = Remote(**fields, content=content)
    return pages, last_state.about(space, pages), company_names


def _list(client: Client, space: str, *, trashed: bool) -> list[Json]:
    found: list[Json] = []
    after: str | None = ""
    while after is not None:
        args = {"space": space, "trashed": trashed, "after": after, "limit": PAGES_PER_CALL}
        reply = client.read("page.ls", args)
        if not reply["complete"]:
            raise FolderRefused(
                f"{reply['node']} cannot apply some changes to {space}; "
                "upgrade it, or use another node with --on"
            )
        found += reply["pages"]
        after = reply["next"]
    return found


def _prepared(
    files: list[Local], pages: Mapping[str, Remote], last_state: State, company_names: Json
) -> list[Local]:
    """Return the files with the titles, owners and texts that their pages get.

    An owner that names a role and no seat is replaced by that role's seat.
    """
    files = with_unique_titles(files, last_state)
    titles = [names.canonical(page.content.title) for page in pages.values() if not page.trashed]
    links = FileLinks(files, titles, company_names["spaces"])
    roles = company_names["roles"]
    prepared = []
    for file in map(links.linked, files):
        owner = file.fields.get("owner")
        by_role = (
            {"owner": roles[owner]}
            if owner in roles and owner not in company_names["seats"]
            else {}
        )
        prepared.append(replace(file, fields={**file.fields, **by_role}))
    return prepared


def _import_row(step: Step) -> Json:
    file = step.local
    dead = step.local.dead_links
    notes = [step.note, *file.notes]
    if dead:
        more = f" and {len(dead) - LINKS_IN_NOTE} more" if len(dead) > LINKS_IN_NOTE else ""
        notes.append(f"no page for: {', '.join(dead[:LINKS_IN_NOTE])}{more}")
    id = step.remote.id if step.remote else ""
    row = _row(step.action, file.path, id, "; ".join(filter(None, notes)))
    return {**row, "title": file.title, "retitled": file.retitled, "dead_links": list(dead)}


class Import:
    """Works out the import at once, or raises FolderRefused. `rows` describes each file."""

    def __init__(
        self,
        client: Client,
        folder: Path,
        *,
        space: str = "",
        force: bool = False,
        encoding: str = "utf-8",
        ignore_keys: Collection[str] = (),
    ) -> None:
        self._client = client
        self._folder = folder
        base_paths = {page.base_path for page in state.load(folder).pages.values()}
        scan = Scan(folder, encoding, ignore_keys=ignore_keys, base_paths=base_paths)
        if scan.problems:
            raise FolderRefused(*scan.problems)
        if not scan.pages:
            raise FolderRefused(f"{folder}: has no files named *.md or *.markdown")
        pages, self._state, company_names = _fetch(client, folder, space)
        files = _prepared(scan.pages, pages, self._state, company_names)
        self._steps = ImportSteps(
            files, pages, self._state, company_names["seats"], force=force
        ).steps
        self.rows = [_import_row(step) for step in self._steps]
        matched = {row["id"] for row in self.rows}
        self.rows += (_row("skip", path, note=why) for path, why in scan.skipped.items())
        self.rows += (
            _row("skip", page.path, id, "the file is gone; `crewlet page trash` removes its page")
            for id, page in self._state.pages.items()
            if id not in matched and id in pages and not pages[id].trashed
        )

    def run(self) -> None:
        """Write the pages, parents first. The folder's state is saved even if a write fails."""
        # A new parent has no id in the steps. This maps its placeholder to the id that it gets.
        created: dict[str, str] = {}
        try:
            for done, (step, row) in enumerate(zip(self._steps, self.rows, strict=False)):
                self._client.progress("importing file", done + 1, len(self._steps))
                if step.action != "skip":
                    parent = created.get(step.content.parent, step.content.parent)
                    row["id"] = self._write(step, replace(step.content, parent=parent))
                    created[placeholder(step.local.base_path)] = row["id"]
                row["done"] = True
            for row in self.rows:
                row["done"] = True
        finally:
            self._save()

    def _write(self, step: Step, content: Content) -> str:
        """Create or update the step's page, note it in the folder's state, and return its id."""
        local = step.local
        page = step.remote
        args = {
            "title": content.title,
            "body": content.body,
            "parent": content.parent or None,
            "owner": content.owner,
            "review_by": content.review_by or None,
            "note": f"imported from {local.path}"[:500],
        }
        if page is None:
            reply = self._client.write(
                "page.new", {**args, "space": self._state.space, "quiet": True}
            )
        elif step.action == "update":
            if content.owner == page.content.owner and content.owner:
                del args["owner"]  # the seat may have left the company
            reply = self._client.write(
                "page.set", {**args, "page": page.id, "if_match": page.version}
            )
        else:
            reply = {"id": page.id, "version": page.version}
        # The file of a page that was purged now belongs to a new one.
        if page is None:
            synced = self._state.pages
            self._state.pages = {id: one for id, one in synced.items() if one.path != local.path}
        self._state.pages[reply["id"]] = SyncedPage(
            path=local.path,
            base_path=local.base_path,
            title=content.title,
            version=reply["version"],
            file=local.digest,
            content=content.digest,
        )
        return str(reply["id"])

    def _save(self) -> None:
        try:
            state.save(self._folder, self._state)
        except OSError as error:
            self._client.say(
                f"crewlet: cannot write {self._folder / state.NAME} ({error.strerror}); "
                "to import later changes of these files you will need --force"
            )


class Export:
    """Works out the export at once, or raises FolderRefused. `rows` describes each file."""

    def __init__(
        self, client: Client, folder: Path, *, space: str = "", force: bool = False
    ) -> None:
        self._client = client
        self._folder = folder
        pages, self._state, _ = _fetch(client, folder, space)
        self._steps = steps_to_export(folder, pages, self._state, force=force)
        self.rows = [_row(step.action, step.path, step.id, step.note) for step in self._steps]

    def run(self) -> None:
        try:
            for done, (step, row) in enumerate(zip(self._steps, self.rows, strict=True)):
                self._client.progress("writing file", done + 1, len(self._steps))
                if step.action == "remove":
                    self._remove(step.path)
                elif step.action == "write":
                    state.write_file(self._folder / step.path, step.data)
                if step.synced is not None:
                    self._state.pages[step.id] = step.synced
                row["done"] = True
            self._state.pages = {step.id: step.synced for step in self._steps if step.synced}
        finally:
            state.save(self._folder, self._state)

    def _remove(self, path: str) -> None:
        """Delete a file, and the folders above it that become empty."""
        (self._folder / path).unlink(missing_ok=True)
        with suppress(OSError):
            for folder in Path(path).parents[:-1]:
                (self._folder / folder).rmdir()

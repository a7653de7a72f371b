"""Lists the projects of a repository, in its top folder and below.

A project is a folder that one ecosystem's tool can build, such as one with a `package.json`.
"""

import fnmatch
import re
import shlex
from collections.abc import Iterator, Sequence
from typing import Final

from msgspec import Struct

from crewlet.company.projects import patterns
from crewlet.company.projects.ecosystems import ECOSYSTEMS, Ecosystem, Tool
from crewlet.company.projects.folder import Files, Folder

MAX_DEPTH: Final = 3

_NO_PROJECT: Final = re.compile(
    r"(?i)[._-].*|node_modules|vendor(ed)?|(third|3rd)[-_]?party|extern(al)?|deps|subprojects"
    r"|(doc|example|sample|demo|template|fixture|playground)s?|bench\w*|fuzz\w*|.*\{\{.*"
)
"""The names of folders whose manifests do not count: hidden, vendored, examples, templates."""


class Project(Struct, frozen=True):
    """One project. If it is a member of a monorepo's workspace, `owner` is that outer project.

    The owner installs the member's packages.
    """

    ecosystem: Ecosystem
    tool: Tool
    folder: Folder
    owner: Project | None

    def from_top(self, command: str) -> str:
        """Return the project's `command` in a form that runs from the repository's top folder."""
        return f"(cd {shlex.quote(self.folder.path)} && {command})" if self.folder.path else command


def projects_in(files: Files) -> list[Project]:
    """Return the projects: outer ones first, and those of one folder in the order of ECOSYSTEMS."""
    paths = [path for path in files if not any(map(_NO_PROJECT.fullmatch, path.split("/")[:-1]))]
    projects = [one for ecosystem in ECOSYSTEMS for one in _projects(ecosystem, files, paths)]
    return sorted(projects, key=lambda project: project.folder.path)


def _projects(ecosystem: Ecosystem, files: Files, paths: Sequence[str]) -> Iterator[Project]:
    owners: list[Project] = []
    for folder in _folders(ecosystem, files, paths):
        if owner := next((one for one in owners if one.folder.contains(folder)), None):
            yield Project(ecosystem, owner.tool, folder, owner)
        elif tool := next((one for one in ecosystem.tools if one.applies(folder)), None):
            project = Project(ecosystem, tool, folder, None)
            manifests = folder.text(*folder.find(*ecosystem.manifests))
            if ecosystem.workspace is not None and re.search(ecosystem.workspace, manifests):
                owners.append(project)
            yield project


def _folders(ecosystem: Ecosystem, files: Files, paths: Sequence[str]) -> list[Folder]:
    """Return the top folder and each folder with a manifest of the ecosystem.

    Each file belongs to the innermost of these folders that contains it.
    """
    manifest = re.compile("|".join(map(fnmatch.translate, ecosystem.manifests)))
    contents: dict[str, list[str]] = {"": []}
    for path in paths:
        *parents, name = path.split("/")
        is_manifest = len(parents) <= MAX_DEPTH and manifest.match(name)
        if is_manifest and not any(map(patterns.TEST_FOLDER.fullmatch, parents)):
            contents["/".join(parents)] = []
    for path in paths:
        folder = path
        while folder not in contents:
            folder = folder.rpartition("/")[0]
        contents[folder].append(path.removeprefix(f"{folder}/"))
    return [Folder(files, folder, contents[folder]) for folder in sorted(contents)]

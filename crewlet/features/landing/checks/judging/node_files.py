"""Finds the changes to files that the node reads, or runs outside the sandbox.

Examples are the company file and a `notify` script, if they are kept in the repository that the
agent works on. A person must approve such a change, or an agent could write its own budget and
rules.
"""

import ast
import asyncio
import os
import re
import sys
import warnings
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from itertools import filterfalse
from pathlib import Path
from typing import Final

from msgspec import Struct, structs

from crewlet.agents.services import AgentServices
from crewlet.agents.workspaces.repository import Repository
from crewlet.features.landing.checks.git.working_trees import checkouts_around, is_checkout_of

MAX_SCRIPT_BYTES: Final = 1024 * 1024

_NAMES_FILES: Final = re.compile(
    r"python|lookup|command|executable|args|acp|notify|wrapper|\w+_file|ca|cert|key"
)
"""The keys of the company file and the node file whose values may name files or modules."""

_WORD: Final = re.compile(r"[\w.~/@+-]+")
_SCRIPTS: Final = (".py", ".sh", ".js", ".mjs", ".cjs", ".ts", ".rb", ".pl")
_OWN_CODE: Final = {name: Path(__file__).parents[5] / name for name in ("crewlet", "actors")}


async def changed_node_files(
    changes: Mapping[str, str], repository: Repository, agents: AgentServices
) -> list[str]:
    """Return the changed paths that the node itself reads or runs.

    `changes` maps each path to git's status letter. The node may run from a checkout of this very
    repository, which gets the work with its next pull.
    """
    assert agents.workspaces is not None
    settings = (agents.company(), agents.settings, agents.private, agents.data)
    folder = agents.workspaces.folder
    touched = await asyncio.to_thread(lambda: NodeFiles(settings, folder).among(changes))
    ours = [top for top in touched if await is_checkout_of(repository, top)]
    return sorted({path for top in ours for path in touched[top]})


class NodeFiles:
    """The files that the settings name, and those that such scripts name or import in turn.

    `settings` has paths, and structs such as the company. Relative names start at `folder`.
    """

    def __init__(self, settings: Iterable[object], folder: Path) -> None:
        self._folder = folder
        self._files = set(_OWN_CODE.values())
        self._import_roots: set[Path] = set()
        to_visit: list[Path] = []
        for word in set(_words(tuple(settings))):
            to_visit += [word.absolute()] if isinstance(word, Path) else self._named_by(word)
        while to_visit:
            if (file := Path(os.path.normpath(to_visit.pop()))) not in self._files:
                self._files.add(file)
                to_visit += [Path(os.path.realpath(file)), *self._used_by(file)]

    def among(self, changes: Mapping[str, str]) -> dict[Path, list[str]]:
        """Return the changed paths that are the node's, for each checkout that has some."""
        folders = {folder for file in self._files for folder in file.parents}
        on_the_way = self._files | folders  # a folder changes if it is a link or a submodule
        found: dict[Path, list[str]] = {}
        for top in checkouts_around(folders):
            for path, status in changes.items():
                file = top / path
                own_folders = file.parents[: path.count("/")]  # those below `top`
                is_used = file in on_the_way or not self._files.isdisjoint(own_folders)
                if is_used or (status == "A" and self._can_be_imported(file)):
                    found.setdefault(top, []).append(path)
        return found

    def _can_be_imported(self, file: Path) -> bool:
        """Whether a new file could be imported in place of a module that a script uses."""
        module = file.parent if file.stem == "__init__" else file
        is_found = module.parent in self._import_roots or Path(f"{module}.py") in self._files
        return is_found and file.suffix in (".py", ".pyc", ".so")

    def _named_by(self, word: str) -> Iterator[Path]:
        """Yield the files that a setting may name. A missing one counts, as the work may add it."""
        if re.search(r"[./]", word):
            yield from filterfalse(os.path.isdir, [self._folder / word])
        for name in {word, *_WORD.findall(word)}:
            for file in _files_called(name, self._folder):
                if file.suffix == ".py":
                    self._import_roots.add(file.parent)
                yield file
            if modules := list(_modules(name, [self._folder, *_editable_roots(name)])):
                self._import_roots.add(self._folder)
                yield from modules

    def _used_by(self, file: Path) -> Iterator[Path]:
        """Yield the files that a script names or imports. Other files yield nothing."""
        if not (source := _script(file)):
            return
        folders = [file.parent, self._folder]
        for name in set(_WORD.findall(source.decode(errors="replace"))):
            for folder in folders if re.search(r"[./]", name) else ():
                yield from _files_called(name.lstrip("/"), folder)  # as in "$HERE"/lib.sh
        for level, name in _imports(source):
            roots = [*folders, *self._import_roots, *_editable_roots(name)]
            yield from _modules(name, file.parents[level - 1 : level] if level else roots)


def _words(value: object, key: str = "") -> Iterator[str | Path]:
    """Yield each path in the settings, and each text whose key matches `_NAMES_FILES`."""
    if isinstance(value, Struct):
        for name, inner in structs.asdict(value).items():
            yield from _words(inner, name)
    elif isinstance(value, Mapping | tuple):
        for inner in value.values() if isinstance(value, Mapping) else value:
            yield from _words(inner, key)
    elif isinstance(value, Path) or (isinstance(value, str) and _NAMES_FILES.fullmatch(key)):
        yield value


def _files_called(name: str, folder: Path) -> Iterator[Path]:
    """Yield the existing files of that name, also with the endings that Node.js and Ruby add."""
    endings = ("", ".js", ".ts", ".json", ".rb", "/index.js") if name.strip("./") else ()
    return filter(os.path.isfile, (folder / f"{name}{ending}" for ending in endings))


def _modules(name: str, roots: Iterable[Path]) -> Iterator[Path]:
    """The files of a Python module, and of the packages around it."""
    parts = name.split(".")
    if parts[0] in _OWN_CODE or not all(part.isidentifier() for part in parts):
        return
    for path in roots:
        for part in parts:
            path /= part
            files = (path.with_suffix(".py"), path / "__init__.py", path / "__main__.py")
            yield from filter(os.path.isfile, files)
            if not path.is_dir():
                break


def _editable_roots(module: str) -> list[Path]:
    """Return the folders outside Python's installation in which this process may find `module`.

    A package that is installed as editable lives in such a folder, which may be a checkout.
    """
    loaded = sys.modules.get(module.partition(".")[0])
    roots = [*map(Path, sys.path), *(Path(one).parent for one in getattr(loaded, "__path__", ()))]
    installed = (f"{sys.prefix}/lib", f"{sys.base_prefix}/lib")
    return [root.absolute() for root in roots if not str(root).startswith(installed)]


def _script(file: Path) -> bytes:
    """Return the text of a script, and nothing for any other file."""
    with suppress(OSError):
        if file.is_file() and "node_modules" not in file.parts:
            with file.open("rb") as stream:
                if file.suffix in _SCRIPTS or stream.peek().startswith(b"#!"):
                    return stream.read(MAX_SCRIPT_BYTES)
    return b""


def _imports(source: bytes) -> Iterator[tuple[int, str]]:
    """Yield the number of leading dots and the name of each import in Python source."""
    try:
        with warnings.catch_warnings(action="ignore"):
            tree = ast.parse(source)
    except SyntaxError, ValueError, RecursionError:
        return
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            yield from ((0, one.name) for one in node.names)
        elif isinstance(node, ast.ImportFrom):
            for one in node.names:
                yield node.level, f"{node.module or ''}.{one.name}".strip(".*")

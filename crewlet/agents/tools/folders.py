"""Chooses the folder in which a tool server's command runs.

That is the company file's folder if `cwd` says so, or if the command seems to need files there. A
server with `per: conversation` runs in the turn's checkout, or else in a temporary folder. Any
other gets a folder of its own in the node's data folder.
"""

import asyncio
import os
import re
import shutil
import tempfile
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, nullcontext, suppress
from pathlib import Path
from typing import Final

from msgspec import Struct

from crewlet.agents.tools.caller import Scope
from crewlet.agents.tools.hidden_files import fix_for_hidden
from crewlet.agents.tools.limits import StartFailed
from crewlet.company.sections.tools import ServerAddress, ToolServerSpec

_PROJECT_FILES: Final = {
    **dict.fromkeys(("npx", "npm", "pnpm", "yarn", "bun", "bunx"), "package.json"),
    **dict.fromkeys(("uv", "poetry", "pdm", "hatch"), "pyproject.toml"),
    "bundle": "Gemfile",
    "cargo": "Cargo.toml",
    "deno": "deno.json*",
    "docker": "*compose.y*ml",
    "dotnet": "*.csproj",
    "make": "Makefile",
    "pipenv": "Pipfile",
}
"""Programs that look for a file in the current folder without being told to."""

_SEPARATORS: Final = re.compile(r"""[\s=:,;'"<>|&()]+""")


class LaunchSpec(Struct, frozen=True):
    """How to start a server's process: its folder, its command, and additional variables."""

    folder: Path
    command: tuple[str, ...]
    env: Mapping[str, str] = {}


class Folders:
    """Provides the folders of a node's tool servers.

    `company` is the company file's folder, and `data` the node's data folder. Without `data`, the
    servers' own folders are temporary.
    """

    def __init__(self, company: Path | None, data: Path | None) -> None:
        self._company = company
        self._data = data
        self._root: Path | None = None

    @property
    def company(self) -> Path:
        return self._company or Path.cwd()

    def in_company_folder(self, spec: ToolServerSpec) -> bool:
        if spec.address.cwd:
            return spec.address.cwd == "company"
        return spec.per == "seat" and _has_relative_paths(spec.address, self.company)

    def describe(self, spec: ToolServerSpec, seat: str) -> str:
        """Say where a server's command keeps its files, and which key changes that."""
        if self.in_company_folder(spec):
            return f"it runs in {self.company}; `cwd: own` gives it a folder of its own"
        if spec.per != "seat":
            where = (
                "a temporary folder" if spec.address.cwd else "the checkout or a temporary folder"
            )
        else:
            own = Path("tools", ".shared" if spec.shared else seat, spec.name)
            where = str(self._data.absolute() / own) if self._data else f"{own} of the data folder"
        return f"it runs in {where}; `cwd: company` runs it in {self.company}"

    def exposes_data(self, spec: ToolServerSpec) -> bool:
        """Whether the server gets `.` as an argument, and that folder holds the node's data."""
        return (
            "." in map(os.path.normpath, filter(None, spec.address.command))
            and self.in_company_folder(spec)
            and self._data is not None
            and self._data.resolve().is_relative_to(self.company.resolve())
        )

    @asynccontextmanager
    async def launch_spec(
        self, spec: ToolServerSpec, seat: str, scope: Scope
    ) -> AsyncIterator[LaunchSpec]:
        """Yield how to start the server once. `seat` is empty for a shared server.

        Raises OSError and SeatBlocked.
        """
        program, *words = spec.address.command
        program = str(self.company / program) if "/" in program else program
        if self.in_company_folder(spec):
            yield LaunchSpec(self.company, (program, *words))
            return
        command = (program, *map(self._absolute_if_file, words))
        if wants_checkout(spec) and (scope.checkout or scope.open):
            async with _in_checkout(command, scope) as launch:
                yield launch
        elif spec.per == "seat":
            folder = self._servers_folder() / (seat or ".shared") / spec.name
            folder.mkdir(parents=True, exist_ok=True)
            yield LaunchSpec(folder, command)
        else:
            folder = Path(tempfile.mkdtemp(dir=self._servers_folder() / ".conversations"))
            try:
                yield LaunchSpec(folder, command)
            finally:
                await asyncio.to_thread(shutil.rmtree, folder, ignore_errors=True)

    def close(self) -> None:
        if self._root is not None and self._data is None:
            shutil.rmtree(self._root, ignore_errors=True)

    def _absolute_if_file(self, word: str) -> str:
        """Make a word absolute if it names a file in the company's folder.

        So `python server.py` runs the company's file, and not one of that name in a checkout.
        """
        with suppress(OSError):
            if (self.company / word).is_file():
                return str(self.company / word)
        return word

    def _servers_folder(self) -> Path:
        """Return the parent of the servers' own folders, and create it on first use."""
        if self._root is None:
            data = self._data
            root = data.absolute() / "tools" if data else Path(tempfile.mkdtemp(prefix="crewlet-"))
            root.mkdir(mode=0o700, exist_ok=True)
            shutil.rmtree(root / ".conversations", ignore_errors=True)  # left by a killed node
            (root / ".conversations").mkdir(exist_ok=True)
            self._root = root
        return self._root


def wants_checkout(spec: ToolServerSpec) -> bool:
    """Whether the server runs in the turn's checkout, if there is one."""
    return bool(spec.address.command) and spec.per == "conversation" and not spec.address.cwd


@asynccontextmanager
async def _in_checkout(command: tuple[str, ...], scope: Scope) -> AsyncIterator[LaunchSpec]:
    """Yield how to start a server that runs in the turn's checkout.

    It runs in the sandbox, because git, `npx` and `python -m` run what a model has written there.
    """
    async with scope.open() if scope.open else nullcontext(scope) as opened:
        assert opened.checkout is not None
        confined = tuple(opened.confined(command))
        try:
            yield LaunchSpec(opened.checkout, confined, opened.variables)
        except StartFailed as failure:
            failure.fix = failure.fix or await fix_for_hidden(command, opened)
            raise


def _has_relative_paths(address: ServerAddress, folder: Path) -> bool:
    """Whether the command or its `env` refers to something in `folder` by a relative name."""
    program, *arguments = address.command
    if "/" in program and not program.startswith("/"):
        return True
    texts = (*arguments, *(value.reveal() for _, value in address.env))
    words = {word for text in texts for word in (text, *_SEPARATORS.split(text)) if word}
    for word in (word for word in words if not word.startswith("/")):
        module = word.partition(".")[0]
        names = (word.partition("/")[0], module, f"{module}.py", f"{word}.js")
        if any(name and os.path.lexists(folder / name) for name in names):
            return True
    runners = (word.rpartition("/")[2] for word in (program, *words))
    return any(any(folder.glob(_PROJECT_FILES[one])) for one in runners if one in _PROJECT_FILES)

"""Finds the private package mirrors that a repository names, as in `.npmrc` or `pom.xml`.

The sandbox reaches only the hosts that the company file lists, so an install from an unlisted
mirror would fail. No I/O.
"""

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Final

from msgspec import Struct

from crewlet.company.hosts import REGISTRIES, Hosts, entry_for, is_host, split_port
from crewlet.company.projects.folder import Folder

MAX_MIRRORS: Final = 10

_URL: Final = r"""["']?(?:sparse\+)?(https?)://(?:\S*@)?([^/\s"'<]+)"""
_SETTINGS: Final = {
    ".npmrc": r"^ *(?:@\S+:)?registry *= *",
    ".yarnrc": r'^ *"?(?:@\S+:)?registry"? +',
    ".yarnrc.yml": r"^ *npmRegistryServer: *",
    "requirements*.txt": r"^ *(?:-i|--(?:extra-)?index-url)[ =]+",
    "uv.toml": r"^ *(?:extra-)?(?:index-)?url *= *\[? *",
    "pyproject.toml": r"^ *(?:(?:extra-)?index-url *= *\[? *"
    r"|\[\[tool\.(?:uv\.index|poetry\.source|pdm\.source)\]\][^[]*?\burl *= *)",
    "Pipfile": r"^ *url *= *",
    ".cargo/config.toml": r"^ *(?:registry|index) *= *",
    "pom.xml": r"<(?:repositories|pluginRepositories)>[\s\S]{0,500}?<url>\s*",
}
"""For each file name or glob, the pattern of the text that precedes a mirror's URL."""


class NamedMirror(Struct, frozen=True):
    """A mirror, and the `file` that names it. `entry` is its form in the company file's hosts."""

    file: str
    host: str
    port: int

    @property
    def entry(self) -> str:
        return entry_for(self.host, self.port)


def mirrors_in(folders: Iterable[Folder]) -> tuple[NamedMirror, ...]:
    """Return up to MAX_MIRRORS distinct mirrors. The public registries are left out."""
    public = Hosts([REGISTRIES])
    by_entry: dict[str, NamedMirror] = {}
    for one in (one for folder in folders for one in _named_in(folder)):
        if is_host(one.host) and not public.lists(one.host, one.port):
            by_entry.setdefault(one.entry, one)
    return tuple(by_entry.values())[:MAX_MIRRORS]


def _named_in(folder: Folder) -> Iterator[NamedMirror]:
    for pattern, setting in _SETTINGS.items():
        for name in folder.find(pattern) if "*" in pattern else [pattern]:
            for scheme, authority in re.findall(setting + _URL, folder.text(name), re.MULTILINE):
                with suppress(ValueError):
                    host, port = split_port(authority)
                    usual = 443 if scheme == "https" else 80
                    yield NamedMirror(folder.locate(name), host, port or usual)

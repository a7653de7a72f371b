"""One folder of a commit, and the files of settings in it."""

import json
import posixpath
import tomllib
from collections.abc import Mapping, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from typing import Any

type Files = Mapping[str, str]
"""The text of each file of a commit, by its path. Only a few texts are asked for."""


class Folder:
    """`path` is empty for the top folder. `paths` has the files below it, relative to it."""

    def __init__(self, files: Files, path: str, paths: Sequence[str]) -> None:
        self._files = files
        self.path = path
        self.paths = paths
        self._names = sorted(name for name in paths if "/" not in name)

    def find(self, *patterns: str) -> list[str]:
        """Return the files that match, pattern by pattern.

        Only a pattern that contains `/` looks in subfolders.
        """
        return [
            name
            for pattern in patterns
            for name in (self.paths if "/" in pattern else self._names)
            if fnmatchcase(name, pattern)
        ]

    def contains(self, other: Folder) -> bool:
        """Whether `other` lies below this folder. A folder does not contain itself."""
        return other.path != self.path and (not self.path or other.path.startswith(f"{self.path}/"))

    def locate(self, name: str) -> str:
        """Return the path from the top folder."""
        return posixpath.normpath(posixpath.join(self.path, name))

    def text(self, *names: str) -> str:
        """Join the texts of those files that exist."""
        texts = (self._files.get(self.locate(name), "") for name in names)
        return "\n".join(line for one in texts for line in one.removeprefix("\ufeff").splitlines())

    def table(self, name: str, *keys: str) -> Mapping[str, Any]:
        """Return a table within a TOML or JSON file. It is empty if missing or unreadable."""
        value = None
        with suppress(ValueError, RecursionError):
            value = self._parse(name)
        for key in keys:
            value = value.get(key) if isinstance(value, dict) else None
        return value if isinstance(value, dict) else {}

    def error_in(self, name: str) -> str:
        """Return why a file cannot be read, or ''."""
        if "\0" in self.text(name):
            return "it has a NUL character, as UTF-16 does; save it as UTF-8"
        if not name.endswith((".toml", ".json")):
            return ""
        try:
            self._parse(name)
        except (ValueError, RecursionError) as error:
            return str(error)
        return ""

    def _parse(self, name: str) -> Any:
        text = self.text(name)
        return tomllib.loads(text) if name.endswith(".toml") else json.loads(text or "{}")

"""Writes each package's `compat.txt`: `python -m tests.released.list_imports`.

A program may have taken a name from a module that only imported it. The file has those that the
module imports no longer, and whose code still exists.
"""

from __future__ import annotations

import io
import re
import sys
import tarfile
from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from functools import cache
from importlib import import_module
from pathlib import Path

import actors.compat
import crewlet.compat
from tests.released.checkout import RELEASE, ROOT, archive
from tests.released.record import LATER

TABLES = {"actors": actors.compat.ALIASES, "crewlet": crewlet.compat.ALIASES}
COMMITS = (RELEASE, *(commit for _, commit, _ in LATER))
HEADER = """\
# A released module, and the names that it imported and imports no longer, as NAME=MODULE[:NAME].
# Written by `python -m tests.released.list_imports`.
"""

IMPORT = re.compile(rf"\nfrom ((?:{'|'.join(TABLES)})\b[\w.]*) import (\([^)]*|.*)")
"""Parsing each file of each release would be too slow for `make test`."""


def imports_in(commit: str) -> Iterator[tuple[str, str, str, str]]:
    """Yield a module, a name that it has imported, and the module and name of its origin."""
    sources = archive(commit, *(f"{package}/*.py" for package in TABLES))
    with tarfile.open(fileobj=io.BytesIO(sources)) as files:
        for file in files:
            if file.isfile() and not file.name.endswith("__main__.py"):
                module = file.name.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
                for found in imports_of(files.extractfile(file).read().decode()):
                    yield module, *found


@cache
def imports_of(source: str) -> list[tuple[str, str, str]]:
    for quotes in ("'''", '"""'):  # a template's imports are only text
        source = "".join(source.split(quotes)[::2])
    return [
        (alias or name, home, name)
        for home, names in IMPORT.findall(f"\n{source}")
        for name, alias in re.findall(r"(\w+)(?: as (\w+))?", re.sub("#.*", "", names))
    ]


@cache
def is_lost(module: str, name: str, home: str, original: str) -> bool:
    if module.startswith("crewlet.adapters.for_"):  # it imports only with its framework
        return False
    with suppress(ImportError, AttributeError):
        is_module = isinstance(getattr(import_module(home), original), type(sys))
        return not (is_module or name.startswith("_") or hasattr(import_module(module), name))
    return False


def main(target: Path) -> None:
    """It empties the tables that were read from these files."""
    for table in TABLES.values():
        table.imported.clear()
    lost: dict[str, dict[str, str]] = defaultdict(dict)
    for commit in COMMITS:
        for module, name, home, original in imports_in(commit):
            if is_lost(module, name, home, original):
                lost[module][name] = home if original == name else f"{home}:{original}"
    for package in TABLES:
        lines = [
            " ".join([module, *map("=".join, sorted(names.items()))]) + "\n"
            for module, names in sorted(lost.items())
            if module.partition(".")[0] == package
        ]
        (target / package).mkdir(exist_ok=True)
        (target / package / "compat.txt").write_text(HEADER + "".join(lines))


if __name__ == "__main__":
    main(Path(sys.argv[1]) if sys.argv[1:] else ROOT)

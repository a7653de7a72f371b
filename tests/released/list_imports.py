"""Writes each package's `compat.txt`: `python -m tests.released.list_imports`.

A program may have taken a name from a module that only imported it. The file has those that the
module imports no longer, and whose code still exists.
"""

from __future__ import annotations

import ast
import sys
import tempfile
from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from importlib import import_module
from pathlib import Path

import actors.compat
import crewlet.compat
from tests.released.checkout import RELEASE, ROOT, checkout
from tests.released.record import LATER

TABLES = {"actors": actors.compat.ALIASES, "crewlet": crewlet.compat.ALIASES}
HEADER = """\
# A released module, and the names that it imported and imports no longer, as NAME=MODULE[:NAME].
# Written by `python -m tests.released.list_imports`.
"""


def imports_in(root: Path) -> Iterator[tuple[str, str, str, str]]:
    """Yield a module, a name that it has imported, and the module and name of its origin."""
    for path in sorted(path for package in TABLES for path in (root / package).rglob("*.py")):
        module = ".".join(path.relative_to(root).with_suffix("").parts).removesuffix(".__init__")
        for node in ast.parse(path.read_bytes()).body if path.stem != "__main__" else ():
            if isinstance(node, ast.ImportFrom) and (node.module or "").split(".")[0] in TABLES:
                for one in node.names:
                    yield module, one.asname or one.name, node.module, one.name


def is_lost(module: str, name: str, home: str, original: str) -> bool:
    if module.startswith("crewlet.adapters.for_"):  # it imports only with its framework
        return False
    with suppress(ImportError, AttributeError):
        is_module = isinstance(getattr(import_module(home), original), type(sys))
        return not (is_module or name.startswith("_") or hasattr(import_module(module), name))
    return False


def main(target: Path) -> None:
    for table in TABLES.values():
        table.imported.clear()
    lost: dict[str, dict[str, str]] = defaultdict(dict)
    for commit in (RELEASE, *(commit for _, commit, _ in LATER)):
        with tempfile.TemporaryDirectory() as folder:
            for module, name, home, original in imports_in(checkout(Path(folder), commit)):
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

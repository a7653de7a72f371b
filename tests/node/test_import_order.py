"""The modules of a node and its API import each other in one direction, also for types."""

import ast
from graphlib import TopologicalSorter
from pathlib import Path

ROOT = Path(__file__).parents[2]
MODULES = {
    ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__"): path
    for folder in ("crewlet/node", "crewlet/api")
    for path in (ROOT / folder).rglob("*.py")
}


def imports_of(path):
    for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
        if isinstance(node, ast.ImportFrom):
            names = (f"{node.module}.{alias.name}" for alias in node.names)
            yield from (name if name in MODULES else node.module for name in names)
        elif isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)


def test_no_import_loop():
    graph = {module: set(imports_of(path)) for module, path in MODULES.items()}
    assert "crewlet.node.assembly" in graph["crewlet.node.node"]
    TopologicalSorter(graph).prepare()  # raises CycleError with the modules of a loop

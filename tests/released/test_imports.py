"""Every released module and name still imports, and the project uses only current names."""

from __future__ import annotations

import ast
import inspect
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path

import pytest

import actors.compat
import crewlet.compat
from actors.aliases import AliasFinder
from tests.released import list_imports
from tests.released.checkout import checkout
from tests.released.list_names import defined, documented

ROOT = Path(__file__).parents[2]
TABLES = {"actors": actors.compat.ALIASES, "crewlet": crewlet.compat.ALIASES}
MOVED = {module for table in TABLES.values() for module in table.modules}
RENAMED = {module: names for table in TABLES.values() for module, names in table.names.items()}
REMOVED = {entry for table in TABLES.values() for entry in table.removed}


def names_of(version: str) -> dict[str, dict[str, str]]:
    lines = Path(__file__).with_name(f"names-{version}.txt").read_text().splitlines()
    return {
        module: {re.split(r"[:!*]", entry)[0]: entry for entry in entries}
        for module, *entries in map(str.split, lines)
        if module != "#"
    }


VERSIONS = ("0.1", "0.2", "0.3", "078e6b54", "e80f399e", "0.5", "0.6", "0.6.1", "0.7", "0.8", "0.9")
RELEASES = [names_of(version) for version in VERSIONS]
RELEASED: dict[str, dict[str, str]] = {}
for release in RELEASES:
    for module, names in release.items():
        RELEASED.setdefault(module, {}).update(names)

PUBLIC_MODULES = """
    actors.admin actors.delivery actors.machines.handoff actors.machines.lease
    actors.machines.placement actors.machines.signals actors.machines.timing actors.ports
    actors.runtime actors.system crewlet crewlet.broker crewlet.broker.memory crewlet.broker.port
    crewlet.company crewlet.coordination crewlet.demo.handler crewlet.errors crewlet.events
    crewlet.handlers crewlet.inbound.lookup crewlet.logs crewlet.node.garbage crewlet.queue
    crewlet.sources crewlet.testing crewlet.testing.conformance crewlet.testing.simulation
    crewlet.testing.steps crewlet.testing.strategies crewlet.topics crewlet.turn crewlet.web
    crewlet.broker.logs actors.machines.lease_renewal crewlet.adapters
"""
# The public interface. Nothing here may ever be removed; every other name is internal.
PUBLIC = {module: sorted(RELEASED[module]) for module in PUBLIC_MODULES.split()} | {
    "actors.tenure": ["Fence", "Fenced", "Lease", "Lost"],
    "crewlet.testing.simulated.campaign": ["play"],
}

TAKE_A_PATH = ("setattr", "patch", "import_module")
HOW = "Add each to MODULES, NAMES or REMOVED in compat.py (CONTRIBUTING.md):\n"


def table_of(module: str) -> AliasFinder:
    return TABLES[module.partition(".")[0]]


def kept() -> Iterator[tuple[str, dict[str, str]]]:
    """Yield the released modules and their entries, without what is marked as removed."""
    for module, names in RELEASED.items():
        needs_a_framework = module.startswith("crewlet.adapters.for_")  # tests/real imports these
        if module not in REMOVED and not module.endswith("__main__") and not needs_a_framework:
            yield module, {n: entry for n, entry in names.items() if f"{module}:{n}" not in REMOVED}


def python(code: str, *, cwd: Path = ROOT) -> str:
    command = [sys.executable, "-W", "error", "-c", code]
    done = subprocess.run(command, cwd=cwd, capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout


def problem_of(module: str, name: str, entry: str) -> str:
    try:
        value = getattr(import_module(module), name)
    except (ImportError, AttributeError) as error:
        return str(error)
    home, current = table_of(module).target(module, name)
    if value is not getattr(import_module(home), current, None):
        return f"is not {home}.{current}"
    if inspect.ismodule(value):
        return "is hidden by a module"
    if (":c" in entry and not inspect.isclass(value)) or (":f" in entry and not callable(value)):
        return f"is a {type(value).__name__} now"
    return ""


def test_the_list_is_complete():
    sizes = [(len(names), sum(map(len, names.values()))) for names in RELEASES]
    assert sizes == [
        (488, 3035),
        (932, 5920),
        (1284, 8158),
        (1385, 8723),
        (1496, 9301),
        (1538, 9530),
        (1574, 9739),
        (1581, 9781),
        (1600, 9875),
        (1639, 10160),
        (1684, 10447),
    ]


@pytest.mark.quick
def test_every_released_name_resolves_to_its_successor():
    found = []
    # All modules first, because importing one can replace a name in its package.
    for module, _ in kept():
        try:
            import_module(module)
        except ImportError as error:
            found.append(f"{module}: {error}")
    for module, names in kept():
        for name, entry in names.items():
            if problem := problem_of(module, name, entry):
                found.append(f"{module}:{name}: {problem}")
    assert not found, HOW + "\n".join(found)


def test_star_imports_give_the_released_names():
    found = []
    for module, names in kept():
        space: dict[str, object] = {}
        exec(f"from {module} import *", space)
        starred = [name for name, entry in names.items() if entry.endswith("*")]
        wanted = starred or (names if module in MOVED else ())
        found += [f"{module}:{name}" for name in wanted if name not in space]
    assert not found, HOW + "\n".join(found)


def test_the_tables_list_only_released_names_and_remove_no_public_one():
    known = {*RELEASED, *(f"{module}:{n}" for module, names in RELEASED.items() for n in names)}
    renamed = {f"{module}:{name}" for module, names in RENAMED.items() for name in names}
    assert (MOVED | renamed | REMOVED) - known == set()
    assert REMOVED & (MOVED | renamed | set(RENAMED)) == set(), "removed, but still an alias"
    public = {*PUBLIC, *(f"{module}:{name}" for module, names in PUBLIC.items() for name in names)}
    for module, names in RELEASED.items():
        if promised := [name for name, entry in names.items() if entry[-1] in "!*"]:
            public |= {module, *(f"{module}:{name}" for name in promised)}
    assert REMOVED & public == set(), "public names cannot be removed"


def test_no_alias_hides_a_source_file():
    paths = [ROOT / module.replace(".", "/") for module in MOVED | REMOVED if ":" not in module]
    files = [file for path in paths for file in (path.with_suffix(".py"), path / "__init__.py")]
    assert [file for file in files if file.exists()] == [], "list its names in NAMES instead"


@pytest.mark.quick
@pytest.mark.real
def test_released_imports_work_in_a_new_process_without_warnings():
    python(
        "from actors.tenure import Lost\n"
        "from actors.fleet import FleetSpec\n"
        "import crewlet.broker.opening, crewlet.inbound.steps.holds\n"
        "from crewlet.events import catalogue\n"
        "from crewlet.events.types import TaskAssigned\n"
        "from crewlet.broker.jetstream import JetStreamBroker\n"
        "from crewlet.sources.reply import Reply\n"
        "assert callable(crewlet.sources.reply) and Reply is crewlet.sources.Reply\n"
        "import actors.fleet.lease, crewlet.events.bodies, crewlet.events.types\n"
        "assert Lost is actors.fleet.lease.LeaseConflict\n"
        "assert TaskAssigned is crewlet.events.bodies.TaskAssigned\n"
        "assert catalogue.category is crewlet.events.types.category\n"
        "assert crewlet.broker.memory_client.MemoryClient.__name__ == 'MemoryClient'\n"
    )


@pytest.mark.real
def test_importing_crewlet_loads_no_alias_target():
    loaded = python("import sys, crewlet; print(*sys.modules)").split()
    assert {name for name in loaded if name.startswith(("actors.", "crewlet."))} == {
        "actors.aliases",
        "actors.compat",
        "crewlet.compat",
        "crewlet.version",
    }


@pytest.mark.parametrize(
    ("module", "name", "home"),
    [
        ("crewlet.node.verbs.notes", "Fates", "crewlet.turns.notes"),
        ("crewlet.node.verbs.notes", "NoteQueue", "crewlet.turns.notes"),
        ("crewlet.turn", "AskRefused", "crewlet.errors"),
        ("crewlet.node.workshop", "Company", "crewlet.company"),
        ("crewlet.node.parts", "RunFolder", "crewlet.agents.programs.run_folder"),
    ],
)
def test_a_name_that_a_released_module_only_imported_is_still_there(module, name, home):
    assert getattr(import_module(module), name) is getattr(import_module(home), name)


@pytest.mark.quick
@pytest.mark.real
def test_the_lists_of_such_names_are_current(tmp_path: Path, monkeypatch):
    for table in TABLES.values():
        monkeypatch.setattr(table, "imported", {})
    list_imports.main(tmp_path)
    for path in (f"{package}/compat.txt" for package in TABLES):
        is_current = (ROOT / path).read_text() == (tmp_path / path).read_text()
        assert is_current, "run `python -m tests.released.list_imports`"


@pytest.mark.long
@pytest.mark.parametrize("commit", list_imports.COMMITS)
def test_the_search_for_imports_agrees_with_the_parser(commit, tmp_path: Path):
    root = checkout(tmp_path, commit)
    for path in (path for package in TABLES for path in (root / package).rglob("*.py")):
        source = path.read_text(encoding="utf-8")
        parsed = [
            (one.asname or one.name, node.module, one.name)
            for node in ast.parse(source).body
            if isinstance(node, ast.ImportFrom) and node.module.partition(".")[0] in TABLES
            for one in node.names
            if one.name != "*"
        ]
        assert list_imports.imports_of(source) == parsed, path


def test_unknown_names_fail_as_usual():
    assert find_spec("crewlet.broker.nothing") is None
    for module in ("actors", "actors.tenure", "actors.delivery", "crewlet", "crewlet.broker"):
        assert not hasattr(import_module(module), "nothing")


@pytest.mark.real
def test_a_table_can_move_rename_and_remove(tmp_path: Path):
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop/__init__.py").write_text(
        "from actors.aliases import AliasFinder\n"
        "names = {'shop.old': {'Was': 'Now'}, 'shop.new': {'dumps': 'json:dumps'}}\n"
        "removed = ('shop.gone', 'shop.new:Gone')\n"
        "AliasFinder({'shop.old': 'shop.new'}, names, removed).install('shop')\n"
    )
    (tmp_path / "shop/new.py").write_text("class Now: ...\n")
    printed = python(
        "import importlib, json, pkgutil, shop.old, shop.new\n"
        "assert shop.old.Was is shop.old.Now is shop.new.Now and shop.new.dumps is json.dumps\n"
        "assert type(shop.new.__loader__).__name__ == 'SourceFileLoader'\n"
        "assert importlib.reload(shop.new).dumps is json.dumps\n"
        "try: import shop.gone\n"
        "except ImportError as error: print(error)\n"
        "try: shop.new.Gone\n"
        "except AttributeError as error: print(error)\n",
        cwd=tmp_path,
    )
    assert [line.partition(";")[0] for line in printed.splitlines()] == [
        "shop.gone was internal and has been removed",
        "shop.new.Gone was internal and has been removed",
    ]


def source_of(module: str) -> Path:
    path = ROOT / module.replace(".", "/")
    files = (path / "__init__.py", path.with_suffix(".pyi"), path.with_suffix(".py"))
    return next(file for file in files if file.exists())


def test_public_aliases_are_visible_to_type_checkers():
    for module, names in PUBLIC.items():
        aliases = {name for name in names if module in MOVED or name in RENAMED.get(module, {})}
        tree = ast.parse(source_of(module).read_text())
        blocks = [node for node in tree.body if isinstance(node, ast.If)]  # `if TYPE_CHECKING:`
        in_source = dict(entry for block in (tree, *blocks) for entry in defined(block))
        assert aliases <= in_source.keys(), f"assign these in the source or .pyi of {module}"


@pytest.mark.long
def test_a_program_that_uses_the_public_names_passes_mypy_strict(tmp_path: Path):
    lines = [
        f"from {module} import {name} as {module.replace('.', '_')}_{name}"
        for module, names in PUBLIC.items()
        for name in names
    ]
    lines += [
        "from actors.node import NodeSpec",
        "def use(spec: NodeSpec, partition: actors_delivery_Partition) -> actors_delivery_Letter:",
        "    actors_runtime_SeatRuntime(spec, fallen=print).stand_aside(on=True)",
        "    return partition.letters[0]",
        "async def end(strays: crewlet_handlers_Strays, desk: crewlet_turn_Desk) -> None:",
        "    raise actors_tenure_Lost(await strays.let_go(1.0))",
    ]
    (tmp_path / "program.py").write_text("\n".join(lines))
    command = [sys.executable, "-m", "mypy", "--strict", "--follow-imports=silent", "program.py"]
    environment = {**os.environ, "MYPYPATH": str(ROOT)}
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout


def old_names_in(source: str) -> Iterator[tuple[int, str]]:
    """Yield the released modules and names that `source` imports or reads from a module."""
    bound, used = {}, []
    nodes = list(ast.walk(ast.parse(source)))
    for node in nodes:
        if isinstance(node, ast.Import | ast.ImportFrom):
            prefix = f"{node.module}." if isinstance(node, ast.ImportFrom) else ""
            for alias in node.names:
                bound[alias.asname or alias.name] = prefix + alias.name
                used.append((node.lineno, prefix + alias.name))
    for node in nodes:
        if isinstance(node, ast.Attribute) and getattr(node.value, "id", "") in bound:
            used.append((node.lineno, f"{bound[node.value.id]}.{node.attr}"))
        elif isinstance(node, ast.Call) and getattr(node.func, "attr", "") in TAKE_A_PATH:
            used += [(node.lineno, str(getattr(arg, "value", ""))) for arg in node.args[:1]]
    for line, dotted in used:
        module, _, name = dotted.rpartition(".")
        is_old_module = dotted in MOVED and name not in RELEASED.get(module, {})
        if is_old_module or module in MOVED or name in RENAMED.get(module, {}):
            yield line, dotted


@pytest.mark.slow
def test_the_project_uses_only_current_names():
    folders = ("actors", "crewlet", "tests", "benchmarks", "examples")
    found = [
        f"{path.relative_to(ROOT)}:{line}: {name}"
        for folder in folders
        for path in (ROOT / folder).rglob("*.py")
        if Path(__file__).parent not in path.parents
        and not path.match("tests/upgrade/*_program.py")  # these run on the released code too
        for line, name in old_names_in(path.read_text(encoding="utf-8"))
    ]
    assert not found, "compat.py has the current name of:\n" + "\n".join(found)


@pytest.mark.parametrize(
    "source",
    [
        "import actors.tenure",
        "from actors.tenure import Lease",
        "from crewlet.events import catalogue",
        "from actors.delivery import Letter",
        "from actors import delivery as d; d.BUDGET",
        "monkeypatch.setattr('actors.tenure.Lease', 1)",
    ],
)
def test_a_use_of_an_old_name_is_found(source: str):
    assert list(old_names_in(source))


def test_the_guide_and_the_examples_use_only_public_modules():
    pages = [ROOT / "README.md", *ROOT.glob("docs/guide/*.md"), *ROOT.glob("examples/**/*.py")]
    pages.append(ROOT / "docs/reference/turn.md")
    found = []
    for page in pages:
        for dotted in documented(page.read_text(encoding="utf-8")):
            module, _, name = dotted.rpartition(".")
            is_module = module in RELEASED or (ROOT / f"{module.replace('.', '/')}.py").exists()
            is_code = is_module and hasattr(import_module(module), name)  # not a subject
            if is_code and not {module, dotted} & {*PUBLIC, "actors.machines"}:
                found.append(f"{page.relative_to(ROOT)}: {dotted}")
    assert not found, "export these from a module of docs/reference/names.md"


def test_every_type_in_the_methods_of_a_turn_is_exported():
    turn = import_module("crewlet.turn")
    package = (ROOT / "crewlet/turns/contract").glob("*.py")
    own = {name for path in package for name, _ in defined(ast.parse(path.read_text()))}
    used = set()
    for owner in (turn.Turn, turn.Phase, turn.Tool, turn.ToolResult, turn.Workspace):
        members = [one for name, one in vars(owner).items() if not name.startswith("_")]
        for one in (owner, *(getattr(member, "fget", member) for member in members)):
            used.update(re.findall(r"\w+", str(list(getattr(one, "__annotations__", {}).values()))))
    assert "ToolResult" in used
    assert (used & own) - set(turn.__all__) == set()

"""The docs use only public modules, and those export what a user needs."""

import re
from annotationlib import Format, get_annotations
from importlib import import_module
from pathlib import Path

from crewlet import turn
from tests.docs.public import PUBLIC, defined

ROOT = Path(__file__).parents[2]


def documented(text):
    """Return the dotted names that a text imports or spells out."""
    found = set(re.findall(r"\b(?:actors|crewlet)(?:\.\w+)+", text))
    for module, names in re.findall(r"from ((?:actors|crewlet)[\w.]*) import \(?([\w, ]+)", text):
        found |= {f"{module}.{name.split()[0]}" for name in names.split(",") if name.strip()}
    return found


def is_module(name):
    path = ROOT / name.replace(".", "/")
    return path.with_suffix(".py").exists() or (path / "__init__.py").exists()


def test_the_guide_and_the_examples_use_only_public_modules():
    pages = [ROOT / "README.md", *ROOT.glob("docs/guide/*.md"), *ROOT.glob("examples/**/*.py")]
    pages.append(ROOT / "docs/reference/turn.md")
    found = []
    for page in pages:
        for dotted in documented(page.read_text(encoding="utf-8")):
            module, _, name = dotted.rpartition(".")
            is_code = is_module(module) and hasattr(import_module(module), name)  # not a subject
            if is_code and not {module, dotted} & {*PUBLIC, "actors.machines"}:
                found.append(f"{page.relative_to(ROOT)}: {dotted}")
    assert not found, "export these from a module of docs/reference/names.md"


def test_every_type_in_the_methods_of_a_turn_is_exported():
    package = (ROOT / "crewlet/turns/contract").glob("*.py")
    own = {name for path in package for name in defined(path.read_text())}
    used = set()
    for owner in (turn.Turn, turn.Phase, turn.Tool, turn.ToolResult, turn.Workspace):
        members = [one for name, one in vars(owner).items() if not name.startswith("_")]
        for one in (owner, *(getattr(member, "fget", member) for member in members)):
            if callable(one):
                types = get_annotations(one, format=Format.STRING).values()
                used.update(re.findall(r"\w+", " ".join(types)))
    assert "ToolResult" in used
    assert (used & own) - set(turn.__all__) == set()

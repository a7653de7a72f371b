"""Checks a `module:function` by reading the module's source, without importing it.

A problem is reported only if the source proves it. A name that a module may create while it runs
(`import *`, `__getattr__`, `globals()`) is taken on trust.
"""

import ast
import importlib.util
import sys
import warnings
from collections.abc import Iterator
from importlib.machinery import ModuleSpec, PathFinder
from pathlib import Path
from typing import Final

from msgspec import Struct

from crewlet.company.problems import nearest

_DYNAMIC: Final = frozenset({"globals", "locals", "vars", "exec", "setattr", "modules", "__path__"})
"""A module that uses one of these may create names that its source does not show."""
_FUNCTIONS: Final = (ast.FunctionDef, ast.AsyncFunctionDef)
_DATA: Final = (ast.Constant, ast.List, ast.Dict, ast.Tuple, ast.Set, ast.JoinedStr)


class TargetProblem(Struct, frozen=True):
    """The cause and the fix. `certain` is false if the import may work nevertheless."""

    text: str
    certain: bool = True


def target_problem(target: str, folder: Path, given: str) -> TargetProblem | None:
    """Return why the function `target` cannot be called with one argument, or None.

    `given` describes that argument for the message. The module is looked for in `folder` and among
    the installed ones.
    """
    module, colon, path = target.partition(":")
    if not colon or not module or not path:
        return TargetProblem(f"{target!r} is not of the form 'module:function'")
    top = module.partition(".")[0]
    problems = [_problem(spec, module, path, folder, given) for spec in _candidates(top, folder)]
    if not problems:
        similar = nearest(top, (each.stem for each in sorted(folder.glob("*.py"))))
        return TargetProblem(f"no module {top!r} is in {folder} or installed{similar}")
    return None if None in problems else problems[0]


def _problem(
    top: ModuleSpec, module: str, path: str, folder: Path, given: str
) -> TargetProblem | None:
    """Check the target in one candidate `top` for its top-level module. None means no problem."""
    spec = _descend(top, module)
    if not isinstance(spec, ModuleSpec):
        return spec
    if spec.origin is None and spec.submodule_search_locations is not None:
        return TargetProblem(f"{module} is a folder without __init__.py; name a module inside it")
    if not (spec.origin or "").endswith(".py"):
        return None
    file = Path(str(spec.origin))
    try:
        tree = _parsed(file)
    except SyntaxError as error:
        return TargetProblem(f"{file}:{error.lineno or 1} has a syntax error: {error.msg}")
    except (OSError, ValueError, RecursionError, MemoryError) as error:
        return TargetProblem(f"{file} cannot be read: {error}")
    if spec.submodule_search_locations is not None and _inside(spec, path.partition(".")[0]):
        return None
    return _name_problem(tree, file, path, given) or _import_problem(tree, file, folder)


def _descend(spec: ModuleSpec, module: str) -> ModuleSpec | TargetProblem:
    """Find a dotted module, starting at its top-level package."""
    for name in module.split(".")[1:]:
        inner = _inside(spec, name)
        if inner is None:
            if name == "py":
                return TargetProblem(f"write the module without '.py': {module[:-3]}")
            return TargetProblem(
                f"{spec.origin or spec.name} has no module {name!r}", not _may_add_modules(spec)
            )
        spec = inner
    return spec


def _candidates(name: str, folder: Path) -> list[ModuleSpec]:
    """Return the top-level modules that `user_code.load` may use, the folder's own first.

    Searching for a top-level name runs no code.
    """
    own = PathFinder.find_spec(name, [str(folder)])
    try:
        installed = importlib.util.find_spec(name)
    except ImportError, ValueError:
        installed = None
    if own is not None and own.origin and (name in sys.stdlib_module_names or name == "actors"):
        return [own]
    return [spec for spec in (own, installed) if spec is not None]


def _inside(package: ModuleSpec, name: str) -> ModuleSpec | None:
    # With a dotted name, the finder would look for the parent in sys.modules, but it was never
    # imported.
    return PathFinder.find_spec(name, list(package.submodule_search_locations or ()))


def _may_add_modules(package: ModuleSpec) -> bool:
    """Whether an import may find submodules that have no file in the package's folder."""
    if package.origin is None or not package.origin.endswith(".py"):
        return package.origin is not None
    try:
        return _is_dynamic(_parsed(Path(package.origin)))
    except OSError, SyntaxError, ValueError:
        return False


def _parsed(file: Path) -> ast.Module:
    with warnings.catch_warnings(action="ignore"):  # such as invalid escapes in the user's code
        return ast.parse(file.read_bytes(), str(file))


def _name_problem(tree: ast.Module, file: Path, path: str, given: str) -> TargetProblem | None:
    """Check that the module defines `path` as a plain function that takes one argument."""
    name, dot, _ = path.partition(".")
    bound = list(_bindings(tree))
    nodes = [node for each, node in bound if each == name]
    if _is_dynamic(tree) or any(
        isinstance(node, ast.Global) and name in node.names for node in ast.walk(tree)
    ):
        return None
    if not nodes:
        functions = (each for each, node in bound if isinstance(node, _FUNCTIONS))
        return TargetProblem(f"{file} has no {name!r}{nearest(name, functions)}")
    node = nodes[0]
    # The source does not show the final value of an attribute, a rebound or a decorated name.
    if dot or len(nodes) > 1 or getattr(node, "decorator_list", None):
        return None
    if isinstance(node, ast.ClassDef) or _is_data(tree, node):
        return TargetProblem(f"{name} in {file} is not a function")
    if isinstance(node, _FUNCTIONS) and _yields(node):
        return TargetProblem(
            f"{name} in {file}:{node.lineno} uses `yield`, so a call would not run it: use `return`"
        )
    if isinstance(node, _FUNCTIONS) and not _takes_one(node.args):
        return TargetProblem(
            f"{name} in {file}:{node.lineno} must take exactly one argument, {given}"
        )
    return None


def _bindings(scope: ast.AST) -> Iterator[tuple[str, ast.AST]]:
    """Yield the names that a module binds, also inside `if`, `try` and other statements."""
    for node in ast.iter_child_nodes(scope):
        if isinstance(node, (*_FUNCTIONS, ast.ClassDef)):
            yield node.name, node
            continue
        if isinstance(node, ast.alias):
            yield node.asname or node.name.partition(".")[0], node
        elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
            yield node.id, node
        elif isinstance(node, ast.MatchAs) and node.name:
            yield node.name, node
        yield from _bindings(node)


def _is_dynamic(tree: ast.Module) -> bool:
    """Whether the module may create names or modules that its source does not show."""
    if any(name in ("*", "__getattr__", "__path__") for name, _ in _bindings(tree)):
        return True
    return any(
        (isinstance(node, ast.Name) and node.id in _DYNAMIC)
        or (isinstance(node, ast.Attribute) and node.attr in _DYNAMIC)
        for node in ast.walk(tree)
    )


def _is_data(tree: ast.Module, name: ast.AST) -> bool:
    """Whether this occurrence of a name is assigned a literal at the top of the module."""
    return any(
        isinstance(each, ast.Assign) and name in each.targets and isinstance(each.value, _DATA)
        for each in tree.body
    )


def _yields(scope: ast.AST) -> bool:
    return any(
        isinstance(node, (ast.Yield, ast.YieldFrom)) or _yields(node)
        for node in ast.iter_child_nodes(scope)
        if not isinstance(node, (*_FUNCTIONS, ast.Lambda))
    )


def _takes_one(arguments: ast.arguments) -> bool:
    positional = len(arguments.posonlyargs) + len(arguments.args)
    return (
        (positional > 0 or arguments.vararg is not None)
        and positional - len(arguments.defaults) <= 1
        and None not in arguments.kw_defaults
    )


def _import_problem(tree: ast.Module, file: Path, folder: Path) -> TargetProblem | None:
    """Find an unconditional import of a package that is not installed."""
    for node in tree.body:
        if isinstance(node, ast.Import):
            names = [each.name for each in node.names]
        elif isinstance(node, ast.ImportFrom) and node.level == 0:
            names = [node.module or ""]
        elif "sys.path" in ast.unparse(node):  # later imports may be found elsewhere
            return None
        else:
            continue
        for top in (name.partition(".")[0] for name in names):
            if top not in sys.modules and not _candidates(top, folder):
                text = f"{file}:{node.lineno} imports {top!r}, which is not installed"
                return TargetProblem(text, certain=False)
    return None

"""Resolves released names that have moved. The tables are in each package's `compat.py`."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial, wraps
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any, ParamSpec, TypeVar

_P = ParamSpec("_P")
_R = TypeVar("_R")


class AliasFinder:
    """Import hook that serves one package's table of released names.

    `modules` maps a module path that no longer exists to its successor. `names` maps a released
    module to `{released name: target}`, where the target is a name in the successor or
    `module:name`. `removed` lists internals without a successor, as `module` or `module:name`.
    A target is imported on first use.

    `imported` has the lines of the package's generated `compat.txt`, by module: the names that a
    released module only imported, and imports no longer.
    """

    def __init__(
        self,
        modules: Mapping[str, str],
        names: Mapping[str, Mapping[str, str]],
        removed: Sequence[str],
    ) -> None:
        self.modules = modules
        self.names = names
        self.removed = removed
        self.imported: dict[str, str] = {}
        parents = {path.rpartition(".")[0] for path in modules}
        self._extended = {*names, *parents, *(entry.partition(":")[0] for entry in removed)}

    def install(self, package: str) -> None:
        """Start serving the table. Call this from the `__init__` of `package`."""
        table = os.path.join(sys.modules[package].__path__[0], "compat.txt")  # noqa: PTH118
        # Without pathlib, whose import would slow each command.
        with suppress(OSError), open(table, encoding="utf-8") as lines:  # noqa: PTH123
            self.imported = dict(line.split(" ", 1) for line in lines if line[0] != "#")
        self._extended.update(self.imported)
        sys.meta_path.insert(0, self)
        if package in self._extended:
            self.extend(sys.modules[package])

    def target(self, path: str, name: str) -> tuple[str, str]:
        """Return the current module and name of the released `path.name`."""
        module, _, current = self.names.get(path, {}).get(name, name).rpartition(":")
        return module or self.modules.get(path, path), current

    def find_spec(
        self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        spec: ModuleSpec | None
        if fullname in self.modules:
            spec = ModuleSpec(fullname, None, is_package=self._had_submodules(fullname))
        elif fullname not in self._extended:
            return None
        elif fullname in self.removed:
            raise ModuleNotFoundError(_removed(fullname), name=fullname)
        else:
            others = sys.meta_path[sys.meta_path.index(self) + 1 :]
            found = (finder.find_spec(fullname, path, target) for finder in others)
            spec = next(filter(None, found), None)
        if spec is not None:
            loader: Any = _ExtendingLoader(spec, self.extend)
            spec.loader = loader
        return spec

    def extend(self, module: ModuleType) -> None:
        """Give `module` its released names, for attribute access and for `import *`."""
        space = vars(module)
        space["__getattr__"] = partial(self._lookup, module, space.get("__getattr__"))
        if self._had_submodules(module.__name__):  # a package that is now one file
            space.setdefault("__path__", [])
        if "__all__" in space:
            listed = space["__all__"]
            released = self.names.get(module.__name__, {})
            more = [old for old, new in released.items() if new in listed or ":" in new]
            space["__all__"] = list(dict.fromkeys([*listed, *more]))
        for name in [*space, *self.names.get(module.__name__, {})]:
            # Importing a submodule sets it on its package, unless it is in sys.modules already.
            # That would replace the function `crewlet.sources.reply` with the released module.
            path = f"{module.__name__}.{name}"
            if path in self.modules and path not in sys.modules:
                sys.modules[path] = alias = ModuleType(path)
                alias.__spec__ = ModuleSpec(path, None)
                self.extend(alias)

    def _lookup(self, module: ModuleType, own: Callable[[str], Any] | None, name: str) -> Any:
        path = module.__name__
        if name == "__all__":
            return self._public_names(module)
        for entry in self.imported.get(path, "").split():
            if entry.startswith(f"{name}="):
                home, _, original = entry.removeprefix(f"{name}=").partition(":")
                return getattr(import_module(home), original or name)
        if f"{path}:{name}" in self.removed:
            raise AttributeError(_removed(f"{path}.{name}"))
        if name in self.names.get(path, {}) or (path in self.modules and not name.startswith("__")):
            home, current = self.target(path, name)
            return getattr(import_module(home), current)
        if f"{path}.{name}" in self.modules:
            return import_module(f"{path}.{name}")
        if own is not None:
            return own(name)
        raise AttributeError(f"module {path!r} has no attribute {name!r}")

    def _public_names(self, module: ModuleType) -> list[str]:
        path = module.__name__
        successor = import_module(self.modules[path]) if path in self.modules else module
        listed = vars(successor).get("__all__", ())  # it may name lazy attributes
        names = dict.fromkeys([*vars(successor), *listed, *self.names.get(path, {})])
        return [name for name in names if name[0] != "_" and f"{path}:{name}" not in self.removed]

    def _had_submodules(self, path: str) -> bool:
        return any(other.startswith(f"{path}.") for other in self.modules)


class _ExtendingLoader:
    """Runs a module's own loader, if it has one, and then adds the released names."""

    def __init__(self, spec: ModuleSpec, extend: Callable[[ModuleType], None]) -> None:
        self._spec = spec
        self._loader = spec.loader
        self._extend = extend

    def create_module(self, spec: ModuleSpec) -> ModuleType | None:
        return None if self._loader is None else self._loader.create_module(spec)

    def exec_module(self, module: ModuleType) -> None:
        if self._loader is not None:
            # Tracebacks and importlib.resources read files through the module's loader.
            module.__loader__ = self._spec.loader = self._loader
            self._loader.exec_module(module)
        self._extend(module)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loader, name)


def _removed(name: str) -> str:
    return f"{name} was internal and has been removed; see docs/reference/names.md"


def attribute_alias(name: str) -> Any:
    """Return a property that reads and writes the attribute `name`."""
    return property(lambda self: getattr(self, name), lambda self, new: setattr(self, name, new))


def keyword_aliases(**renamed: str) -> Callable[[Callable[_P, _R]], Callable[_P, _R]]:
    """Let a function also accept released keywords, given as `released="current"`."""

    def decorate(function: Callable[_P, _R]) -> Callable[_P, _R]:
        @wraps(function)
        def call(*args: _P.args, **kwargs: _P.kwargs) -> _R:
            for old in renamed.keys() & kwargs.keys():
                if renamed[old] in kwargs:
                    raise TypeError(f"{old} is an alias of {renamed[old]}: pass only one of them")
                kwargs[renamed[old]] = kwargs.pop(old)
            return function(*args, **kwargs)

        return call

    return decorate

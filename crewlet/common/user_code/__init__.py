"""Imports a user's `module:function`, and calls it on the loop or in a thread."""

import asyncio
import contextvars
import functools
import hashlib
import importlib
import importlib.util
import inspect
import sys
import threading
from annotationlib import Format
from collections.abc import Callable
from contextlib import suppress
from importlib.machinery import ModuleSpec, PathFinder
from pathlib import Path
from types import ModuleType
from typing import Any, Final

from crewlet.errors import ConfigError

HANDLER: Final = "handler python"
"""The default name of the company file's key in error messages."""

_ABSENT: Final = object()


def load(
    target: str, folder: Path | None = None, *, key: str = HANDLER, given: str = "the turn"
) -> Callable[..., Any]:
    """Import and return the callable that `target` names. Raise ConfigError if that fails.

    `folder` (the company file's folder) is searched after the installed packages, but before the
    standard library and crewlet's `actors`. `given` describes the callable's single argument in
    error messages.
    """
    module_name, colon, path = target.partition(":")
    if not colon or not module_name or not path:
        raise ConfigError(f"{key}: {target!r} is not of the form 'module:function'")
    try:
        module = _module(module_name, path, None if folder is None else folder.resolve())
    except (Exception, SystemExit) as error:
        raise ConfigError(f"{key}: {target!r} cannot be imported: {_cause(error)}") from error
    function = _attribute(module, path)
    if function is _ABSENT:
        where = getattr(module, "__file__", None) or "a module without a file"
        raise ConfigError(f"{key}: {target!r}: {module_name} has no {path!r} (looked in {where})")
    return checked(function, target, key=key, given=given)


def _cause(error: BaseException) -> str:
    cause = f"{type(error).__name__}: {error}"
    module = error.name or "" if isinstance(error, ImportError) else ""
    if module.partition(".")[0] in ("crewlet", "actors"):
        return f"{cause}; if an upgrade has moved that name, crewlet's CHANGELOG.md has the new one"
    return cause


def checked(
    found: Any, target: str, *, key: str = HANDLER, given: str = "the turn"
) -> Callable[..., Any]:
    """Return `found` if it is a function of one argument. Otherwise raise ConfigError."""
    if inspect.isclass(found) or not callable(found):
        raise ConfigError(f"{key}: {target!r} is not a function")
    if inspect.isgeneratorfunction(found) or inspect.isasyncgenfunction(found):
        raise ConfigError(
            f"{key}: {target!r} uses `yield`, so a call would not run it: use `return`"
        )
    try:
        # An annotation may name what is imported only for a type checker.
        inspect.signature(found, annotation_format=Format.STRING).bind(object())
    except TypeError:
        raise ConfigError(f"{key}: {target!r} must take exactly one argument, {given}") from None
    except ValueError:
        pass  # a builtin without a signature cannot be checked here
    return found  # type: ignore[no-any-return]


def _module(name: str, path: str, folder: Path | None) -> ModuleType:
    """Import the module `name`, in which the caller will look for the attribute `path`.

    If both `folder` and an installed package have that name, the installed one wins if it has the
    attribute. The standard library and `actors` never win over the folder.
    """
    if folder is None:
        return importlib.import_module(name)
    if str(folder) not in sys.path:
        sys.path.append(str(folder))
    importlib.invalidate_caches()
    top = name.partition(".")[0]
    if not _is_hidden(top, folder):
        return importlib.import_module(name)
    if top not in sys.stdlib_module_names and top != "actors":
        with suppress(ModuleNotFoundError):
            if _attribute(installed := importlib.import_module(name), path) is not _ABSENT:
                return installed
    return importlib.import_module(f"{_package_for(folder)}.{name}")


def _is_hidden(top: str, folder: Path) -> bool:
    """Whether the folder has a module of this name, but `import` would find another one."""
    in_folder = PathFinder.find_spec(top, [str(folder)])
    if in_folder is None:
        return False
    imported = importlib.util.find_spec(top)
    # A spec without an `origin` is a folder without `__init__.py`.
    if imported is None or imported.origin is None:
        return imported is not None and in_folder.origin is not None
    if in_folder.origin is None:  # a plain folder counts only if it has Python files
        return any((folder / top).glob("*.py"))
    return Path(imported.origin).resolve() != Path(in_folder.origin).resolve()


def _package_for(folder: Path) -> str:
    """Make the folder importable as a package, so that its modules replace no others."""
    name = f"_company_{hashlib.sha256(bytes(folder)).hexdigest()[:8]}"
    if name not in sys.modules:
        spec = ModuleSpec(name, None, is_package=True)
        spec.submodule_search_locations = [str(folder)]
        sys.modules[name] = importlib.util.module_from_spec(spec)
    return name


def _attribute(value: object, path: str) -> object:
    for name in path.split("."):
        value = getattr(value, name, _ABSENT)
    return value


def is_async(function: Callable[..., Any]) -> bool:
    """Whether calling this function, partial, method or object returns a coroutine."""
    while isinstance(function, functools.partial):
        function = function.func
    if inspect.iscoroutinefunction(function):
        return True
    return inspect.iscoroutinefunction(getattr(type(function), "__call__", None))  # noqa: B004


def run_in_thread(function: Callable[..., Any], argument: object, name: str) -> asyncio.Future[Any]:
    """Call `function(argument)` in a new thread. Cancelling the future does not stop it.

    The call sees the caller's context variables. If the thread cannot start, the future gets the
    error.
    """
    loop = asyncio.get_running_loop()
    future: asyncio.Future[Any] = loop.create_future()
    context = contextvars.copy_context()

    def body() -> None:
        try:
            report(context.run(function, argument), None)
        except BaseException as error:  # SystemExit too: it ends this call, not the process
            report(None, error)

    def report(value: object, error: BaseException | None) -> None:
        with suppress(RuntimeError):  # the loop is closed, so no caller is waiting
            loop.call_soon_threadsafe(_resolve, future, value, error)

    try:
        threading.Thread(target=body, name=name, daemon=True).start()
    except RuntimeError as error:
        future.set_exception(error)
    return future


def _resolve(future: asyncio.Future[Any], value: object, error: BaseException | None) -> None:
    if future.done():
        return
    if error is None:
        future.set_result(value)
    elif isinstance(error, StopIteration):  # a future refuses this exception
        future.set_exception(RuntimeError(f"StopIteration: {error}"))
    else:
        future.set_exception(error)

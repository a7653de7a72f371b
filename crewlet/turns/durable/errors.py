"""Turns a step's error into JSON, and makes an error of the same class from that. No I/O.

The class's constructor is not called, because its arguments are unknown, and nothing is unpickled.
"""

import builtins
import importlib
import sys
from collections.abc import Iterator
from contextlib import suppress
from types import GetSetDescriptorType, MemberDescriptorType
from typing import Any, Final

import msgspec
from msgspec import Struct

MAX_BYTES: Final = 64 * 1024
"""The most bytes of an error's text, of its `args`, and of all its attributes as JSON."""

MAX_INNER: Final = 16
"""The most errors of a group that are kept."""


class StoredError(Struct, frozen=True, omit_defaults=True):
    """An error of the class `name` in `module`. `inner` has the errors of a group."""

    module: str
    name: str
    text: str
    args: list[Any] | None = None
    attributes: dict[str, Any] = {}
    inner: list[StoredError] = []


def stored_error(error: BaseException) -> StoredError:
    attributes: dict[str, Any] = {}
    left: float = MAX_BYTES
    for name, value in _attributes(error):
        if (size := _size_as_json(value)) <= left:
            attributes[name] = value
            left -= size
    args = list(error.args)
    inner = error.exceptions[:MAX_INNER] if isinstance(error, BaseExceptionGroup) else ()
    return StoredError(
        module=type(error).__module__,
        name=type(error).__qualname__,
        text=_text(error),
        args=args if _size_as_json(args) <= MAX_BYTES else None,
        attributes=attributes,
        inner=[*map(stored_error, inner)],
    )


def rebuilt(stored: StoredError) -> BaseException:
    """Make an error of the stored class. Raises LookupError if there is no such class any more."""
    kind = _class_of(stored)
    error = _new(kind, stored)
    if _text(error) != stored.text:  # its own `__str__` needs an attribute that was lost
        with suppress(Exception):  # a class may refuse subclasses
            members = {"__str__": lambda _: stored.text, "__module__": kind.__module__}
            error = _new(
                type(kind.__name__, (kind,), {**members, "_has_stored_text": True}), stored
            )
    return error


def _new(kind: type[BaseException], stored: StoredError) -> BaseException:
    base = next(one for one in kind.__mro__ if getattr(builtins, one.__name__, None) is one)
    arguments: tuple[object, ...] = ()
    if stored.inner:
        arguments = (stored.attributes.get("message", ""), [*map(rebuilt, stored.inner)])
    try:
        error: BaseException = base.__new__(kind, *arguments)
    except TypeError:  # the class is written in C or Rust, and has a layout of its own
        error = _new_native(kind, stored)
    for name, value in {"args": stored.args or [stored.text], **stored.attributes}.items():
        with suppress(AttributeError, TypeError):  # read-only
            object.__setattr__(error, name, value)
    if stored.args == []:
        object.__setattr__(error, "args", ())
    return error


def _new_native(kind: Any, stored: StoredError) -> BaseException:
    tries: list[tuple[object, ...]] = [(), (stored.text,), (stored.text, [])]
    for arguments in tries:  # the last is for pydantic's error
        with suppress(TypeError):
            error: BaseException = kind.__new__(kind, *arguments)
            return error
    raise LookupError(f"the class {stored.module}.{stored.name} cannot be made")


def _class_of(stored: StoredError) -> type[BaseException]:
    found: object = sys.modules.get(stored.module)
    if found is None:  # the step's function may be the first to import it
        with suppress(Exception):
            found = importlib.import_module(stored.module)
    for name in stored.name.split("."):
        found = getattr(found, name, None)
    if isinstance(found, type) and issubclass(found, BaseException):
        return found
    # A class that a function defines, or that a library makes at run time. The latest counts.
    named = [
        one
        for one in _subclasses(BaseException)
        if (one.__module__, one.__qualname__) == (stored.module, stored.name)
        and "_has_stored_text" not in vars(one)
    ]
    if not named:
        raise LookupError(f"the class {stored.module}.{stored.name} does not exist")
    return named[-1]


def _subclasses(kind: type[BaseException]) -> Iterator[type[BaseException]]:
    for one in type.__subclasses__(kind):
        yield one
        yield from _subclasses(one)


def _attributes(error: BaseException) -> Iterator[tuple[str, object]]:
    """Yield the attributes in `__dict__`, in slots, and in a built-in class, such as `errno`."""
    yield from vars(error).items()
    for kind in type(error).__mro__:
        for name, member in vars(kind).items():
            is_slot = isinstance(member, MemberDescriptorType | GetSetDescriptorType)
            if is_slot and not name.startswith("__") and name != "args":
                # An OSError would print a `filename` of None.
                with suppress(Exception):
                    if (value := getattr(error, name)) is not None or kind.__module__ != "builtins":
                        yield name, value


def _size_as_json(value: object) -> float:
    """Return the value's bytes as JSON, or infinity if it would not come back from that."""
    with suppress(Exception):  # encoding and comparing run the value's own code
        data = msgspec.json.encode(value)
        if msgspec.json.decode(data) == (list(value) if type(value) is tuple else value):
            return len(data)
    return float("inf")


def _text(error: BaseException) -> str:
    try:
        return str(error).encode(errors="replace")[:MAX_BYTES].decode(errors="ignore")
    except Exception:
        return ""


def with_causes(error: BaseException) -> list[BaseException]:
    """Return the error, those in its groups, and those that it was raised from.

    `__context__` does not count: the fallback for an error may fail too, inside its `except`.
    """
    found: dict[int, BaseException] = {}
    todo = [error]
    while todo:
        if id(one := todo.pop()) not in found:
            found[id(one)] = one
            todo += one.exceptions if isinstance(one, BaseExceptionGroup) else ()
            todo += [one.__cause__] if one.__cause__ else []
    return list(found.values())

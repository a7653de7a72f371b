"""Prints the signatures of a release's names as JSON, for whichever code is on the path.

python tests/released/list_signatures.py tests/released/names-VERSION.txt
"""

from __future__ import annotations

import contextlib
import inspect
import json
import re
import sys
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

import msgspec

Parameter = tuple[str, str, bool]
"""Its name, its `inspect` kind, and whether it has a default."""


def parameters(value: object) -> list[Parameter]:
    if inspect.isclass(value) and issubclass(value, msgspec.Struct):
        # `inspect` would evaluate annotations whose names only a type checker imports.
        fields, defaults = value.__struct_fields__, value.__struct_defaults__
        defaults = (msgspec.NODEFAULT,) * (len(fields) - len(defaults)) + defaults
        kinds = dict.fromkeys(value.__match_args__, "POSITIONAL_OR_KEYWORD")
        return [
            (name, kinds.get(name, "KEYWORD_ONLY"), default is not msgspec.NODEFAULT)
            for name, default in zip(fields, defaults, strict=True)
        ]
    try:
        found = inspect.signature(value).parameters.values()
    except ValueError:  # an exception class without a constructor of its own
        return []
    return [(one.name, one.kind.name, one.default is not one.empty) for one in found]


def signatures(names: Path) -> Iterator[tuple[str, list[Parameter]]]:
    """Yield each function, class and public method that still exists."""
    for module, *entries in map(str.split, names.read_text().splitlines()):
        if module == "#" or module.endswith("__main__"):
            continue
        for name in (re.split(r"[:!*]", entry)[0] for entry in entries):
            value = None
            with contextlib.suppress(ImportError, AttributeError):
                value = getattr(import_module(module), name)
            if inspect.isclass(value) or inspect.isfunction(value):
                yield f"{module}:{name}", parameters(value)
            for attribute, member in inspect.getmembers(value) if inspect.isclass(value) else ():
                if attribute[0] != "_" and (inspect.isfunction(member) or inspect.ismethod(member)):
                    yield f"{module}:{name}.{attribute}", parameters(member)


if __name__ == "__main__":
    json.dump(dict(signatures(Path(sys.argv[1]))), sys.stdout)

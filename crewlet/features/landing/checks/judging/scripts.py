"""Finds the files that commands run, also through a Makefile or `package.json`. No I/O.

It reads words and runs nothing, so it misses a name that a script computes.

For example, the check `make test` with the recipe `sh ci/run.sh` runs `ci/run.sh`. A change to that
script changes what the check proves.
"""

import json
import posixpath
import re
from collections.abc import Iterator, Mapping
from itertools import pairwise
from typing import Final

_RECIPES: Final = re.compile(r"(?i)(^|/)((gnu)?makefile|justfile|package\.json|tox\.ini)$|\.mk$")
"""The paths of files that define named commands (recipes), such as a Makefile."""

_INTERPRETER: Final = re.compile(
    r"(.*/)?((ba|da|z)?sh|shell|source|python[\d.]*|node|tsx|ts-node|bun|ruby|perl|php|lua)"
)
_BEFORE_A_PROGRAM: Final = re.compile(r"\w+=.*|-.*|\d+\w?|\.|!|if|then|else|do|env|exec|time(out)?")
"""Words that may come before a command's program, as in `CI=1 timeout 60 ./test.sh`."""

_BEFORE_A_SCRIPT: Final = ("run", "include", "--require", "--import", "--config")
"""Words that are followed by the name of a file to run or load."""

_CONTINUED: Final = re.compile(r"\\\r?\n")
_VARIABLE: Final = re.compile(r"\$[({](\w+)[)}]|\$(\w+)")
_ASSIGNMENT: Final = re.compile(r"(?m)^(?:export )?(\w+) *[:?]*= *(.{0,200})$")

_STARTS_THE_PRODUCT: Final = ("run", "start", "dev", "serve")
"""Recipes that are skipped unless another uses them: they run the code under test itself."""


def has_commands(path: str) -> bool:
    """Whether `scripts_of` needs the text of this file."""
    return path.endswith(".sh") or _RECIPES.search(path) is not None


def scripts_of(commands: str, files: Mapping[str, str]) -> set[str]:
    """Return the paths that `commands` and the recipes in `files` run. They need not exist.

    `files` maps paths to texts, for the files that `has_commands` selects. A shell script that is
    found is searched in turn for the files that it runs.
    """
    found = set(_paths(commands, ""))
    for path in filter(_RECIPES.search, files):
        found.update(_paths(_recipes(path, files[path], commands), posixpath.dirname(path)))
    unread = {path for path in files if not _RECIPES.search(path)}
    while reached := found & unread:
        unread -= reached
        for path in reached:
            found.update(_paths(files[path], posixpath.dirname(path)))
    return found


def _recipes(path: str, text: str, commands: str) -> str:
    """Return the text of a recipe file as plain commands, without `_STARTS_THE_PRODUCT`.

    Such a recipe is dropped only if its name occurs once, which means that nothing calls it.
    """
    if path.endswith(".json"):
        text = _as_makefile(text)
    words = re.findall(r"[\w-]+", re.sub(r"(?m)^\.PHONY.*", "", f"{text}\n{commands}"))
    for name in _STARTS_THE_PRODUCT:
        if words.count(name) == 1:
            text = re.sub(rf"(?m)^{name}:.*(\n\t.*)*", "", text)
    return re.sub(r"(?m)^[ \t]*[@+-]+", "", _CONTINUED.sub(" ", text))


def _as_makefile(package: str) -> str:
    """Return the scripts of a `package.json` as Makefile recipes, or '' if it cannot be read."""
    try:
        scripts = json.loads(package)["scripts"].items()
    except ValueError, LookupError, TypeError, AttributeError, RecursionError:
        return ""
    return "\n".join(f"{name}:\n\t{command}" for name, command in scripts)


def _paths(text: str, folder: str) -> Iterator[str]:
    """Yield each path that the commands in `text` may run, if they start in `folder`.

    After a `cd`, a name is yielded for each folder that the commands may be in.
    """
    folders = {folder}
    for command in re.split(r"[;&|\n()`]", _expanded(_CONTINUED.sub(" ", text))):
        words = re.sub(r"(--[\w-]+)=", r"\1 ", re.sub("[\"']", "", command)).split()
        if words[:1] == ["cd"]:
            folders.add(posixpath.join(folder, words[-1]))
        for name in _names(words):
            # A name with a folder may start at the top, as it does in most shell scripts.
            for start in folders | {""} if "/" in name else folders:
                yield posixpath.normpath(posixpath.join(start, name.lstrip("/")))


def _expanded(text: str) -> str:
    """Replace variables by the values that the same text assigns to them.

    One that is named after an interpreter, such as `$(PYTHON)`, becomes `python`. An unknown one
    before a slash, such as `$ROOT/`, becomes the current folder.
    """
    values = dict(_ASSIGNMENT.findall(text))

    def value_of(variable: re.Match[str]) -> str:
        name = variable[1] or variable[2]
        if _INTERPRETER.fullmatch(name.lower()):
            return name.lower()
        is_folder = variable.string.startswith("/", variable.end())
        return str(values.get(name, "." if is_folder else name))

    return _VARIABLE.sub(value_of, _VARIABLE.sub(value_of, text))


def _names(words: list[str]) -> Iterator[str]:
    """Yield the program of one command, and the scripts or modules that it is told to run."""
    yield from [word for word in words if not _BEFORE_A_PROGRAM.fullmatch(word)][:1]
    awaits_script = False
    for before, word in pairwise(words):
        awaits_script = awaits_script or _INTERPRETER.fullmatch(before) is not None
        if awaits_script and before == "-m":  # the checkout comes before the installed packages
            module = word.replace(".", "/")
            yield from (f"{module}.py", f"{module}/__init__.py", f"{module}/__main__.py")
            awaits_script = False
        elif before == "--test":  # what follows are Node.js's tests, not their runner
            awaits_script = False
        elif (awaits_script or before in _BEFORE_A_SCRIPT) and not word.startswith("-"):
            yield from (word, f"{word}.js") if "/" in word or before == "node" else (word,)
            awaits_script = awaits_script and before.startswith("-") and before != "-e"

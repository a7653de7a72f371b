"""Proposes commands for a repository, from the files in its top folder. No I/O."""

from __future__ import annotations

import json
import re
import tomllib
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any, Final, TypeAlias

Files: TypeAlias = Mapping[str, str]
"""The tracked names of the top folder. Those in `READ` have their text."""

READ: Final = ("pyproject.toml", "setup.cfg", "package.json", "Makefile")

FIRST_CHECK: Final = "if [ -e Makefile ]; then make test; fi"
"""The check of a repository that `init` makes. It tests nothing until there is a Makefile."""

_NODE: Final = {
    "pnpm-lock.yaml": "pnpm install --frozen-lockfile",
    ".yarnrc.yml": "yarn install --immutable",
    "yarn.lock": "yarn install --frozen-lockfile",
    "bun.lock": "bun install --frozen-lockfile",
    "bun.lockb": "bun install --frozen-lockfile",
    "package-lock.json": "npm ci",
    "npm-shrinkwrap.json": "npm ci",
    "package.json": "npm install --no-package-lock",
}
_PYTHON: Final = {
    "uv.lock": "uv sync --frozen",
    "poetry.lock": "poetry install",
    "pdm.lock": "pdm sync",
    "Pipfile.lock": "pipenv sync --dev",
}
_OTHERS: Final = {
    "Cargo.toml": "cargo fetch",
    "go.mod": "go mod download",
    "pom.xml": "mvn -B -q test-compile",
}
_CHECKS: Final = {
    "Cargo.toml": "cargo test",
    "go.mod": "go test ./...",
    "pom.xml": "mvn -B -q test",
    "gradlew": "./gradlew --no-daemon test",
}
_FOR_TESTS: Final = ("test", "tests", "testing", "dev")
_REQUIREMENTS: Final = re.compile(r"((dev|test)[-_])?requirements([-_](dev|tests?))?\.txt")
_PIP: Final = ".venv/bin/pip install -q"


def propose_setup(files: Files) -> str:
    """Return the command that installs the repository's packages, or ''."""
    return " && ".join(_steps(files))


def propose_check(files: Files) -> str:
    """Return the command that runs the repository's tests, or ''."""
    for target in ("test", "check"):
        if re.search(rf"(?m)^([\w-]+ +)*{target}( +[\w-]+)* *:(?!:?=)", files.get("Makefile", "")):
            return f"make {target}"
    steps = [_python_check(files), _node_check(files)]
    steps += [command for name, command in _CHECKS.items() if name in files]
    return " && ".join(filter(None, steps))


def _python_check(files: Files) -> str:
    """With a lock file, pytest is installed only if the project names it."""
    setup = _python(files)
    if setup.endswith("pytest"):
        return "python -m pytest"
    is_locked = files.keys() & _PYTHON.keys() and "pytest" in files.get("pyproject.toml", "")
    return f"{setup.split()[0]} run pytest" if is_locked else ""


def _node_check(files: Files) -> str:
    try:
        script = json.loads(files["package.json"].removeprefix("\ufeff"))["scripts"]["test"]
    except (KeyError, TypeError, ValueError):
        return ""
    if not script or "no test specified" in str(script):  # what `npm init` writes
        return ""
    manager = next(command for name, command in _NODE.items() if name in files).split()[0]
    return "bun run test" if manager == "bun" else f"{manager} test"


def tools_of(files: Files) -> list[str]:
    """Return the programs that the repository needs."""
    tools = [step.split()[0] for step in _steps(files)]
    if "package.json" in files and "bun" not in tools:
        tools.append("node")
    if files.keys() & {"pom.xml", "build.gradle", "build.gradle.kts"}:
        tools.append("java")
    if "Makefile" in files:
        tools.append("make")
    return tools


def _steps(files: Files) -> Iterator[str]:
    if python := _python(files):
        yield python
    if "package.json" in files:
        yield next(command for name, command in _NODE.items() if name in files)
    yield from (command for name, command in _OTHERS.items() if name in files)


def _python(files: Files) -> str:
    project = _toml(files.get("pyproject.toml", ""))
    declared = {
        *_table(_table(project, "project"), "optional-dependencies"),
        *re.findall(r"(?m)^(\w+) *=", files.get("setup.cfg", "").partition("extras_require]")[2]),
    }
    extras = [name for name in _FOR_TESTS if name in declared][:1]
    groups = [name for name in _FOR_TESTS if name in _table(project, "dependency-groups")][:1]
    wanted = [f"--group {name}" for name in groups]
    if "uv.lock" in files:
        return " ".join([_PYTHON["uv.lock"], *wanted, *(f"--extra {name}" for name in extras)])
    if locked := [command for name, command in _PYTHON.items() if name in files]:
        return locked[0]
    wanted += [f"-r {name}" for name in sorted(files) if _REQUIREMENTS.fullmatch(name)]
    if "setup.py" in files or project.keys() & {"project", "build-system"}:
        wanted.append(f"-e '.[{extras[0]}]'" if extras else "-e .")
    has_test_files = any(re.fullmatch(r"test_.*\.py|.*_test\.py|conftest\.py", n) for n in files)
    is_python = bool(wanted) or any(name.endswith(".py") for name in files)
    if has_test_files or (is_python and files.keys() & {"test", "tests", "pytest.ini"}):
        wanted.append("pytest")
    if not wanted:
        return ""
    upgrade = " --upgrade-deps" if groups else ""  # pip knows groups since 25.1
    return f"python3 -m venv{upgrade} .venv && {_PIP} {' '.join(wanted)}"


def _toml(text: str) -> dict[str, Any]:
    with suppress(tomllib.TOMLDecodeError):
        return tomllib.loads(text.removeprefix("\ufeff"))
    return {}


def _table(table: Mapping[str, Any], name: str) -> Mapping[str, Any]:
    found = table.get(name)
    return found if isinstance(found, dict) else {}

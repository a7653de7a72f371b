"""Guesses from a Python project's files which commands install it and run its tests."""

import posixpath
import re
from collections.abc import Iterator, Mapping
from typing import Final

from crewlet.company.projects.folder import Folder

_TEST_GROUP_NAMES: Final = ("test", "tests", "testing", "dev")
"""Usual names of the dependency group or extra with the test packages, best first."""
_REQUIREMENTS: Final = re.compile(
    r"((dev|tests?)[-_/])?requirements([-_/.](base|dev|tests?|testing))?\.txt"
)
"""Files such as `requirements.txt`, `dev-requirements.txt` and `requirements/test.txt`."""
_TEST_FILE: Final = re.compile(r"(.*/)?(test_[^/]*|[^/]*_test)\.py|conftest\.py")
_DISCOVERED: Final = re.compile(r"(tests?/)?test_\w*\.py")
"""A test file that unittest finds: `test_*.py` at the top, in `test/` or in `tests/`."""
_NEEDS_PYTEST: Final = re.compile(
    r"(?m)py\.?test|^(async )?def test|^class Test\w*(\(\)|\(object\))?:"
)
"""Source that mentions pytest, or has a test function or class that unittest would not run."""
_RUNNER_FILES: Final = ("tox.ini", "noxfile.py", "setup.py", "*akefile", "*.sh", ".github/*.y*ml")
"""Files that may say which test runner the project uses."""
_MAX_FILES_READ: Final = 50
_MAY_RUN_TESTS: Final = re.compile(r"(?im)test|nose|include-group|^ *--?[re]|\w\[")
"""A test runner in a list of packages, or a reference to another list."""


def pip_setup(folder: Folder) -> str:
    """Return a command that makes `.venv` and installs into it, or '' if no package is needed."""
    groups = _groups(folder)
    wanted = [*groups, *(f"-r {name}" for name in _requirements(folder))]
    if folder.find("setup.py") or {"project", "build-system"} & {*folder.table("pyproject.toml")}:
        extra = _extra(folder)
        wanted.append(f"-e '.[{extra}]'" if extra else "-e .")
    if _runner(folder).startswith("pytest"):
        wanted.append("pytest")
    if not wanted:
        return ""
    upgrade = " --upgrade-deps" if groups else ""  # pip knows groups since 25.1
    return f"python3 -m venv{upgrade} .venv && .venv/bin/pip install -q {' '.join(wanted)}"


def pip_optional(folder: Folder) -> Iterator[str]:
    """Yield the parts of `pip_setup` that the tests may not need.

    Such a part installs a `dev` list of packages in which there is no sign of a test runner.
    """
    lists = {f"-r {name}": folder.text(name) for name in _requirements(folder) if "dev" in name}
    groups = folder.table("pyproject.toml", "dependency-groups")
    extras = folder.table("pyproject.toml", "project", "optional-dependencies")
    if _test_group_name(groups) == "dev":
        lists["--group dev"] = str(groups["dev"])
    if _extra(folder) == "dev" and "dev" in extras:
        lists["[dev]"] = str(extras["dev"])
    return (part for part, packages in lists.items() if not _MAY_RUN_TESTS.search(packages))


def uv_setup(folder: Folder) -> str:
    words = ["uv sync --frozen", *_groups(folder)]
    if extra := _extra(folder):
        words.append(f"--extra {extra}")
    if folder.table("pyproject.toml", "tool", "uv", "workspace"):
        words.append("--all-packages")
    return " ".join(words)


def checks(manager: str, folder: Folder) -> Iterator[str]:
    """Yield the command that runs the project's tests, or nothing if none is known.

    `manager` is the program that has a lock file here, such as `uv`, or '' for pip.
    """
    if not (runner := _runner(folder)):
        return
    python = ".venv/bin/python" if folder.path else "python"  # only the top one is on the PATH
    if manager:
        python = f"{manager} run python"
    elif runner.startswith("-m unittest") and not pip_setup(folder):
        python = "python3"
    if not runner.startswith("pytest"):
        collect = f"{python} manage.py collectstatic --noinput && "
        yield f"{collect if _needs_static_files(folder) else ''}{python} {runner}"
    elif not manager:
        yield f"{python} -m {runner}"
    elif "pytest" in _packages(folder):
        yield f"{manager} run {runner}"
    elif manager == "uv":
        yield f"uv run --with pytest {runner}"


def _runner(folder: Folder) -> str:
    """Return how the tests are started, or '' if there is no sign of tests.

    The result is a pytest command, or else arguments for `python`, such as `-m unittest`.
    """
    if folder.find("manage.py") and "pytest" not in _packages(folder):
        return "manage.py test --noinput"
    if (scripts := folder.find("runtests.py", "run_tests.py")) and "pytest" not in _packages(
        folder
    ):
        return scripts[0]
    if unittest := _unittest(folder):
        return unittest
    is_configured = "python_files" in folder.text("pyproject.toml", "setup.cfg", "tox.ini")
    has_test_setup = is_configured or folder.find("pytest.ini", "test", "tests")
    if has_test_setup or any(map(_TEST_FILE.fullmatch, folder.paths)):
        return "pytest"
    for files in ("tests/*.py", "test/*.py", "tests.py", "test.py"):  # pytest would not find these
        if "def test" in folder.text(*folder.find(files)[:10]):
            return f"pytest {files}"
    return ""


def _unittest(folder: Folder) -> str:
    """Return the arguments for `python` that run unittest, or '' unless it finds every test.

    unittest silently skips tests in the style of pytest, so a check would pass without them.
    """
    tests = list(filter(_TEST_FILE.fullmatch, folder.paths))
    test_dirs = set(map(posixpath.dirname, tests))
    if (
        len(test_dirs) != 1
        or len(tests) > _MAX_FILES_READ
        or not all(map(_DISCOVERED.fullmatch, tests))
    ):
        return ""
    settings = folder.text(*folder.find(*_RUNNER_FILES)[:_MAX_FILES_READ]) + _packages(folder)
    if "pytest" in settings or folder.find("pytest.ini", "*/conftest.py"):
        return ""
    if any(
        "unittest" not in text or _NEEDS_PYTEST.search(text) for text in map(folder.text, tests)
    ):
        return ""
    if not (test_dir := test_dirs.pop()):
        return "-m unittest"
    top = " -t ." if folder.find(f"{test_dir}/__init__.py") else ""
    return f"-m unittest discover -s {test_dir}{top}"


def _needs_static_files(folder: Folder) -> bool:
    """Whether this is a Django project that renders no page until `collectstatic` has run."""
    settings = [path for path in folder.paths if re.search(r"settings(/base)?\.py$", path)]
    has_manifest = "ManifestStaticFilesStorage" in folder.text(*settings[:5])
    return has_manifest and bool(folder.find("manage.py"))


def _packages(folder: Folder) -> str:
    """Return the text of all files that list the project's packages."""
    return folder.text("pyproject.toml", "setup.cfg", "Pipfile", *_requirements(folder))


def _requirements(folder: Folder) -> list[str]:
    return sorted(filter(_REQUIREMENTS.fullmatch, folder.paths))


def _groups(folder: Folder) -> list[str]:
    """Return the option that installs the dependency group for tests, if there is such a group."""
    name = _test_group_name(folder.table("pyproject.toml", "dependency-groups"))
    return [f"--group {name}"] if name else []


def _extra(folder: Folder) -> str:
    """Return the name of the extra that has the test packages, such as `dev`, or ''."""
    extras_require = folder.text("setup.cfg", "setup.py").partition("extras_require")[2]
    setuptools_extras = dict.fromkeys(
        re.findall(r"""(?m)(?:^|["'])(\w+)(?: *=|["']:)""", extras_require)
    )
    return _test_group_name(
        {**setuptools_extras, **folder.table("pyproject.toml", "project", "optional-dependencies")}
    )


def _test_group_name(lists: Mapping[str, object]) -> str:
    return next((name for name in _TEST_GROUP_NAMES if name in lists), "")

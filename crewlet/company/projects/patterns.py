"""Finds the test files of a repository, as patterns for `workspace.tests`.

Changed work must also pass the tests as they were, so the old version of each matching file is put
back for that run. If a source file matched, its new faults would be hidden there. That is why only
whole names match, and not every name that contains "test".
"""

import re
from collections.abc import Collection, Iterable
from fnmatch import fnmatchcase
from typing import Final

TEST_FOLDER: Final = re.compile(
    r"(?i)((unit|integration)[-_]?|[\w.]+\.(unit|integration)?)?tests?|spec|e2e|testdata|test-d"
    r"|__(tests|snapshots|mocks|fixtures)__"
)
"""The name of a folder of tests, such as `tests`, `unit_tests`, `App.Tests` or `__mocks__`."""

_CODE: Final = re.compile(
    r".*\.(py|[cm]?[jt]sx?|go|rs|rb|c|cc|cpp|java|kt|cs|php|exs|swift|dart|lua|sh)"
)
_STEMS: Final = ("*_test", "*_tests", "*_unittest", "*.test", "*.spec", "*.test-d")
_WITH_PREFIX: Final = ("py", "c", "cc", "cpp", "rb", "lua", "sh")
"""The suffixes for which `test_*` is a test. Elsewhere, as in `test_email.tsx`, it is source."""


def patterns_of(paths: Collection[str], usual: Iterable[str] = ()) -> list[str]:
    """Return the test folders, the `usual` patterns, and patterns for the other test files."""
    folders = _folders(paths)
    file_patterns = list(dict.fromkeys(usual))
    suites = []
    is_django = any(path.rpartition("/")[2] == "manage.py" for path in paths)
    for path in paths:
        *parents, name = path.split("/")
        if folders.intersection(parents) or any(fnmatchcase(name, one) for one in file_patterns):
            continue
        # `test.js` counts only at the top. Deeper, it is often a library's test helper for users.
        if not parents and re.match(r"tests?\.", name) and _CODE.fullmatch(name):
            suites.append(f"/{name}")
        elif name == "tests.rs" or (is_django and name == "tests.py"):
            file_patterns.append(name)
        elif pattern := _pattern_for(name):
            file_patterns.append(pattern)
    return [*dict.fromkeys((*sorted(folders), *suites, *file_patterns))]


def _folders(paths: Iterable[str]) -> set[str]:
    """Return the names of the test folders in `paths`.

    Two kinds do not count: a `spec` folder without code, and a nested Python package without test
    files, like `django/test`.
    """
    names = set()
    for path in paths:
        *parents, name = path.split("/")
        folder = next(filter(TEST_FOLDER.fullmatch, parents), "")
        if not folder or (folder == "spec" and not _CODE.fullmatch(name)):
            continue
        if folder == parents[0] or not name.endswith(".py") or _pattern_for(name):
            names.add(folder)
    return names


def _pattern_for(name: str) -> str:
    """Return the pattern for a test file's name, as `*_test.go` for `db_test.go`, or else ''."""
    stem, _, suffix = name.rpartition(".")
    if stem.startswith("test_") and suffix in _WITH_PREFIX:
        return f"test_*.{suffix}"
    stems = _STEMS if _CODE.fullmatch(name) else ()
    return next((f"{one}.{suffix}" for one in stems if fnmatchcase(stem, one)), "")

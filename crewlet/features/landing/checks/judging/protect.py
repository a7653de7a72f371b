"""Decides which changed files `merge: auto` leaves to a person. No I/O.

These are files with which an agent could weaken its own check, or get code run elsewhere, such as a
`Makefile`, a CI workflow or a lock file.
"""

import posixpath
import re
from collections.abc import Iterable, Mapping
from fnmatch import fnmatchcase
from functools import lru_cache
from typing import Final

from crewlet.company.sections.workspace import PROTECT, WorkspaceSpec
from crewlet.features.landing.checks.judging.scripts import scripts_of

ALWAYS: Final = (
    *("AGENTS.md", "AGENTS.*.md", "CLAUDE.md", "CLAUDE.*.md", "GEMINI.md"),
    *(".claude", ".codex", ".gemini", ".mcp.json"),
    *(".github/workflows", ".github/actions", ".gitea/workflows", ".forgejo/workflows"),
    *(".gitlab-ci*", ".gitlab/ci", ".ci", ".circleci", ".buildkite", ".woodpecker*", ".teamcity"),
    *(".travis.yml", ".drone.*", ".cirrus.*", "*appveyor.yml", "Jenkinsfile*"),
    *("*azure-pipelines*", "bitbucket-pipelines.yml", "cloudbuild.*", "buildspec.yml"),
)
"""Instructions for later agents, and what CI runs with its secrets. New files count too."""

RUNS_TESTS: Final = (
    *(".*", "*.toml", "*.cfg", "*.ini", "*.config.*", "*.conf.*", "*.opts", "*.setup.*"),
    *("*.sh", "*.bash", "*.bat", "*.cmd", "*.ps1"),
    *("Makefile", "Makefile.*", "GNUmakefile", "*.mk", "justfile", "Taskfile.*", "Rakefile"),
    *("CMakeLists.txt", "CMake*Presets.json", "*.cmake", "meson.build", "configure.ac"),
    *("conftest.py", "noxfile.py", "sitecustomize.py", "usercustomize.py", "*.pth", "*.pyc"),
    *("tsconfig*.json", "vitest.workspace.*", "turbo.json", "nx.json", "gulpfile.*", "Gruntfile.*"),
    *("build.rs", "rust-toolchain", "*.bazel", "*.bzl", "build.zig*", "*.rake", "phpunit*.xml*"),
    *("gradlew", "mvnw", "gradle*.properties", "junit-platform.properties", "testng.xml"),
    *("build.xml", "*.sln", "*.props", "*.targets", "*.runsettings", "dart_test.yaml"),
)
"""Shell scripts, and the names that a build tool or a test runner reads by itself."""

LOCK_FILES: Final = (
    *("*.lock", "*.lockb", "*.lockfile", "*-lock.json", "*.lock.json", "*-lock.yaml"),
    *("npm-shrinkwrap.json", "go.sum", "go.work.sum", "Package.resolved"),
    *("*.dist-info", "*.egg-info", "node_modules"),
)
"""What a package manager writes."""

NAMES_PACKAGES: Final = (
    *LOCK_FILES,
    *("*requirements*.txt", "*requirements*.in", "*constraints*.txt", "setup.py", "Pipfile"),
    *("environment.y*ml", "package.json", "pnpm-workspace.yaml", "deno.json*"),
    *("go.mod", "go.work*", "pom.xml", "*.gradle", "*.gradle.kts", "*.sbt", "deps.edn"),
    *("Gemfile", "*.gemspec", "composer.json", "mix.exs", "pubspec.yaml", "*.cabal", "stack.yaml"),
    *("*.??proj", "nuget.config", "Package.swift", "Podfile"),
    *("conanfile.*", "vcpkg.json", "*.nix"),
)
"""Manifests and lock files. They choose code that will run on the user's machine."""

_RELEASE_NOTE: Final = re.compile(
    r"(?<![^/])\.(changesets?|changelogs?|changes|nx/version-plans)/(?=[^/]+\.(md|rst|txt)$)"
    r"|(?<![^/])\.(changes/unreleased|yarn/versions)/(?=[^/]+\.ya?ml$)"
)
"""Matches the dot folder in the path of a release note, such as `.changeset/`.

Release tools want such a note with each change, so its folder must not make it protected.
"""


def protected(
    changes: Mapping[str, str], spec: WorkspaceSpec, files: Mapping[str, str] | None = None
) -> list[str]:
    """Return the paths that need a person. `changes` has git's status letter for each path.

    Scripts that `setup` or `check` run need one too. To find those, `files` has the base's text of
    each file that defines commands, such as a `Makefile`.
    """
    command_files = files if files and spec.protect is None else {}
    scripts = {path.lower() for path in scripts_of(f"{spec.setup}\n{spec.check}", command_files)}
    return [
        path
        for path, status in changes.items()
        if path.lower() in scripts or _is_protected_by_pattern(path, spec, is_new=status == "A")
    ]


def is_lock_file(path: str) -> bool:
    return _matches(path, LOCK_FILES)


def _is_protected_by_pattern(path: str, spec: WorkspaceSpec, *, is_new: bool) -> bool:
    """Whether a pattern protects the path: one of ALWAYS, of `workspace.protect`, or a default.

    `workspace.protect` replaces the defaults. It and PROTECT, which covers the usual names of
    tests, guard only existing files, so that an agent may add a test.
    """
    if _matches(path, ALWAYS):
        return True
    if spec.protect is not None:
        return not is_new and _matches(path, spec.protect)
    path = _RELEASE_NOTE.sub("", path)
    # With `workspace.tests`, the work must also pass the tests as they were, so they may change.
    if spec.tests is None and not is_new and _matches(path, PROTECT):
        return True
    return posixpath.basename(path) != ".gitignore" and _matches(path, RUNS_TESTS + NAMES_PACKAGES)


def _matches(path: str, patterns: Iterable[str]) -> bool:
    """Whether a pattern names the file or one of its folders, at any depth, ignoring case."""
    return any(fnmatchcase(f"/{path.lower()}/", _glob(one)) for one in patterns)


@lru_cache(maxsize=1024)
def _glob(pattern: str) -> str:
    name = posixpath.normpath(pattern).strip("/").replace("**/", "*").lower()
    return f"*/{name}/*"

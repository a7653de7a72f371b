"""Decides which changes `merge: auto` leaves to a person. No I/O."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable, Mapping
from fnmatch import fnmatchcase
from typing import Final

from crewlet.company.sections.workspace import PROTECT, WorkspaceSpec

ALWAYS: Final = (
    *("AGENTS.md", "AGENTS.*.md", "CLAUDE.md", "CLAUDE.*.md", "GEMINI.md"),
    *(".claude", ".codex", ".gemini", ".mcp.json"),
    *(".github/workflows", ".github/actions", ".gitea/workflows", ".forgejo/workflows"),
    *(".gitlab-ci*", ".gitlab/ci", ".ci", ".circleci", ".buildkite", ".woodpecker*", ".teamcity"),
    *(".travis.yml", ".drone.*", ".cirrus.*", "*appveyor.yml", "Jenkinsfile*"),
    *("*azure-pipelines*", "bitbucket-pipelines.yml", "cloudbuild.*", "buildspec.yml"),
)
"""Instructions for later agents, and what CI runs with its secrets. New files count too."""

_SCRIPT: Final = re.compile(
    r"(?:^|[;&|\n])\s*(?:\w+=\S*\s+)*"
    r"(?:(?:\S*/)?(?:(?:ba|da|z)?sh|source|python[\d.]*|node|ruby|perl|\.)\s+(?:-\S+\s+)*)?"
    r"[\"']?([^\s;&|\"']+)"
)
"""The file that a command runs, by itself or through an interpreter."""


def protected(changes: Mapping[str, str], spec: WorkspaceSpec) -> list[str]:
    """Return the paths that need a person. `changes` has git's status letter for each path."""
    scripts = {posixpath.normpath(one) for one in _SCRIPT.findall(f"{spec.setup}\n{spec.check}")}
    return [
        path
        for path, status in changes.items()
        if path in scripts
        or _matches(path, ALWAYS)
        or (status != "A" and _matches(path, PROTECT if spec.protect is None else spec.protect))
    ]


def _matches(path: str, patterns: Iterable[str]) -> bool:
    """A pattern names a file or a folder at any depth, in any case."""
    names = (posixpath.normpath(one).strip("/").replace("**/", "*").lower() for one in patterns)
    return any(fnmatchcase(f"/{path.lower()}/", f"*/{name}/*") for name in names)

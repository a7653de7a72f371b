"""Reads the `workspace` blocks of a company, its units and its roles."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from msgspec import structs

from crewlet.company.problems import Report
from crewlet.company.reader import SectionValues
from crewlet.company.seats import Directory
from crewlet.company.workspace import WorkspaceSpec

NONE: Final = "none"


_URL: Final = re.compile(r"(https?|ssh|git|file)://\S+")


_CREDENTIALS: Final = re.compile(r"https?://([^/]*@|.*\?)|\w+://[^/@]*:[^/@]*@", re.IGNORECASE)


_BRANCH: Final = re.compile(r"(?!.*\.\.)\w[\w.+-]*(/\w[\w.+-]*)*")


def read_workspaces(record: SectionValues, directory: Directory) -> Mapping[str, WorkspaceSpec]:
    """Return the workspace of each agent seat that has or inherits one, by handle."""
    return dict(_workspaces(record, None, directory))


def _workspaces(
    record: SectionValues, inherited: WorkspaceSpec | None, directory: Directory
) -> Iterator[tuple[str, WorkspaceSpec]]:
    report = directory.report
    outer = _read(record, inherited, report)
    for role in record.records("roles"):
        spec, seat = _read(role, outer, report), directory.by_record.get(id(role))
        if seat is not None and spec is not None and seat.is_agent:
            yield seat.handle, spec
        elif seat is not None and role.record("workspace") is not None:
            report.add(*role.at("workspace"), "a human has no workspace: this seat runs no turns")
    for unit in record.records("units"):
        yield from _workspaces(unit, outer, directory)


def _read(
    record: SectionValues, inherited: WorkspaceSpec | None, report: Report
) -> WorkspaceSpec | None:
    section = record.record("workspace")
    if section is None:
        return inherited
    stated: dict[str, Any] = dict(section.values)
    if fault := _repo_fault(section.line("repo")):
        report.add(*section.at("repo"), fault)
    if section.line("base") and _BRANCH.fullmatch(section.line("base")) is None:
        report.add(*section.at("base"), f"{section.written('base')} is not a branch name")
    if stated.get("repo") == NONE:
        stated["repo"] = ""
    outer = inherited or WorkspaceSpec()
    if outer.repo and _host(stated.get("repo", outer.repo)) != _host(outer.repo):
        outer = structs.replace(outer, token=None)  # a token never goes to another host
    spec = structs.replace(outer, **stated)
    if section.has("token") and spec.repo and not spec.repo.startswith(("https://", "http://")):
        report.add(*section.at("token"), "a token needs a `repo` that starts with https://")
    is_role = record.path.rpartition(".")[2].startswith("roles")
    needs_repo = is_role and not section.has("repo") and set(section.marks) - {"sandbox"}
    if needs_repo and not spec.repo and not report:
        report.add(*record.at("workspace"), "the key 'repo' is missing, here or further out")
    return spec


def _host(repo: str) -> list[str]:
    return repo.split("/")[:3]


def _repo_fault(repo: str) -> str:
    """The messages do not repeat the value, which may contain a password."""
    if _CREDENTIALS.match(repo):
        return "the URL must not contain credentials or a query; write `token: ${NAME}` instead"
    if repo.startswith("-") or "::" in repo.partition("/")[0]:
        return "this is not the URL or path of a repository"
    if "://" in repo and _URL.fullmatch(repo) is None:
        return "the URL must start with https://, http://, ssh://, git:// or file://"
    return ""

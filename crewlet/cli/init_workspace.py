"""What `crewlet init` learns from the repository, and how it tells the user."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from msgspec import Struct

from crewlet.cli.init_team import NEW_BASE, files_of
from crewlet.cli.local_repository import base_of
from crewlet.company.proposals import FIRST_CHECK, FOR_NEW, Proposal, propose
from crewlet.company.templates import Team


class Found(Struct, frozen=True):
    base: str = ""
    proposal: Proposal = Proposal()


NEW: Final = Found(NEW_BASE, FOR_NEW)


def examine(repo: str, folder: Path) -> Found:
    """`repo` is as the company file in `folder` has it."""
    if not repo:
        return Found()
    path = (folder / repo).resolve()
    return Found(base_of(path), propose(files_of(path)))


def summary(team: Team, found: Found) -> Iterator[str]:
    """Yield the proposed keys, and all that they do not cover."""
    if not team.repo:
        return
    yield ""
    yield f"The workspace for {team.repo}:"
    yield from (f"  {key}: {value}" for key, value in team.proposed().items())
    yield from (f"Left out: {line}" for line in found.proposal.left_out)
    if not team.check:
        yield "There is no check, so no work will be tested or merged."
        yield "Add `check: COMMAND` and `merge: ask` to `workspace` in company.yaml."
    if team.check == FIRST_CHECK:
        yield 'Until the repository has a Makefile with the target `test`, work is "not checked".'
    if missing := [name for name in found.proposal.tools if not shutil.which(name)]:
        yield f"The repository needs programs that are not on the PATH: {', '.join(missing)}"

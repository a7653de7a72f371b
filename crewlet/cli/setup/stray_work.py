"""Finds the set-ups in which turns succeed, but their work is dropped or split. No I/O."""

import posixpath
from collections import defaultdict
from collections.abc import Iterator
from typing import Final, NamedTuple

from crewlet.agents.tools.folders import wants_checkout
from crewlet.company import Company
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.features.landing.checks.turn.claims import has_checkout
from crewlet.framework.domains.seats import is_agent_or_program

_FIX_COMMAND: Final = (
    "if it should write in the company file's folder, without a sandbox, give its role no "
    "`workspace`, and move the outer `workspace` into each other agent's role"
)
_FIX_SERVER: Final = "to keep them, give the server `per: seat` and `cwd: own` in this role"
_FIX_COPIES: Final = (
    "let open work end, merge what each copy has into one repository that all nodes reach, and "
    "write its URL as `workspace.repo`"
)


class DoctorWarning(NamedTuple):
    """One warning for `crewlet doctor`: what it is about, what happens, and how to avoid it."""

    subject: str
    detail: str
    fix: str


def dropped_files(company: Company) -> Iterator[DoctorWarning]:
    """Yield each command and tool server whose files do not stay in one folder."""
    specs = company.workspaces
    model_repos = {
        spec.repo for handle, spec in specs.items() if is_agent_or_program(company, handle)
    }
    for seat in company.agents():
        handler = company.handler_of(seat)
        spec = specs.get(seat.handle)
        if spec and handler and handler.command and _shares_checkouts(spec, model_repos):
            where = f"a checkout of {spec.repo} for each conversation, with files of its own"
            yield DoctorWarning(
                f"files of {seat.handle}", f"its command runs in {where}", _FIX_COMMAND
            )
        for server in seat.tools:
            if server.write and wants_checkout(server) and not has_checkout(company, seat.handle):
                why = "the seat has no checkout, so the server's folder is deleted when it stops"
                yield DoctorWarning(f"files of {server.name} for {seat.handle}", why, _FIX_SERVER)


def _shares_checkouts(spec: WorkspaceSpec, model_repos: set[str]) -> bool:
    """Whether a command seat gets a checkout for each conversation of a models' repository.

    It has probably inherited that by mistake. A repository on which no model works (one not in
    `model_repos`) was meant for commands.
    """
    return bool(spec.repo) and spec.repo in model_repos and spec.per != "seat"


def split_in_a_fleet(company: Company) -> Iterator[DoctorWarning]:
    """Yield each repository that is a path, unless all its seats are placed on one node."""
    # By repository, the nodes on which its seats are placed. '' means that any node may run one.
    nodes: dict[str, set[str]] = defaultdict(set)
    for seat in company.agents():
        spec = company.workspaces.get(seat.handle)
        if spec and spec.is_local and has_checkout(company, seat.handle):
            nodes[posixpath.normpath(spec.repo.removeprefix("file://"))].add(
                seat.placement.node if seat.placement else ""
            )
    for repo, ids in nodes.items():
        if len(ids) > 1 or "" in ids:
            why = (
                f"the repository {repo} is a path; unless all nodes of the fleet share that "
                "folder, each pushes and merges into its own copy"
            )
            yield DoctorWarning(f"copies of {repo}", why, _FIX_COPIES)

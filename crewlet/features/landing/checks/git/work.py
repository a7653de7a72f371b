"""Reads a branch's commits and changed files from git, for its stored landing."""

from msgspec import structs

from crewlet.agents.workspaces.repository import SUBJECT_CHARS, Commit, Repository
from crewlet.features.landing.checks.machine.evidence import Work
from crewlet.features.landing.checks.machine.verdict import one_line
from crewlet.turns.contract.branch import Branch, shown
from crewlet.turns.runs.publication import MAX_FILES


async def work_on(branch: Branch, handle: str, repository: Repository) -> Work:
    """Describe the seat's branch, with its commits and changed files. Raises GitFailed."""
    work = Work(seat=handle, branch=branch.name, head=branch.head, unpushed=branch.unpushed_and_why)
    if not branch.files:
        return work
    commits, count = await repository.commits(branch.base, branch.head)
    is_ahead = await repository.is_straight_ahead(branch.base, branch.head)
    return structs.replace(
        work,
        start=branch.base if is_ahead else await repository.fork_point(branch.base, branch.head),
        commits=tuple(Commit(one.id, one_line(one.subject, SUBJECT_CHARS)) for one in commits),
        commit_count=count,
        files=tuple(structs.replace(one, path=shown(one.path)) for one in branch.files[:MAX_FILES]),
        file_count=len(branch.files),
    )

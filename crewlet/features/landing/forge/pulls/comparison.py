"""Compares a pull request with its base in git: conflicts, foreign commits, closed issues.

The forge's own `mergeable` is not used, because it can be false for other causes than a conflict.
"""

from collections.abc import Collection

from crewlet.agents.workspaces.git import GitFailed
from crewlet.agents.workspaces.lost import NODE_EMAIL
from crewlet.agents.workspaces.repository import Repository
from crewlet.company import Company
from crewlet.company.sections.forge import CI_FILES
from crewlet.features.landing.checks.git.runner import Tips
from crewlet.features.landing.checks.machine.pull import Comparison
from crewlet.features.landing.checks.machine.sentences import FOREIGN
from crewlet.features.landing.forge.markup import closed_by
from crewlet.turns.contract.branch import listed


async def compare(
    repository: Repository, tips: Tips, company: Company, issues: Collection[int]
) -> Comparison:
    """Compare the head with the base. Raises GitFailed.

    `issues` are the numbers of the issues that the work's commit messages are allowed to close.
    """
    span = f"{tips.base}..{tips.head}"
    authors = await repository.git("log", "--format=%an <%ae>", span, "--")
    has_foreign = not all(is_agent_author(author, company) for author in set(authors.splitlines()))
    return Comparison(
        head=tips.head,
        base=tips.base,
        conflicts=await _conflicts(repository, tips),
        has_ci_files=bool(await repository.git("ls-tree", tips.base, "--", *CI_FILES)),
        has_foreign=has_foreign,
        why_needs_person=FOREIGN
        if has_foreign
        else await _why_needs_person(repository, span, issues),
    )


async def _conflicts(repository: Repository, tips: Tips) -> bool:
    """Whether a merge has conflicts. False with git before 2.38; the check then finds them."""
    try:
        await repository.git("merge-tree", "--write-tree", tips.base, tips.head)
    except GitFailed as error:
        return error.code == 1
    return False


def is_agent_author(author: str, company: Company) -> bool:
    """Whether a commit's `author`, as `NAME <ADDRESS>`, is an agent or the node.

    The name must match too, because an agent may use the address of a person's account.
    """
    name, _, email = author.removesuffix(">").rpartition("<")
    known = {("crewlet", NODE_EMAIL)}
    for seat in company.agents():
        addresses = filter(None, (seat.email, f"{seat.handle}@crewlet.invalid"))
        known |= {(_as_in_git(seat.name), address) for address in addresses}
    return (_as_in_git(name), email) in known


def _as_in_git(name: str) -> str:
    """Return a name without the characters that git strips from an author's name."""
    return name.replace("<", "").replace(">", "").strip(" .,:;\"'\\")


async def _why_needs_person(repository: Repository, span: str, issues: Collection[int]) -> str:
    """Return why the commits need a person if one of them closes another issue, or else ''."""
    messages = await repository.git("log", "--format=%B", span, "--")
    if others := sorted(set(closed_by(messages)) - {f"#{number}" for number in issues}):
        return f"The message of a commit may end the issue {listed(others)}, so a person decides."
    return ""

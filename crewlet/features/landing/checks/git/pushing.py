"""Pushes a checked merge commit to the base branch, unless the base has moved since the check."""

from crewlet.agents.workspaces.git import GitFailed
from crewlet.agents.workspaces.repository import Repository
from crewlet.features.landing.checks.git.own_checkout import checkouts_of
from crewlet.features.landing.checks.git.runner import Tips


async def land(repository: Repository, tips: Tips, commit: str) -> str:
    """Move the base from `tips.base` to `commit`, and return what the server has printed.

    The commit is pushed from the node's clone, which no check can write to. Raises GitFailed; only
    a fetch then tells whether the base has the commit.
    """
    if not tips.base:
        raise GitFailed("it has no base branch yet")
    for checkout in await checkouts_of(repository.url):
        if checkout.branch == tips.base_name:  # git refuses a push to a checked-out branch
            await checkout.advance(repository.clone.path, tips.base, commit)
            return ""
    return await repository.push(tips.base_name, tips.base, commit)

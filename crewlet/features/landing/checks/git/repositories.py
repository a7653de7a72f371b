"""Tells whether two URLs or paths name the same git repository.

A branch's stored landing keeps the spelling that it was made with, because that is part of its id.
Without this, a new spelling in the company file would lose track of open work.
"""

from crewlet.features.landing.checks.machine.landing import plain_url
from crewlet.framework.feature import Host


def canonical_url(host: Host, repo: str) -> str:
    """Return a text that is equal for all spellings of the repository."""
    if not repo or (workspaces := host.workspaces()) is None:
        return repo
    url = workspaces.url_of(repo.removeprefix("file://"))
    # On a disk, `app` and `app.git` are two repositories.
    return url.removesuffix("/.git") if url.startswith("/") else plain_url(url)


def is_same_repo(host: Host, one: str, other: str) -> bool:
    return one == other or canonical_url(host, one) == canonical_url(host, other)

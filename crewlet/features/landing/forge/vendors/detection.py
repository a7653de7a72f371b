"""Finds out which forge has a repository, for `init` and `doctor`."""

import re
from typing import Final

from actors.ports import Clock
from crewlet.company.sections.forge import FORGES, Address, address_of
from crewlet.features.landing.forge.vendors.connection import connect
from crewlet.features.outbound.failure import PostFailed

_AT_GITHUB: Final = re.compile(r"(?i)https://((www\.)?github\.com|[\w-]+\.ghe\.com)/")


async def detect(repo: str, token: str, clock: Clock) -> Address | None:
    """Return the repository's address on GitHub or Gitea, or None if its server is neither.

    Raises PostFailed if that stays unknown, because the server is down or refuses the token.
    """
    try:
        if _AT_GITHUB.match(repo):
            return address_of("github", repo)
        addresses = [address_of(vendor, repo) for vendor in FORGES]
    except ValueError:
        return None
    unclear_failure = None
    for address in addresses:
        try:
            async with connect(address, token, clock) as forge:
                if (await forge.repository()).default_branch:
                    return address
        except PostFailed as failure:
            if failure.kind == "outage" or failure.status in (401, 403):
                unclear_failure = failure
    if unclear_failure is not None:
        raise unclear_failure
    return None

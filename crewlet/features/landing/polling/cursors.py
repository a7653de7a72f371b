"""Where the pollers store how far they have read. A cursor outlasts any pause of the node."""

from __future__ import annotations

import hashlib
from contextlib import suppress
from typing import Final

from crewlet.broker.coordination.archive import discard
from crewlet.broker.coordination.store import OWNERSHIP, Bucket, Store
from crewlet.company import Company
from crewlet.company.sections.integrations import POLLED, PolledIntegration
from crewlet.errors import StoreUnavailable

CURSORS: Final = Bucket("cursors", log=OWNERSHIP)


def cursor_key(url: str, repo: str, name: str = "") -> str:
    whole_name = f"{url} {repo.casefold()} {name}".rstrip()
    return hashlib.sha256(whole_name.encode()).hexdigest()[:24]


async def forget_unpolled(store: Store, company: Company) -> None:
    """Else a repository that is polled again a year later would wake seats for that year."""
    polled = {
        cursor_key(company.posting.url(vendor), repo)
        for vendor in POLLED
        if isinstance(settings := company.integrations.of(vendor), PolledIntegration)
        for repo in settings.poll
    }
    with suppress(StoreUnavailable):  # the next start or revision tries again
        for entry in await store.list(CURSORS):
            if entry.key not in polled:
                await discard(store, CURSORS, entry.key, entry.revision)

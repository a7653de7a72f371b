"""Where the pollers store how far they have read. A cursor outlasts any pause of the node."""

import hashlib
from contextlib import suppress
from typing import Final

from msgspec import Struct

from crewlet.broker.coordination.store import OWNERSHIP, Bucket, Store
from crewlet.broker.coordination.table import StoreTable
from crewlet.company import Company
from crewlet.company.sections.integrations import POLLED, PolledIntegration
from crewlet.errors import StoreUnavailable

CURSORS: Final = Bucket("cursors", log=OWNERSHIP)


class Cursor(Struct, omit_defaults=True):
    """How far one repository has been read. Times are in seconds, by the vendor's clock.

    All before `since` is done. `done` has the ids and times of later events that are done too.
    `behind` has a cursor for each issue or pull request that could not be finished, by its number.
    Those are read again at each poll.
    """

    since: float
    done: dict[str, float] = {}
    behind: dict[int, Cursor] = {}


POLLS: Final = StoreTable(
    CURSORS, "{repository}", Cursor, until="its polling ends", erasure="no_text"
)


def cursor_key(url: str, repo: str, name: str = "") -> str:
    whole_name = f"{url} {repo.casefold()} {name}".rstrip()
    return hashlib.sha256(whole_name.encode()).hexdigest()[:24]


async def forget_unpolled(store: Store, company: Company) -> None:
    """Erase the cursors of repositories that are no longer polled.

    Otherwise, if one were polled again a year later, all events of that year would wake seats.
    """
    polled = {
        cursor_key(company.posting.url(vendor), repo)
        for vendor in POLLED
        if isinstance(settings := company.integrations.of(vendor), PolledIntegration)
        for repo in settings.poll
    }
    with suppress(StoreUnavailable):  # the next start or revision tries again
        for row in await POLLS.readable(store):
            if row.key not in polled:
                await POLLS.discard(store, row.key, row.revision)

"""Runs a domain's migration on its copy, in short transactions between those of the applier."""

import contextlib
import time
from collections.abc import Iterator
from typing import Final

import apsw

from crewlet.storage.statelog.domain import Domain
from crewlet.storage.statelog.schema import WriteTables

STEP_S: Final = 0.05

_END: Final = object()


class Migration:
    """One pass over one file. After an error or a kill, a new pass finds what is left."""

    def __init__(self, domain: Domain) -> None:
        self._domain = domain
        self._steps: Iterator[object] | None = None

    def step(self, db: apsw.Connection) -> bool:
        """Migrate for about STEP_S of CPU time in one transaction. Return True if all is done.

        At the end, a file that is mostly free pages is shrunk.
        """
        if self._domain.migrate is None:
            return True
        steps = self._steps or self._domain.migrate(WriteTables(db))
        self._steps = None  # so that the next call starts a new pass if this one raises
        deadline = time.thread_time() + STEP_S
        with db:
            while (more := next(steps, _END) is not _END) and time.thread_time() < deadline:
                continue
        self._steps = steps
        if not more and db.pragma("freelist_count") > max(256, db.pragma("page_count") // 2):
            with contextlib.suppress(apsw.FullError):  # the file then reuses its free pages
                db.execute("VACUUM")
                db.pragma("wal_checkpoint", "TRUNCATE")
        return not more

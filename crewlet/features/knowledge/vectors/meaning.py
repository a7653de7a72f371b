"""Finds pages and items that are close in meaning to a query, by comparing their vectors.

Each data node has a copy of the vectors, and an embedder for the query. After a failure, searches
use words alone until a probe succeeds.
"""

import asyncio
from collections.abc import Callable
from typing import Final

from actors.machines.retry_policy import Backoff
from actors.tasks import Tasks
from crewlet.common.chores import Chores
from crewlet.errors import CrewletError
from crewlet.features.knowledge.vectors.embedder import PROBE, Embedder, NotEmbedded
from crewlet.features.knowledge.vectors.matrix import Floats, Scan, VectorTable, unit
from crewlet.features.knowledge.vectors.refill import CATCH_UP_S, Refill
from crewlet.features.monitoring.alarms.lasting import FailureTracker
from crewlet.storage.statelog.derived import DerivedCopy, DerivedLog

QUERY_TIMEOUT_S: Final = 1.0
"""How long a search waits for its query's vector, before it uses words alone."""

RETRIES: Final = Backoff(0.5, 60.0)


class SemanticIndex:
    """One embedding model with its vectors. `usable` says whether searches use it now.

    `failure` is the alarm for an unusable model. `changed` is called when there may be new work for
    `refill`.
    """

    def __init__(
        self,
        log: DerivedLog,
        embedder: Embedder,
        failure: FailureTracker,
        changed: Callable[[], None],
    ) -> None:
        self.table = VectorTable(embedder.model, changed)
        self.usable = False
        self._embedder = embedder
        self._failure = failure
        self._changed = changed
        self._copy = DerivedCopy(log, self.table)
        self.refill = Refill(log, self._copy, self.table, embedder)
        self._tasks = Tasks()

    def start(self, chores: Chores) -> None:
        self._copy.start(chores)
        self._tasks.start(self._recover(probe=False), name="embedder")

    async def stop(self) -> None:
        self.usable = False
        await self._tasks.stop()
        await self._copy.stop()
        await self._embedder.close()

    async def similar(self, domain: str, text: str, floor: float) -> Scan | None:
        """Return the documents whose similarity to `text` is at least `floor`.

        Return None if the model is unusable, fails, or takes longer than QUERY_TIMEOUT_S.
        """
        if not self.usable:
            return None
        # A slow query is not cancelled. Its answer is still read, so that its cost is recorded,
        # and the local model's process does not have to be restarted.
        query = self._tasks.start(self._query(text), name="query")
        await asyncio.wait([query], timeout=QUERY_TIMEOUT_S)
        if not query.done():
            self._failed(f"a query took more than {QUERY_TIMEOUT_S:g} s")
        elif not query.cancelled() and (vector := query.result()) is not None:
            return await self.table.matrices[domain].scan(vector, floor)
        return None

    async def _query(self, text: str) -> Floats | None:
        try:
            (vector,) = await self._embedder.embed([text])
        except NotEmbedded as error:
            self._failed(str(error))
            return None
        self.table.expect(len(vector))
        return unit(vector)

    def _failed(self, reason: str) -> None:
        if self.usable:
            self.usable = False
            self._failure.failed(reason)
            self._tasks.start(self._recover(probe=True), name="embedder")

    async def _recover(self, *, probe: bool) -> None:
        """Try until the model works, and then mark it as usable.

        With `probe`, as after a failure, it must embed a text within QUERY_TIMEOUT_S. Without it,
        as at the start, the copy of the vectors first gets time to catch up.
        """
        loop = asyncio.get_running_loop()
        for wait_s in RETRIES.waits():
            try:
                with self._failure.watching():
                    await self._embedder.prepare()
                    began = loop.time()
                    if probe:
                        await self._embedder.embed([PROBE])
                        if loop.time() - began > QUERY_TIMEOUT_S:
                            raise NotEmbedded(f"a query took more than {QUERY_TIMEOUT_S:g} s")
                    else:
                        await self._copy.catch_up(CATCH_UP_S)
                break
            except CrewletError:
                await asyncio.sleep(wait_s)
        self.usable = True
        self._changed()

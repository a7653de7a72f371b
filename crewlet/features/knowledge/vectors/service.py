"""Connects a node's search indexes to the company's embedding model, for search by meaning.

Every node embeds its own queries. One node at a time runs the singleton `worker:vectors`, which
embeds the pages and items that have changed.
"""

import asyncio
import unicodedata
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from msgspec import Struct

from actors.fleet.lease import WORKER, SeatLease
from actors.tasks import Tasks
from crewlet.broker.logs import LogError
from crewlet.common.chores import Chore
from crewlet.company import Company
from crewlet.company.sections.search import Embeddings, missing_extra
from crewlet.errors import CrewletError
from crewlet.features.knowledge.vectors.embedder import Embedder
from crewlet.features.monitoring.alarms.feature import NodeAlarms
from crewlet.features.spending.budgets.reservations import Budgets
from crewlet.framework.feature import Host
from crewlet.storage.statelog.corpus import Ranking
from crewlet.storage.statelog.derived import DerivedLog

if TYPE_CHECKING:  # a company without embeddings needs no numpy
    from crewlet.features.knowledge.vectors.meaning import SemanticIndex
    from crewlet.storage.statelog.copy.replica import Replica
    from crewlet.storage.statelog.search.indexer import Indexer
    from crewlet.storage.statelog.search.meaning import Similarities

DUTY: Final = "vectors"

LINGER_S: Final = 1.0
"""The wait after a change, so that one round embeds a burst of changes."""

IDLE_POLL_S: Final = 60.0
"""The wait between two rounds if nothing changes."""

RETRY_S: Final = 10.0

HAND_OFF_S: Final = 120.0
"""A node whose model has not worked for this long gives the singleton to another."""

DISCARD_S: Final = 600.0
"""How long after embeddings are turned off the log of vectors is emptied.

It must be emptied, because nothing would remove the vectors of purged pages any more. The delay
lets a user undo a mistaken revision without paying for all vectors again.
"""


def is_latin(text: str) -> bool:
    """Whether at least 80% of the letters are Latin.

    The local model knows no other script, and finds all texts in another script alike.
    """
    letters = [char for char in text if char.isalpha()]
    latin = sum("LATIN" in unicodedata.name(char, "") for char in letters)
    return latin >= 0.8 * len(letters)


class Coverage(Struct, frozen=True, kw_only=True):
    """How many of a log's documents lack current vectors on this node; None if that is unknown.

    `ranking` is that of a search now, and `problem` says what fails."""

    log: str
    model: str
    ranking: Ranking
    documents: int | None
    unembedded: int | None
    problem: str


class VectorSearch:
    """The search by meaning on one node."""

    def __init__(self, host: Host, log: DerivedLog) -> None:
        self._host = host
        self._log = log
        alarm = partial(host.use(NodeAlarms).lasting, "search_degraded")
        fix = "correct the cause, or remove `search.embeddings`; the node tries again by itself"
        self._query_failures = alarm("search ranks by words only", fix)
        self._refill_failures = alarm("changed pages and items get no vectors", fix)
        self._settings: Embeddings | None = None
        self._index: SemanticIndex | None = None
        self._due = asyncio.Event()
        self._discarding = Tasks()
        self._worked_at = 0.0
        host.state_logs.add_companion(self._attach)

    async def follow(self, company: Company) -> None:
        """Start, replace or stop the embedding model to match a revision of the company file."""
        host = self._host
        old = self._settings
        has_logs = host.state_logs.has_data and bool(company.spaces or company.projects)
        self._settings = new = company.embeddings if has_logs else None
        await self._discarding.stop()
        if has_logs and new is None:
            self._discarding.start(self._discard(), name="vectors-discard")
        if old is not None and new is not None and old.model == new.model:
            return
        await self._stop_index()
        if new is not None and (missing := missing_extra(new)):
            self._query_failures.failed(missing)
        elif new is not None:
            from crewlet.features.knowledge.vectors.meaning import SemanticIndex

            self._index = SemanticIndex(
                self._log, self._embedder(new), self._query_failures, self._due.set
            )
            self._index.start(host.chores)

    async def stop(self) -> None:
        await self._discarding.stop()
        await self._stop_index()

    async def coverage(self) -> list[Coverage]:
        """Return, for each searchable log, how many documents still lack vectors."""
        rows = []
        index = self._index
        for domain, indexer in self._indexers().items() if self._settings else ():
            documents = await indexer.documents()
            lacking = None
            if index is not None and documents is not None:
                lacking = len(index.table.matrices[domain].lacking(documents))
            usable = index is not None and index.usable
            problem = self._query_failures.reason or self._refill_failures.reason
            row = Coverage(
                log=domain,
                model="" if index is None else index.table.model,
                ranking="hybrid" if usable else "words",
                documents=None if documents is None else len(documents),
                unembedded=lacking,
                problem=problem or ("" if usable else "the model is being loaded"),
            )
            rows.append(row)
        return rows

    async def run(self, lease: SeatLease) -> None:
        """Embed changed documents for as long as this node holds the singleton.

        No fence is needed: a node that has lost the lease can at worst embed a text twice.
        """
        self._worked_at = self._host.clock.monotonic()
        embed = partial(self._embed, lease, set[str]())
        chore = Chore("embedding", embed, self._poll_interval_s, wake=self._due, linger_s=LINGER_S)
        try:
            await self._host.chores.run(chore)
        finally:
            self._refill_failures.ended()

    def _poll_interval_s(self) -> float:
        return RETRY_S if self._refill_failures.reason else IDLE_POLL_S

    async def _embed(self, lease: SeatLease, caught_up: set[str]) -> None:
        """Run one round. Hand the job to another node if the model stays unusable."""
        now = self._host.clock.monotonic()
        if self._index is not None and self._index.usable:
            self._worked_at = now
        elif now - self._worked_at > HAND_OFF_S:
            self._worked_at = now
            await self._host.fleet.hand_off(WORKER + DUTY)
        with suppress(CrewletError), self._refill_failures.watching():
            # `search_degraded` reports it.
            while await self._embed_some(lease, caught_up):
                self._refill_failures.ended()
                self._worked_at = self._host.clock.monotonic()
                await asyncio.sleep(LINGER_S / 10)

    async def _embed_some(self, lease: SeatLease, caught_up: set[str]) -> bool:
        """Remove outdated vectors and add some missing ones. Return whether work is left.

        `caught_up` collects the logs whose local copy has been up to date since this node took the
        singleton. Only those are embedded.
        """
        index = self._index
        host = self._host
        more = False
        if index is None or host.settings.retention.mode != "normal":
            return False

        def may_work() -> bool:
            return lease.may_start(host.clock.monotonic())

        # If this node's copy of the texts lagged, it would replace new vectors by outdated ones.
        copies = [one for one in host.state_logs.statuses() if not one.refusal]
        caught_up.update(one.domain for one in copies if one.lag == 0)
        ready_logs = caught_up.intersection(one.domain for one in copies)
        indexers = {name: one for name, one in self._indexers().items() if name in ready_logs}
        for domain, indexer in indexers.items() if may_work() else ():
            await index.refill.remove(domain, indexer)
        for domain, indexer in indexers.items() if index.usable else ():
            more |= await index.refill.add(domain, indexer, may_work)
        return more

    def _indexers(self) -> dict[str, Indexer]:
        logs = self._host.state_logs
        replicas = filter(None, (logs.replica(one.name) for one in logs.domains()))
        return {one.domain.name: one.indexer for one in replicas if one.indexer is not None}

    def _attach(self, replica: Replica) -> None:
        if replica.indexer is not None:
            replica.indexer.search_by_meaning(partial(self._similar, replica.domain.name))
            replica.add_listener(self._due.set)

    async def _similar(self, domain: str, text: str) -> Similarities | None:
        """Return the documents similar to a query, or None if only its words can be searched."""
        if self._index is None or self._settings is None or not text.strip():
            return None
        if self._settings.model is None and not is_latin(text):
            return None
        return await self._index.similar(domain, text, self._settings.min_similarity)

    def _embedder(self, settings: Embeddings) -> Embedder:
        if settings.model is not None:
            from crewlet.features.knowledge.vectors.endpoint import EndpointEmbedder

            return EndpointEmbedder(settings.model, self._host, self._host.use(Budgets))
        from crewlet.features.knowledge.vectors.local import LocalEmbedder

        folder = self._host.settings.search.model_dir
        return LocalEmbedder(folder and str(Path(folder).expanduser().absolute()))

    async def _stop_index(self) -> None:
        index = self._index
        self._index = None
        if index is not None:
            await index.stop()
        self._query_failures.ended()

    async def _discard(self) -> None:
        """Empty the log of vectors after DISCARD_S."""
        await asyncio.sleep(DISCARD_S)
        if not self._host.vitals.behind() and self._host.settings.retention.mode == "normal":
            with suppress(LogError):  # most companies never had the log
                await self._log.logs.purge(self._log.stream, below=2**63 - 1)

"""Search by meaning and usage, at a usual size and at ten times that.

The vectors are random, because an exact scan takes the same time for any. The time of a search is
that of the scan, the word index and the score; a model adds its time for the query.
"""

import asyncio
import time
import tracemalloc
from collections.abc import Callable, Iterable
from datetime import date, timedelta
from random import Random
from statistics import median, quantiles
from string import ascii_lowercase
from typing import Any, Final

import msgspec

from benchmarks.report import Report
from crewlet.company.sections.search import Embeddings, missing_extra
from crewlet.features.knowledge.pages import arguments, commands, questions
from crewlet.features.knowledge.pages.domain import PAGES
from crewlet.features.spending.usage.records import KEEP_DAYS, Amounts, SeatDay
from crewlet.features.spending.usage.table import UsageTable
from crewlet.storage.statelog.search.index import SearchIndex
from crewlet.storage.statelog.search.indexer import with_index
from crewlet.testing.statelog import DomainTester

WINDOWS_A_PAGE: Final = 5
NUMBERS: Final = 384
ITEMS_A_DAY: Final = 20
WORDS: Final = 20_000
FILLER: Final = 100
"""The commonest words of a language are filler, which a query drops."""

TODAY: Final = date(2030, 1, 1)


def run(*, quick: bool) -> Report:
    report = Report("derived")
    for scale in (1, 10):
        asyncio.run(_usage(report, scale * (1 if quick else 10)))
    if missing := missing_extra(Embeddings()):
        report.missing("search", missing)
    for scale in () if missing else (1, 10):
        asyncio.run(_search(report, scale * (5 if quick else 1000)))
    return report


def _megabytes(put: Callable[[str, bytes], None], records: Iterable[tuple[str, bytes]]) -> float:
    tracemalloc.start()
    for subject, body in records:
        put(subject, body)
    size = tracemalloc.get_traced_memory()[0]
    tracemalloc.stop()
    return size / 1e6


async def _usage(report: Report, seats: int) -> None:
    table, subject = UsageTable(), f"usage, {seats} seats"
    amounts = Amounts(nano_usd=10**8, input_tokens=50_000, output_tokens=900, turns=2, requests=9)

    def record(seat: int, back: int) -> tuple[str, bytes]:
        items = {f"tracker S{seat}-{back * 5 + n}": amounts for n in range(ITEMS_A_DAY)}
        by = {"item": items, "model": {"big": amounts}, "outcome": {"ack": amounts}}
        day = TODAY - timedelta(days=back)
        found = SeatDay[Any](day=day, seat=f"s{seat}", through=1, total=amounts, by=by)
        return f"{day}.{seat}", msgspec.json.encode(found)

    records = (record(seat, back) for seat in range(seats) for back in range(KEEP_DAYS))
    report.add(subject, "memory", "MB", _megabytes(table.put, records))
    for by in ("seat", "item"):
        times = []
        for _ in range(3):
            began = time.process_time()
            await table.sums(by, TODAY - timedelta(days=29), TODAY, "", str)
            times.append(time.process_time() - began)
        report.add(subject, f"30 days by {by}", "ms CPU", 1000 * median(times))


async def _search(report: Report, count: int) -> None:
    from crewlet.features.knowledge.vectors.matrix import Record, VectorTable, unit

    random, pages = Random(1), DomainTester(PAGES)
    subject = f"search, {count * WINDOWS_A_PAGE:,} windows"

    vocabulary = ["".join(random.choices(ascii_lowercase, k=7)) for _ in range(WORDS)]

    def text(words: int, first: int = 1, last: int = WORDS) -> str:
        """A word's share falls with its rank, as in a language."""
        ranks = (first * (last / first) ** random.random() for _ in range(words))
        return " ".join(vocabulary[int(rank) - 1] for rank in ranks)

    pages.write(commands.SET_SPACE, arguments.SetSpace(key="eng"))
    for number in range(count):
        page = arguments.CreatePage(space="eng", title=f"Page {number}", body=text(500))
        pages.write(commands.CREATE, page)
    assert PAGES.corpus is not None
    index, table = SearchIndex(PAGES.corpus), VectorTable("random")
    while index.step(pages.tables):
        pass

    def record(id: str, digest: bytes) -> tuple[str, bytes]:
        found = Record(
            domain="pages",
            id=id,
            model="random",
            digest=digest,
            offsets=(0,) * WINDOWS_A_PAGE,
            digests=(digest[:12],) * WINDOWS_A_PAGE,
            scales=(0.0007,) * WINDOWS_A_PAGE,
            numbers=memoryview(random.randbytes(WINDOWS_A_PAGE * NUMBERS)),
        )
        return id, msgspec.msgpack.encode(found)

    records = (record(id, one.digest) for id, one in (index.documents() or {}).items())
    report.add(subject, "memory", "MB", _megabytes(table.put, records))

    async def search_ms(words: str) -> float:
        query = unit([random.gauss() for _ in range(NUMBERS)])
        args, began = arguments.SearchPages(query=words), time.process_time()
        scan = await table.matrices["pages"].scan(query, 0.1)
        found = with_index(questions.SEARCH, index, similar=scan).run(pages.tables, args)
        assert (found.ranking, found.unembedded) == ("hybrid", 0)
        assert found.hits or count < 100  # a few pages may lack all words of a query
        return 1000 * (time.process_time() - began)

    uncommon, common = [], []
    for _ in range(60):
        uncommon.append(await search_ms(text(4, first=FILLER)))
        common.append(await search_ms(text(4, last=FILLER)))
    p95, common_p95 = (quantiles(times, n=20)[-1] for times in (uncommon, common))
    report.add(subject, "a search, median", "ms CPU", median(uncommon))
    report.add(subject, "a search, p95", "ms CPU", p95)
    report.add(subject, "a search for common words, p95", "ms CPU", common_p95, common_p95 / p95)

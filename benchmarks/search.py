"""How well the search of pages ranks, on SciFact: 5,183 abstracts and 300 claims.

The data is by Wadden et al., "Fact or Fiction: Verifying Scientific Claims" (EMNLP 2020, Allen
Institute for AI); claims and labels are under CC BY 4.0, and the abstracts under ODC-By 1.0.
`SCIFACT_DIR` names a folder with `corpus.jsonl` (or `.jsonl.xz`), `queries.jsonl` and `qrels.tsv`.
"""

import asyncio
import json
import lzma
import math
import os
import tempfile
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from statistics import mean
from typing import Final

from benchmarks.report import OURS, Report
from crewlet.company import parse_company
from crewlet.company.sections.search import Embeddings, missing_extra
from crewlet.features.knowledge.pages import arguments, commands, names, questions
from crewlet.node import Node
from crewlet.storage.statelog.corpus import Ranking
from crewlet.storage.statelog.envelope import SYSTEM, Author

VARIABLE: Final = "SCIFACT_DIR"
DEPTH: Final = 10

WORDS: Final = f"{OURS}, words"
HYBRID: Final = f"{OURS}, `embeddings: local`"

COMPANY: Final = "name: Papers\nspace: papers\nroles: [{name: reader}]\n"


def run(*, quick: bool) -> Report:
    """A quick run ranks by words only, because embedding takes minutes."""
    report = Report("search")
    if not (named := os.environ.get(VARIABLE)):
        report.missing(OURS, f"{VARIABLE} does not name the folder of SciFact")
        return report
    folder, relevant = Path(named), defaultdict(set)
    for line in (folder / "qrels.tsv").read_text().splitlines():
        query, document, grade = line.split("\t")
        if grade.isdecimal() and int(grade):
            relevant[query].add(document)
    queries = _rows(folder / "queries.jsonl")
    claims = [(one["text"], relevant[one["_id"]]) for one in queries if one["_id"] in relevant]
    rankings: dict[str, Ranking] = {WORDS: "words"}
    if missing := missing_extra(Embeddings()):
        report.missing(HYBRID, missing)
    elif not quick:
        rankings[HYBRID] = "hybrid"
    abstracts = _rows(folder / "corpus.jsonl")
    with tempfile.TemporaryDirectory() as data:
        asyncio.run(
            _measure(report, Path(data), abstracts, claims[: 30 if quick else None], rankings)
        )
    return report


async def _measure(
    report: Report,
    data: Path,
    abstracts: list[dict[str, str]],
    claims: Sequence[tuple[str, Collection[str]]],
    rankings: Mapping[str, Ranking],
) -> None:
    company = parse_company(COMPANY + "search: {embeddings: local}" * (HYBRID in rankings))
    async with Node(company, turn=_idle, data=data, web=False, admin=False) as node:
        epochs = _epochs(node)
        documents = await _load(node, abstracts)
        for name, ranking in rankings.items():
            gains, recalls = [], []
            for text, wanted in claims:
                found = [documents[id] for id in await _search(node, text, ranking)]
                gains.append(ndcg(found, wanted))
                recalls.append(sum(id in wanted for id in found) / len(wanted))
            report.add(name, f"nDCG@{DEPTH}", "", mean(gains))
            report.add(name, f"recall@{DEPTH}", "", mean(recalls))
        if _epochs(node) != epochs:
            raise RuntimeError("the node lost its lease while it indexed and embedded")


def _epochs(node: Node) -> list[int]:
    return [session.epoch for session in node.parts.lease_cache.sessions()]


async def _idle(turn: object) -> None:
    """No seat gets a message."""


async def _search(node: Node, text: str, ranking: Ranking) -> list[str]:
    """Wait until the index and the vectors are complete. Raises TimeoutError after 30 minutes."""
    args = arguments.SearchPages(query=text, limit=DEPTH, ranking=ranking)
    async with asyncio.timeout(1800):
        while True:
            found = (await node.state_logs.read(questions.SEARCH, args, surface="rest")).value
            if found.ranking == ranking and not found.indexing and not found.unembedded:
                return [hit.id for hit in found.hits]
            await asyncio.sleep(0.1 if ranking == "words" else 5)


def ndcg(found: Sequence[str], wanted: Collection[str]) -> float:
    gain = sum(1 / math.log2(rank) for rank, one in enumerate(found, 2) if one in wanted)
    return gain / sum(1 / math.log2(rank + 2) for rank in range(min(DEPTH, len(wanted))))


def _rows(path: Path) -> list[dict[str, str]]:
    data = path.read_bytes() if path.exists() else lzma.decompress(Path(f"{path}.xz").read_bytes())
    return [json.loads(line) for line in data.splitlines()]


async def _load(node: Node, abstracts: list[dict[str, str]]) -> dict[str, str]:
    """Write each abstract as a page. Return the abstracts' ids by those of the pages."""
    documents, taken, by = {}, set(), Author(name="benchmark", role=SYSTEM)
    await node.state_logs.write(commands.SET_SPACE, arguments.SetSpace(key="papers"), by=by)
    for one in abstracts:
        title = one["title"][: names.MAX_TITLE_CHARS].strip()
        if names.canonical(title) in taken:
            title = f"{title[: names.MAX_TITLE_CHARS - 20]} ({one['_id']})"
        taken.add(names.canonical(title))
        page = arguments.CreatePage(space="papers", title=title, body=one["text"])
        written = await node.state_logs.write(commands.CREATE, page, by=by)
        documents[written.result["id"]] = one["_id"]
    return documents

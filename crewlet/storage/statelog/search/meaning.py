"""Ranks by words and by meaning together, given each document's similarity to the query. No I/O."""

from collections.abc import Iterator, Mapping, Set
from typing import Final, NamedTuple, Protocol

from crewlet.storage.statelog.corpus import Match, Matched

HITS_PER_RANKING: Final = 100
"""How many documents the ranking by words, and the one by meaning, each contribute."""

WORDS_WEIGHT: Final = 0.4
ALL_WORDS_BONUS: Final = 0.2
MEANING_WEIGHT: Final = 0.6


class IndexedDocument(NamedTuple):
    """A document as the index has it. `digest` covers its group, title and body."""

    digest: bytes
    group: str


class Scope(NamedTuple):
    """The documents to search: those of `group` unless it is empty, and of `ids` if given."""

    group: str = ""
    ids: Set[str] | None = None

    def has(self, id: str, document: IndexedDocument) -> bool:
        return self.group in ("", document.group) and (self.ids is None or id in self.ids)


class ByWords(NamedTuple):
    """A document's score by words, where higher is better, and whether it has all of them."""

    bm25: float
    has_all: bool


class NearestPassage(NamedTuple):
    """A document's most similar passage, and the digest of the text that was compared."""

    similarity: float
    offset: int
    digest: bytes


class Similarities(Protocol):
    """How close the documents are to one query.

    A document that has none of the query's words is found only if its similarity reaches `floor`.
    """

    @property
    def floor(self) -> float: ...

    def of(self, id: str) -> NearestPassage | None: ...

    def best_first(self) -> Iterator[str]: ...

    def unembedded(self, documents: Mapping[str, IndexedDocument]) -> int: ...


def hybrid(
    words: Mapping[str, ByWords],
    similar: Similarities,
    documents: Mapping[str, IndexedDocument],
    scope: Scope,
    *,
    needs_words: bool,
) -> list[Match]:
    """Merge the documents found by `words` with those found by meaning, best first.

    Each of the two scores is divided by its best value, and the results are weighted and added.
    With `needs_words`, meaning only changes the order, and adds no document.
    """

    def current(id: str) -> NearestPassage | None:
        """Return a document's similarity, unless it is outside the scope or has changed."""
        document = documents.get(id)
        if document is None or not scope.has(id, document):
            return None
        near = similar.of(id)
        return near if near is not None and near.digest == document.digest else None

    nearest: list[tuple[str, float]] = []
    for id in similar.best_first():
        if (near := current(id)) is not None:
            nearest.append((id, near.similarity))
            if near.similarity < similar.floor or len(nearest) == HITS_PER_RANKING:
                break
    top = max([1e-9, *(value for _, value in nearest)])
    best_bm25 = max([1e-9, *(one.bm25 for one in words.values())])
    close = [id for id, value in nearest if value >= similar.floor and not needs_words]
    scored = []
    for id in dict.fromkeys([*words, *close]):
        hit = words.get(id)
        near = current(id)
        score = 0.0
        matched: Matched = "meaning" if hit is None else "all" if hit.has_all else "some"
        match = Match(id, matched)
        if hit is not None:
            score += WORDS_WEIGHT * hit.bm25 / best_bm25 + ALL_WORDS_BONUS * hit.has_all
        if near is not None:
            score += MEANING_WEIGHT * max(near.similarity, 0) / top
            is_close = near.similarity >= similar.floor
            match = Match(id, matched, round(near.similarity, 3), is_close, near.offset)
        # Rounded, so that the last bits of a CPU's sums do not decide between equal documents.
        scored.append((-round(score, 5), id, match))
    return [match for _, _, match in sorted(scored, key=lambda one: one[:2])]

"""Chooses the passage of a text that shows why a search found it."""

import re
from bisect import bisect_right
from collections import Counter
from itertools import islice
from typing import Final

from msgspec import Struct

from crewlet.storage.statelog.search.text import MAX_QUERY_CHARS, fold, pieces, symbol_names, terms

SNIPPET_CHARS: Final = 240
"""The characters of a snippet."""

MAX_CHARS_BEFORE_MATCH: Final = 60
"""The most characters that are shown before the first matching word."""

MAX_OCCURRENCES: Final = 200
"""Occurrences of one word that are compared."""

_ENDING: Final = re.compile(r"(?<=[a-z]{3})(?:ations?|ments?|ing|ies|ed|es|[sey])$")
"""English endings that are cut from a query's word, so that `shipped` also finds `shipping`."""


class Snippet(Struct, frozen=True):
    """A passage on one line, and the offset in characters at which it starts in the text."""

    text: str
    offset: int


def snippet(body: str, query: str) -> Snippet:
    """Return the passage with the most words of the query, or the beginning of the text."""
    folded = fold(body)
    at = _unfolded(body, folded, _best_offset(folded, query))
    start = max(at - MAX_CHARS_BEFORE_MATCH, body.rfind("\n", 0, at) + 1)
    if start and not body[start - 1].isspace():
        start = body.find(" ", start, at) + 1 or start
    return snippet_at(body, start)


def snippet_at(body: str, start: int) -> Snippet:
    """Return the passage from `start`, with `...` where it cuts the text."""
    start = min(start, len(body))
    end = start + SNIPPET_CHARS
    if end < len(body) and (space := body.rfind(" ", end - 20, end)) > 0:
        end = space
    before = "..." if start and body[start - 1] != "\n" else ""
    after = "..." if end < len(body) else ""
    return Snippet(before + " ".join(body[start:end].split()) + after, start)


def _best_offset(folded: str, query: str) -> int:
    """Return where a window with the most words starts. Rare words count more."""
    hits: list[tuple[int, str]] = []
    words = [piece for term in terms(query) for piece in pieces(term)]
    for word in dict.fromkeys([*words, *symbol_names(query[:MAX_QUERY_CHARS])]):
        stem = re.escape(_ENDING.sub("", word))
        # The look-behind comes last so that the engine can scan for the literal.
        pattern = f"{stem}(?<![a-z0-9]{stem})" if word.isascii() else stem
        if not re.search(pattern, folded):
            pattern = re.escape(word)  # it may be a part of a name
        hits += ((m.start(), word) for m in islice(re.finditer(pattern, folded), MAX_OCCURRENCES))
    hits.sort()
    counts = Counter(word for _, word in hits)
    best = 0
    best_score = 0.0
    for index, (at, _) in enumerate(hits):
        end = bisect_right(hits, (at + SNIPPET_CHARS - MAX_CHARS_BEFORE_MATCH, ""))
        score = sum(1 + 1 / counts[word] for word in sorted({w for _, w in hits[index:end]}))
        if score > best_score:
            best = at
            best_score = score
    return best


def _unfolded(body: str, folded: str, at: int) -> int:
    """Map an offset in the folded text to the text. Folding changes lengths but keeps lines."""
    if body.isascii():
        return at
    *before, line = body.split("\n", folded.count("\n", 0, at))
    line = line.partition("\n")[0]
    column = at - folded.rfind("\n", 0, at) - 1
    within = bisect_right(range(len(line) + 1), column, key=lambda n: len(fold(line[:n]))) - 1
    return sum(len(each) + 1 for each in before) + within

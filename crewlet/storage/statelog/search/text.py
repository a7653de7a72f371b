"""Normalises text for comparison, and turns a user's words into FTS5 queries."""

import re
import unicodedata
from bisect import bisect_right
from collections.abc import Iterator
from itertools import accumulate
from typing import Final, Literal

from msgspec import Struct

MAX_QUERY_CHARS: Final = 1000
MAX_TERMS: Final = 64
MAX_PHRASE_TOKENS: Final = 32
MAX_QUERY_TOKENS: Final = 128
"""Time and memory of a search grow with its tokens times their occurrences in a document."""

MIN_PREFIX_CHARS: Final = 3
MAX_NAME_WORDS: Final = 8

# Accents, Hebrew and Arabic vowel points, and invisible characters. Other combining marks stay,
# because they make a different letter, as the breve does in the Cyrillic short i.
_IGNORED: Final = re.compile(
    "[\u0300-\u0305\u0307-\u036f\u0591-\u05bd\u05bf\u05c1\u05c2\u05c7\u0640\u064b-\u0652"
    "\u00ad\u200b-\u200f\u202a-\u202e\u2060\u2066-\u2069\ufe00-\ufe0f\ufeff]|(?<!\u0438)\u0306"
)
_ASCII_EQUIVALENTS: Final = {
    "\u00f8": "o",
    "\u0142": "l",
    "\u0111": "d",
    "\u0131": "i",
    "\u2019": "'",
}

# Thai, Lao, Myanmar, Khmer, kana, Han and Hangul, whose words are not set apart by spaces.
_UNSPACED: Final = (
    "\u0e00-\u0eff\u1000-\u109f\u1780-\u17ff\u3005-\u3007\u3041-\u30fa\u30fc-\u30ff"
    "\u3400-\u9fff\uac00-\ud7af\uf900-\ufaff\U00020000-\U0003134f"
)
_UNSPACED_RUN: Final = re.compile(f"([{_UNSPACED}]+)")
_TERM: Final = re.compile(r'"([^"]+)"|([^\s"]+)')
"""A phrase in double quotes, or else a word."""

_STOP_WORDS: Final = re.compile(
    r"(?:how|what|when|where|which|who|why|it|that|there)(?: s)?|whom|whose|while|can|could|should"
    r"|would|will|shall|may|might|must|do|does|did|doing|done|am|is|are|was|were|be|been|being|have"
    r"|has|had|having|i|me|we|you|he|him|she|her|they|them|my|our|your|his|hers|its|their|a|an|the"
    r"|this|these|those|here|to|of|in|into|on|at|by|for|with|from|about|above|below|after|before"
    r"|against|between|during|through|over|under|until|out|and|or|nor|but|if|as|so|than|then"
    r"|because|again|also|all|any|both|each|few|more|most|other|own|same|some|such|no|not|only"
    r"|once|just|too|very|further"
)
"""English words that are too common to search for."""

_NAME: Final = re.compile(r"(?<![A-Za-z0-9])[A-Za-z][a-z0-9]*+[A-Z][A-Za-z0-9]{1,60}+")
"""A name in camel case, such as `getShippingMethod`."""

_CAMEL_BOUNDARY: Final = re.compile(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z]{2})")
"""The boundary between two words of such a name. `HTTPServer` splits before `Server`."""

_ACRONYM: Final = re.compile(r"\b[A-Z]{2,}\b")
_WITH_SYMBOL: Final = re.compile(
    r"(?<![\w.*])(?:[a-z][a-z0-9]{0,20}+(?:\+\+|[+#](?![\w+#]))"
    r"|[a-z]\*(?![\w*])|[.$][a-z]\w{1,20}+)"
)
"""Names such as C++, C#, A* and .NET, which are another word without their symbol."""


def fold(text: str) -> str:
    """Return the text without case and accents. Line breaks stay as they are."""
    if text.isascii():
        return text.lower()
    plain = _IGNORED.sub("", unicodedata.normalize("NFKD", text).casefold())
    for letter, replacement in _ASCII_EQUIVALENTS.items():
        plain = plain.replace(letter, replacement)
    return unicodedata.normalize("NFC", plain)


def indexed(text: str) -> str:
    """Return the text as the index receives it."""
    return _spaced(fold(text))


def name_parts(text: str) -> str:
    """Return extra words to index, so that names in code are found by their parts.

    `getShippingMethod` gives `get shipping method shippingmethod`. The tokens of names with a
    symbol, such as C++, are added too.
    """
    found: list[str] = []
    for name in dict.fromkeys(_NAME.findall(text)):
        if 1 < len(words := _CAMEL_BOUNDARY.split(name)) <= MAX_NAME_WORDS:
            found += (*words, *("".join(words[at:]) for at in range(1, len(words) - 1)))
    return " ".join([*found, *symbol_tokens(text)]).lower()


def symbol_names(text: str) -> list[str]:
    return list(dict.fromkeys(_WITH_SYMBOL.findall(text.lower())))


def symbol_tokens(text: str) -> list[str]:
    """Encode each name with a symbol as one token, since the index would drop the symbol.

    A token starts with a rare letter, so that a search for the start of a word does not match it.
    """
    return [f"\u01c2{name.encode().hex()}0" for name in symbol_names(text)]


def with_symbols(query: str) -> str:
    """Return an FTS5 query for the names with symbols in a user's query, or ''."""
    return " ".join(symbol_tokens(query[:MAX_QUERY_CHARS])[:MAX_NAME_WORDS])


def _spaced(folded: str) -> str:
    """Make each character of a script without spaces a token; a word is then a phrase."""
    if folded.isascii():
        return folded
    return _UNSPACED_RUN.sub(lambda run: f" {' '.join(run[0])} ", folded)


class Term(Struct, frozen=True):
    """A folded word, or a phrase that the user put in quotes."""

    text: str
    quoted: bool = False


def terms(query: str) -> list[Term]:
    """Split a query into terms. Only double quotes have a meaning; punctuation separates words."""
    found: dict[Term, None] = {}
    for phrase, word in _TERM.findall(fold(query[:MAX_QUERY_CHARS])):
        if text := _words(phrase or word):
            found[Term(text, bool(phrase))] = None
    wanted = _without_stop_words(list(found), query[:MAX_QUERY_CHARS])[:MAX_TERMS]
    sizes = accumulate(_tokens(term.text) for term in wanted)
    return [term for term, size in zip(wanted, sizes, strict=True) if size <= MAX_QUERY_TOKENS]


def _words(folded: str) -> str:
    """Return the words without punctuation, as far as they fit into one phrase."""
    text = " ".join("".join(char if _in_token(char) else " " for char in folded).split())
    end = bisect_right(range(len(text) + 1), MAX_PHRASE_TOKENS, key=lambda n: _tokens(text[:n]))
    return text[: end - 1].rstrip()


def _tokens(text: str) -> int:
    return len(_spaced(text).split())


def _without_stop_words(found: list[Term], query: str) -> list[Term]:
    """Drop English function words, unless nothing else is left. Acronyms, such as IT, stay."""
    acronyms = {word.lower() for word in _ACRONYM.findall(query)}
    return [
        t for t in found if t.quoted or t.text in acronyms or not _STOP_WORDS.fullmatch(t.text)
    ] or found


def _in_token(char: str) -> bool:
    return unicodedata.category(char)[0] in "LNM"


def pieces(term: Term) -> list[str]:
    """Split a term into words. A run without spaces gives each pair of adjacent characters."""
    found: list[str] = []
    for word in _UNSPACED_RUN.sub(r" \1 ", term.text).split():
        if _UNSPACED_RUN.match(word):
            found += (word[at : at + 2] for at in range(max(1, len(word) - 1)))
        else:
            found.append(word)
    return found


def attempts(wanted: list[Term]) -> Iterator[tuple[Literal["all", "some"], str]]:
    """Yield FTS5 queries from strict to loose: all words, all words as prefixes, any word.

    Each comes with whether it needs `all` or only `some` words. All require the quoted phrases.
    """
    if not wanted:
        return
    yield "all", " ".join(_phrase(term.text) for term in wanted)
    yield "all", " ".join(_phrase(term.text) + ("*" if _is_prefix(term) else "") for term in wanted)
    loose = [piece for term in wanted for piece in ([term.text] if term.quoted else pieces(term))]
    if len(loose) > 1:
        required = "".join(f"{_phrase(term.text)} AND " for term in wanted if term.quoted)
        yield "some", f"{required}({' OR '.join(map(_phrase, dict.fromkeys(loose)))})"


def as_typed(query: str) -> str:
    """Return an FTS5 query for all words in their order. The last one may be a prefix."""
    text = _words(fold(query[:MAX_QUERY_CHARS]))
    last = Term(text.rpartition(" ")[2], quoted=query.rstrip().endswith('"'))
    return _phrase(text) + ("*" if _is_prefix(last) else "")


def _is_prefix(term: Term) -> bool:
    return not term.quoted and len(term.text) >= MIN_PREFIX_CHARS


def _phrase(text: str) -> str:
    return f'"{_spaced(text)}"'

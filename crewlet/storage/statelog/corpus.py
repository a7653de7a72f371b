"""What a domain tells the search index, and what a search returns.

A domain is one kind of data on a state log, such as the tracker. Each data node applies the log's
records to its own SQLite copy.
"""

from typing import Literal

from msgspec import Struct

from crewlet.storage.statelog.position import Position


def stamp(position: Position) -> int:
    """Return an integer that orders the positions of one log, for use in a column."""
    return position.generation << 44 | position.seq


class Corpus(Struct, frozen=True, kw_only=True):
    """The searchable objects of a domain, as two SQL queries over its tables.

    `stamps` selects the columns `id` and `stamp` of every object. The stamp is that of the last
    record that changed the object's text, and needs an index on `(stamp, id)`. `document` selects
    the group (a space or a project), title and body of the object `?`, or no row to hide it."""

    stamps: str
    document: str


type Matched = Literal["all", "some", "meaning"]
"""Whether a document has all the words of a query, some of them, or was found by meaning."""

type Ranking = Literal["words", "hybrid"]


class Match(Struct, frozen=True):
    """A document that was found.

    The last three fields are set only if it has current vectors. `close` says that it is similar
    enough to be found without any of the words. Its most similar passage starts at `offset`.
    """

    id: str
    matched: Matched
    similarity: float | None = None
    close: bool = False
    offset: int = 0


class SearchHits(Struct, frozen=True, kw_only=True):
    """The documents that a search found, best first. Some may no longer have a row.

    `indexing` means that the index is behind the rows, so that recent changes may be missing.
    `unembedded` counts the documents that a `hybrid` ranking could judge by their words only."""

    matches: tuple[Match, ...] = ()
    indexing: bool = False
    ranking: Ranking = "words"
    unembedded: int = 0

    @property
    def ids(self) -> tuple[str, ...]:
        return tuple(one.id for one in self.matches)

    @property
    def matched(self) -> Literal["all", "some"]:
        """`some` if there are matches and none has all the words."""
        has_all = any(one.matched == "all" for one in self.matches)
        return "all" if has_all or not self.matches else "some"

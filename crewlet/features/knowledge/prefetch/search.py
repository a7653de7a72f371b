"""Finds the pages that have all words of an event's subject, or are close to its text."""

import re
from collections.abc import Sequence
from typing import Final

from crewlet.features.knowledge.learning.opening import query_for
from crewlet.features.knowledge.pages import questions
from crewlet.features.knowledge.pages.arguments import SearchPages
from crewlet.features.knowledge.pages.results import PageHit
from crewlet.sources.chats import CHATS
from crewlet.storage.statelog.corpus import Ranking
from crewlet.storage.statelog.search.text import MAX_QUERY_CHARS, symbol_names, terms
from crewlet.storage.statelog.service import StateLogService
from crewlet.turns.contract.turn import TurnEvent

MAX_PAGES: Final = 3
MAX_SUBJECTS: Final = 3
HITS_PER_QUERY: Final = 8
"""The hits of one query. More than are shown, as skills and unreviewed pages are left out."""

_ITEM_KEY: Final = re.compile(r"^[A-Z][A-Z0-9]+-\d+: ")
_MENTION: Final = re.compile(r"<@[^>\s]+>|(?<!\w)@[\w.-]+")


class Search:
    """One search for a turn's events.

    The hits are kept as they come. So if the search by meaning times out, those found by words can
    still be shown.
    """

    def __init__(self, service: StateLogService, skill_space: str, *, by_meaning: bool) -> None:
        self._service = service
        self._skill_space = skill_space
        self._by_meaning = by_meaning
        self._hits: dict[str, PageHit] = {}

    @property
    def shown(self) -> list[PageHit]:
        return [hit for hit in self._hits.values() if not hit.unreviewed][:MAX_PAGES]

    @property
    def unreviewed(self) -> list[str]:
        return [hit.id for hit in self._hits.values() if hit.unreviewed]

    async def run(self, events: Sequence[TurnEvent]) -> None:
        """Search by each event's subject, and then by meaning if there is room for more pages.

        Raises what a read of the pages raises.
        """
        latest_first = events[::-1]
        for subject in list(dict.fromkeys(map(_subject, latest_first)))[:MAX_SUBJECTS]:
            await self._add(_all_words(subject), "words")
        if self._by_meaning and len(self.shown) < MAX_PAGES:
            await self._add(query_for(events), "hybrid")

    async def _add(self, query: str, ranking: Ranking) -> None:
        if not query.strip():
            return
        args = SearchPages(query=query[:MAX_QUERY_CHARS], limit=HITS_PER_QUERY, ranking=ranking)
        answer = await self._service.read(questions.SEARCH, args, surface="seat")
        for hit in answer.value.hits:
            is_skill = hit.page.partition("/")[0] == self._skill_space
            if (hit.close or hit.matched == "all") and not is_skill:
                self._hits.setdefault(hit.id, hit)


def _all_words(subject: str) -> str:
    """Return a query that requires each word of the subject, by quoting it.

    Without quotes, the index would rank every page that has any one of them.
    """
    words = [term.text for term in terms(subject.replace('"', " "))]
    return " ".join(f'"{word}"' for word in (*words, *symbol_names(subject)))


def _subject(event: TurnEvent) -> str:
    """Return what an event is about, without item keys or mentions, which no page would have.

    The subject of a chat message names only its kind, so its first line is used.
    """
    if event.subject and event.source not in CHATS:
        return _ITEM_KEY.sub("", event.subject)
    return _MENTION.sub(" ", event.body[:MAX_QUERY_CHARS]).strip().partition("\n")[0]

"""Adds pages that may help to the first message of a turn, for seats with `learning`."""

import asyncio
from functools import partial
from typing import Final

import structlog

from crewlet.company.sections.tool_settings import PRIVATE
from crewlet.features.knowledge.learning.opening import Opening, Part
from crewlet.features.knowledge.pages.hooks import PageHooks
from crewlet.framework.feature import Host, Parts
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.refusals import BadParams, LogRefusal
from crewlet.turns.contract.turn import Turn
from crewlet.turns.messages.outsiders import lacks_insiders_tools

SEARCH_TIMEOUT_S: Final = 0.3
"""The time limit of the search, which delays the turn. What it has found by then is shown."""

HEADING: Final = "Pages that may help, each with a passage. `page_get` reads one whole:"

log = structlog.get_logger(__name__)


async def setup(host: Host) -> Parts:
    host.use(Opening).parts.append(partial(_part, host))
    return Parts()


async def _part(host: Host, turn: Turn) -> Part:
    """Search for the turn's events, and return the hits. A seat that may read no page gets none."""
    company = host.company()
    handle = turn.seat.handle
    settings = company.learning.get(handle)
    if settings is None or not settings.prefetch:
        return Part()
    if not company.spaces.keys() - {company.skill_space}:
        return Part()
    setting = company.page_tools.get(handle, PRIVATE)
    if setting == "none" or (setting == PRIVATE and await lacks_insiders_tools(turn)):
        return Part()
    from crewlet.features.knowledge.prefetch.search import Search  # only with a `space`

    search = Search(host.state_logs, company.skill_space, by_meaning=bool(company.embeddings))
    try:
        async with asyncio.timeout(SEARCH_TIMEOUT_S):
            await search.run(turn.events)
    except (TimeoutError, LogRefusal, Rejected, BadParams) as error:
        log.warning(
            "prefetch_cut_short", seat=handle, why=str(error) or f"over {SEARCH_TIMEOUT_S} s"
        )
    hits = search.shown
    host.use(PageHooks).read(turn, "prefetch", {hit.id: hit.page for hit in hits})
    lines = [f"- {hit.page}: {' '.join(hit.snippet.split())}" for hit in hits]
    return Part(
        text="\n".join([HEADING, *lines]) if lines else "",
        pages=tuple(hit.id for hit in hits),
        unreviewed=tuple(search.unreviewed),
    )

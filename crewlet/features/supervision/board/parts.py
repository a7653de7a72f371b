"""Collects the results of an item's closed parts (child items), for the agent of the parent.

An agent often closes a part first, and explains the result in its answer afterwards. So the
parent's turn waits a while for those answers.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from crewlet.errors import CrewletError
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.features.landing.stalls.seats import states_of
from crewlet.features.supervision.board import wording
from crewlet.features.supervision.board.board import MessageFilter
from crewlet.features.work.tracker.lookup import read_surroundings
from crewlet.features.work.tracker.queries import Show
from crewlet.features.work.tracker.reads.questions import SHOW
from crewlet.framework.feature import Host
from crewlet.sources.native import TRACKER
from crewlet.storage.statelog.domain import Rejected

MAX_ANSWER_WAIT_S: Final = 120.0
"""An agent closes its part before it answers. The parent's turn waits this long for the answer."""

POLL_S: Final = 0.5
MAX_RESULTS: Final = 20


async def results(host: Host, key: str, closed: Sequence[str]) -> str:
    """Return a text with the results of the `closed` parts of the item `key`, and all its parts.

    Raises LogRefusal, StoreUnavailable, and Rejected if the parent was purged.
    """
    board = MessageFilter(host)
    children = (await board.detail(key)).children
    workers = {one.assignee for one in children if one.assignee and one.key in closed}
    with suppress(TimeoutError):
        async with asyncio.timeout(MAX_ANSWER_WAIT_S):
            await _until_answered(host, workers, {f"{TRACKER}:{part}" for part in closed})
    texts = []
    for part in dict.fromkeys(closed[-MAX_RESULTS:]):
        with suppress(Rejected):  # it was purged
            answer = await host.state_logs.read(SHOW, Show(key=part), surface="seat")
            landings = await LandingStore(host.store).of_item(answer.value.id)
            texts.append(wording.result_of(answer.value, landings))
    return "\n\n".join([*texts, wording.parts_of(await board.detail(key))])


async def wait_for_reasons(host: Host, key: str) -> None:
    """Wait for the turns that have dropped a blocker of the item `key` without a comment.

    Such an agent gives its reason in the answer with which its turn ends.
    """
    with suppress(CrewletError, TimeoutError):  # the turn is then told that there is no reason
        around = await read_surroundings(host.state_logs, key)
        drops = around.drops if around else ()
        if unexplained := [one for one in drops if one.turn and not one.reason]:
            conversations = {f"{TRACKER}:{one.key}" for one in unexplained}
            async with asyncio.timeout(MAX_ANSWER_WAIT_S):
                await _until_answered(host, {one.by for one in unexplained}, conversations)


async def _until_answered(host: Host, workers: set[str], conversations: set[str]) -> None:
    """Return when none of these seats has a turn in one of these conversations."""
    while True:
        seats = (await states_of(host, workers)).values()
        if all(conversations.isdisjoint(seat.conversations) for seat in seats):
            return
        await asyncio.sleep(POLL_S)

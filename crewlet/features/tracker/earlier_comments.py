"""Reads the description and the comments of an item that is new to a seat."""

from __future__ import annotations

from datetime import datetime

from crewlet.agents.threads import Post, Thread, ThreadUnreadable
from crewlet.errors import CrewletError
from crewlet.sources.native import TRACKER
from crewlet.storage.statelog.answers import Freshness
from crewlet.storage.statelog.service import StateLogService
from crewlet.turns.contract.turn import Turn


async def earlier_comments(service: StateLogService, turn: Turn) -> Thread | None:
    """Implements `ReadThread`."""
    item = turn.work_item
    if item is None or item.backend != TRACKER or turn.events[0].event_type == "item.created":
        return None
    from crewlet.features.tracker import queries, questions  # only with a `project`

    args = queries.Show(key=item.id, comments=queries.MAX_PAGE)
    floor = service.floors.of(service.register[TRACKER].stream)
    freshness = Freshness(level="stale", min_position=floor)
    try:
        answer = await service.read(questions.SHOW, args, surface="rest", freshness=freshness)
    except CrewletError as error:
        raise ThreadUnreadable(str(error)) from None
    posts = []
    for comment in answer.value.comments:
        at = datetime.fromisoformat(comment.at)
        is_in_turn = any(f"\nComment {comment.number}, " in event.body for event in turn.events)
        if not is_in_turn and at <= turn.events[-1].timestamp:  # a later one comes as a message
            posts.append(Post(comment.by, at, comment.text))
    return Thread(answer.value.body, posts)

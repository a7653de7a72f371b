"""Reads the goal, the description and the comments of an item that is new to a seat."""

from collections.abc import Callable, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from crewlet.agents.trust.threads import Post, Thread, ThreadUnreadable
from crewlet.company import Company
from crewlet.errors import CrewletError
from crewlet.framework.domains.seats import is_agent
from crewlet.sources.native import COMMENT_NUMBER, NODE, TRACKER
from crewlet.storage.statelog.answers import Freshness
from crewlet.storage.statelog.service import StateLogService
from crewlet.turns.contract.turn import Turn

if TYPE_CHECKING:
    from crewlet.features.work.tracker.results import CommentView, Detail

_TEXTS: Final = {"title": "title", "body": "description"}
"""The fields of an item's history that hold its texts, with their names in `Thread`."""


async def earlier_comments(
    service: StateLogService, turn: Turn, company: Callable[[], Company] | None = None
) -> Thread | None:
    """Return what was written on the turn's item before its events. Implements `ReadThread`.

    If the item is a part, its goals come first, the outermost before all. With `company`, each goal
    is followed by what people have said on it. Return None if the turn has no item of the tracker.
    """
    if turn.work_item is None or turn.work_item.backend != TRACKER:
        return None
    item = await _read(service, turn.work_item.id)
    posts = await _posts_of_parents(service, item, company() if company else None)
    if turn.events[0].event_type == "item.created":
        # If the description was edited after the item was filed, it is left out. That edit comes as
        # a message of its own.
        description = item.body if item.body in turn.events[0].body else ""
        return _thread(item, description, posts)
    in_turn = {event.metadata.get(COMMENT_NUMBER) for event in turn.events}
    for comment in item.comments:
        at = datetime.fromisoformat(comment.at)
        # A comment after the turn's last event is left out. It comes as a message of its own.
        if str(comment.number) not in in_turn and at <= turn.events[-1].timestamp:
            posts.append(replace(_post(comment), id=str(comment.number), typed=comment.text))
    return _thread(item, item.body, posts)


def _thread(item: Detail, description: str, posts: Sequence[Post]) -> Thread:
    """Build the thread, and say which of the item's texts are unedited or edited by a person.

    `item.history` has only the latest changes. So a text is known to be unedited only if that
    history reaches back to the item's creation. An edit outside any turn is a person's.
    """
    edits = [one for one in item.history if one.field in _TEXTS]
    changed = {one.field for one in item.history}
    unedited = [name for field, name in _TEXTS.items() if field not in changed]
    return Thread(
        description,
        posts,
        title=item.title,
        unedited=unedited if "created" in changed else (),
        rewritten={
            _TEXTS[one.field]: datetime.fromisoformat(one.at) for one in edits if not one.turn
        },
    )


async def _posts_of_parents(
    service: StateLogService, part: Detail, company: Company | None
) -> list[Post]:
    if part.parent is None:
        return []
    goal = await _read(service, part.parent.key)
    text = f"The goal of which {part.key} is one part, {goal.key}: {goal.title}\n{goal.body}"
    post = Post(goal.opened_by, datetime.fromisoformat(goal.opened_at), text)
    comments = _comments_of_people(goal.comments, company) if company else []
    comment_posts = [_post(one, f"On the goal {goal.key}:\n") for one in comments]
    return [*await _posts_of_parents(service, goal, company), post, *comment_posts]


def _comments_of_people(comments: Sequence[CommentView], company: Company) -> list[CommentView]:
    """Return the comments of people, and the questions that they answer."""
    numbers = {one.number for one in comments if one.by != NODE and not is_agent(company, one.by)}
    return [one for one in comments if one.number in numbers or one.answered_in in numbers]


def _post(comment: CommentView, heading: str = "") -> Post:
    choice = f"Choice: {comment.choice}\n" if comment.choice else ""
    return Post(comment.by, datetime.fromisoformat(comment.at), heading + choice + comment.text)


async def _read(service: StateLogService, key: str) -> Detail:
    from crewlet.features.work.tracker import queries  # only with a `project`
    from crewlet.features.work.tracker.reads import questions  # only with a `project`

    args = queries.Show(key=key, comments=queries.MAX_PAGE)
    floor = service.floors.of(service.register[TRACKER].stream)
    freshness = Freshness(level="stale", min_position=floor)
    try:
        return (await service.read(questions.SHOW, args, surface="rest", freshness=freshness)).value
    except CrewletError as error:
        raise ThreadUnreadable(str(error)) from None

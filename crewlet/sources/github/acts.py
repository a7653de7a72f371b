"""Recognise the several events that GitHub sends for one act, so that the act wakes a seat once."""

import hashlib
from datetime import UTC, datetime, timedelta
from typing import Final

import msgspec

from crewlet.sources import fields
from crewlet.sources.fields import Payload
from crewlet.sources.github.rules import THREADS

_OPENING: Final = timedelta(seconds=2)
"""A change by the author within this time of an item's creation is part of opening it."""

_ITEMS: Final = frozenset({"issues", "pull_request"})
_ADDRESSING: Final = frozenset({"assigned", "review_requested"})
_DESCRIBING: Final = frozenset({"labeled", "milestoned", "typed"})


def repeats_opening(event: str, action: str, payload: Payload) -> bool:
    """Return whether this assignment or review request was made while opening the item."""
    return action in _ADDRESSING and _while_opening(event, payload)


def is_redundant(event: str, action: str, payload: Payload, *, wraps: bool = True) -> bool:
    """Return whether another event of the same act has all that this one says.

    The labels of a new item are reported once more. With `wraps`, as at GitHub, each code comment
    also comes as a review that has no text, and neither approves nor requests changes.
    """
    if (event, action) == ("pull_request_review", "submitted"):
        review = fields.obj(payload, "review")
        commented = fields.text(review, "state").casefold() == "commented"
        return wraps and commented and not fields.text(review, "body").strip()
    return action in _DESCRIBING and _while_opening(event, payload)


def occurrence(event: str, action: str, payload: Payload, key: str) -> str:
    """Identify the opening of an item together with its assignees and reviewers, or return ''.

    The people are part of the id, so that an event that names another person is never dropped.
    """
    if not (event in _ITEMS and action == "opened") and not repeats_opening(event, action, payload):
        return ""
    item = fields.obj(payload, THREADS[event])
    people = {
        *fields.names(item, ["assignees"], "login"),
        *fields.names(item, ["requested_reviewers"], "login"),
        *fields.names(item, ["requested_teams"], "slug"),
        fields.name(payload, "assignee", "login"),
        fields.name(payload, "requested_reviewer", "login"),
        fields.name(payload, "requested_team", "slug"),
    }
    identity = "\n".join([fields.moment(item, "created_at"), *sorted(people - {""})])
    has_creation_time = _time(item, "created_at") is not None
    return (
        f"{key}:opened:{hashlib.sha256(identity.encode()).hexdigest()[:12]}"
        if has_creation_time
        else ""
    )


def _while_opening(event: str, payload: Payload) -> bool:
    """Whether the item's author made this change within `_OPENING` of creating the item."""
    if event not in _ITEMS:
        return False
    item = fields.obj(payload, THREADS[event])
    made = _time(item, "created_at")
    changed = _time(item, "updated_at")
    by_author = fields.name(item, "user", "login") == fields.name(payload, "sender", "login")
    return by_author and made is not None and changed is not None and changed - made <= _OPENING


def _time(item: Payload, key: str) -> datetime | None:
    if not (stated := fields.moment(item, key)):
        return None
    moment = msgspec.convert(stated, datetime)
    return moment if moment.tzinfo else moment.replace(tzinfo=UTC)

"""Finds what people did in a thread, other than a comment or a review. No I/O."""

from collections.abc import Iterator, Sequence
from typing import Final

from crewlet.features.landing.polling.deliveries import Delivery, seconds
from crewlet.features.outbound.lists import objects_in
from crewlet.sources import fields
from crewlet.sources.fields import Payload

REPLY: Final = "reply"
ON_COMMIT: Final = "commit"
DISMISSAL: Final = "dismissal"
ENTRY: Final = "entry"

_BY_PROTECTION: Final = "New commits pushed, approval review dismissed automatically"
"""Gitea writes this in the name of the person who has pushed. No field marks it."""

_BARE_DISMISSAL: Final = "An approval was dismissed."

_OUTDATED_WITHIN_S: Final = 60.0

_DETAILS: Final = ("event", "label", "assignee", "rename", "old_title", "new_title")


def of_github(pull: Payload, timeline: Sequence[Payload]) -> Iterator[Delivery]:
    """Yield the comments on its commits, and the reason for each dismissal of an approval."""
    for entry in timeline:
        if entry.get("event") == "commit-commented":
            comments = objects_in(entry.get("comments") or [])
            yield from (_post(ON_COMMIT, one, pull) for one in comments)
        dismissed = fields.obj(entry, "dismissed_review")
        if dismissed.get("state") == "approved" and not dismissed.get("dismissal_commit_id"):
            yield from _dismissal(entry, fields.text(dismissed, "dismissal_message"), pull)


def of_gitea(
    pull: Payload, timeline: Sequence[Payload], reviews: Sequence[Payload]
) -> Iterator[Delivery]:
    """Yield the replies that `with_lines` has found, and the reasons for dismissed approvals."""
    approvals = {one.get("id") for one in reviews if one.get("state") == "APPROVED"}
    for entry in timeline:
        yield from (_post(REPLY, one, pull) for one in entry.get("replies", ()))
        reason = fields.text(entry, "body")
        is_dismissal = entry.get("type") == "dismiss_review" and entry.get("review_id") in approvals
        if is_dismissal and not reason.startswith(_BY_PROTECTION):
            yield from _dismissal(entry, reason, pull)


def entries(issue: Payload, pull: Payload, timeline: Sequence[Payload]) -> Iterator[Delivery]:
    """Yield each entry of the timeline with the vendor's name for its `kind`, known or not."""
    thread = {"pull_request": pull} if pull else {"issue": issue}
    for entry in timeline:
        kind = fields.text(entry, "type") or fields.text(entry, "event")
        at = seconds(entry, "created_at")
        payload = {name: entry.get(name) for name in _DETAILS}
        payload |= {"action": ENTRY, "kind": kind, "sender": entry.get("actor"), **thread}
        yield Delivery(f"{ENTRY}-{entry.get('id') or f'{kind}-{at:.0f}'}", at, ENTRY, payload)


def without_blocking(timeline: Sequence[Payload], blocked: Sequence[Payload]) -> list[Payload]:
    """Leave out the entries of Gitea that say only that this thread blocks one of `blocked`.

    Gitea gives both ends of a dependency the same entry. Once the dependency is removed, its
    direction is unknown, so it is left out too if the same person has removed it.
    """
    ids = {one.get("id") for one in blocked} - {None}
    removed = [_dependency(one) for one in timeline if one.get("type") == "remove_dependency"]
    kept = []
    for one in timeline:
        if one.get("type") != "add_dependency":
            kept.append(one)
        elif _dependency(one) in removed:
            removed.remove(_dependency(one))
        elif fields.number(one, "dependent_issue", "id") not in ids:
            kept.append(one)
    return kept


def _dependency(entry: Payload) -> tuple[str, int | None]:
    return fields.name(entry, "user", "login"), fields.number(entry, "dependent_issue", "id")


def with_lines(entry: Payload, listed: Sequence[Payload], timeline: Sequence[Payload]) -> Payload:
    """Give a review in Gitea's timeline its own `lines`, and the `replies` to them."""
    pushes = [seconds(one, "created_at") for one in timeline if one.get("type") == "pull_push"]
    marked = [{**one, "is_outdated": _is_outdated(one, pushes)} for one in listed]
    replies = [one for one in marked if is_reply(one, entry)]
    return {**entry, "lines": [one for one in marked if one not in replies], "replies": replies}


def is_reply(line: Payload, entry: Payload) -> bool:
    """Whether a comment on a line is a later reply, and no part of the review `entry`.

    Gitea lists replies under the old review, and not in the timeline. But comments and timeline
    entries share one sequence of ids, and a review's entry is made after its own comments.
    """
    return (fields.number(line, "id") or 0) > (fields.number(entry, "id") or 0)


def _is_outdated(line: Payload, pushes: Sequence[float]) -> bool:
    """Whether a push, and not an edit, explains the comment's `updated_at`.

    A push that changes the line renews that time too.
    """
    later = (at for at in pushes if at > seconds(line, "created_at"))
    return any(abs(seconds(line, "updated_at") - at) <= _OUTDATED_WITHIN_S for at in later)


def _dismissal(entry: Payload, reason: str, pull: Payload) -> Iterator[Delivery]:
    body = f"An approval was dismissed:\n\n{reason}" if reason.strip() else _BARE_DISMISSAL
    post = {"id": entry.get("id"), "created_at": entry.get("created_at")}
    yield _post(DISMISSAL, post | {"user": entry.get("actor"), "body": body}, pull)


def _post(kind: str, post: Payload, pull: Payload) -> Delivery:
    """Return the post as a comment of its own, so that it is not taken as part of a review."""
    comment = {**post, "pull_request_review_id": None}
    payload = {"action": "created", "comment": comment, "pull_request": pull}
    at = seconds(post, "created_at")
    return Delivery(f"{kind}-{post.get('id')}", at, kind, {**payload, "sender": post.get("user")})

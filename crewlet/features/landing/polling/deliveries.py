"""Turns an issue's or pull request's timeline into the webhooks that GitHub would have sent.

So polled changes take the same way through the node as real webhooks. No I/O.
"""

from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import Any, Final

from msgspec import Struct

from crewlet.sources import fields
from crewlet.sources.fields import Payload

AT_ONCE_S: Final = 2.0
"""A change this soon after an issue or a comment was created counts as part of its creation."""

EDITED_AT: Final = "@"
"""In the id of an edit, it stands between the comment's id and the time."""

_CHANGES: Final = frozenset(
    {"closed", "reopened", "assigned", "unassigned", "labeled", "unlabeled"}
    | {"review_requested", "review_request_removed", "ready_for_review"}
)
_SUBJECTS: Final = ("assignee", "label", "requested_reviewer", "requested_team")
"""The keys of a timeline's entry that say whom or what a change is about."""

_ADDS: Final = {
    "assigned": ("assignees", "assignee", "login"),
    "labeled": ("labels", "label", "name"),
    "review_requested": ("requested_reviewers", "requested_reviewer", "login"),
}
"""For an action: the thread's list that it adds to, the added value, and what identifies that."""

_OF_GITEA: Final = {
    "comment": "commented",
    "close": "closed",
    "merge_pull": "closed",
    "reopen": "reopened",
    "review": "reviewed",
}
"""GitHub's name for each of Gitea's kinds of entry that needs only renaming."""

_VERDICTS: Final = {"request_changes": "changes_requested", "comment": "commented"}


class Delivery(Struct, frozen=True):
    """One webhook, made from a poll. `event` and `payload` are as GitHub would send them.

    `id` is the same in every poll. `at` is in seconds, by the vendor's clock.
    """

    id: str
    at: float
    event: str
    payload: dict[str, Any]


def seconds(entry: object, key: str) -> float:
    """Return the time under `key` in seconds since 1970, or 0 if there is none."""
    stated = fields.moment(entry, key)
    return datetime.fromisoformat(stated).timestamp() if stated else 0.0


def of_gitea(entry: Payload, reviews: Sequence[Payload]) -> Payload:
    """Return an entry of Gitea's timeline as GitHub's would have it."""
    kind = fields.text(entry, "type")
    removed = bool(entry.get("removed_assignee"))
    new = {**entry, "event": _OF_GITEA.get(kind, ""), "actor": entry.get("user")}
    if kind == "assignees":
        new["event"] = "unassigned" if removed else "assigned"
    elif kind == "label":
        new["event"] = "labeled" if entry.get("body") == "1" else "unlabeled"
    elif kind == "review_request":
        new["event"] = "review_request_removed" if removed else "review_requested"
        new["requested_reviewer"] = new.pop("assignee", None)
        new["requested_team"] = entry.get("assignee_team")
    elif kind == "review":
        review = next((one for one in reviews if one.get("id") == entry.get("review_id")), {})
        state = fields.text(review, "state").lower()
        new |= {"state": _VERDICTS.get(state, state), "submitted_at": entry.get("created_at")}
        new["commit_id"] = review.get("commit_id")
    return new


def deliveries(
    issue: Payload, pull: Payload, timeline: Sequence[Payload], line_comments: Sequence[Payload]
) -> list[Delivery]:
    """Return the thread's whole history, oldest first. `pull` is empty for an issue."""
    opening = _change(issue, pull, {"actor": issue.get("user"), **_dated(issue)}, "opened")
    thread = opening.payload["pull_request" if pull else "issue"]
    thread |= {"state": "open", "merged": False} if pull else {"state": "open"}
    for entry in timeline:
        # What was added later has an event of its own, and must not wake a seat twice.
        if entry.get("event") in _ADDS and seconds(entry, "created_at") > opening.at + AT_ONCE_S:
            listed, added, name = _ADDS[entry["event"]]
            later = fields.text(entry, added, name)
            thread[listed] = [one for one in fields.items(thread, listed) if one.get(name) != later]
    found = [opening, *_of_timeline(issue, pull, timeline)]
    for comment in line_comments:
        found.append(_comment("pull_request_review_comment", comment, {"pull_request": pull}))
    return sorted(found, key=lambda one: one.at)


def _of_timeline(issue: Payload, pull: Payload, timeline: Sequence[Payload]) -> Iterator[Delivery]:
    """Yield a webhook for each comment, submitted review and change in `_CHANGES`."""
    for entry in timeline:
        kind = fields.text(entry, "event")
        if kind == "commented":
            branches = {key: pull[key] for key in ("head", "base") if key in pull}
            yield _comment("issue_comment", entry, {"issue": {**issue, **branches}})
        elif kind == "reviewed" and (at := seconds(entry, "submitted_at")):
            payload = {"action": "submitted", "review": entry, "pull_request": pull}
            sent = {**payload, "sender": entry.get("user")}
            yield Delivery(f"review-{entry.get('id')}", at, "pull_request_review", sent)
        elif kind in _CHANGES:
            yield _change(issue, pull, entry, kind)


def _change(issue: Payload, pull: Payload, entry: Payload, action: str) -> Delivery:
    """Return the webhook for a change of the thread, such as `labeled` or `closed`."""
    thread = {**(pull or issue), "updated_at": entry.get("created_at")}
    if action in ("closed", "reopened"):
        thread["state"] = "closed" if action == "closed" else "open"
    payload = {key: entry[key] for key in _SUBJECTS if entry.get(key)}
    payload |= {"action": action, "sender": entry.get("actor")}
    event, key = ("pull_request", "pull_request") if pull else ("issues", "issue")
    at = seconds(entry, "created_at")
    return Delivery(f"{action}-{entry.get('id')}", at, event, {**payload, key: thread})


def _comment(event: str, comment: Payload, thread: Payload) -> Delivery:
    """Return the webhook for a comment.

    An edited one gets the action `edited`, because another user may have changed its text.
    """
    at = seconds(comment, "created_at")
    edited = event == "issue_comment" and seconds(comment, "updated_at") > at + AT_ONCE_S
    payload = {"action": "edited" if edited else "created", "comment": comment, **thread}
    if edited:
        payload["changes"] = {"body": {"from": ""}}  # so that its mentions are new
    # A line comment is dated when it is drafted, and changed when its review is submitted.
    at = at if event == "issue_comment" else seconds(comment, "updated_at")
    payload["sender"] = comment.get("user")
    return Delivery(f"{event}-{comment.get('id')}", at, event, payload)


def as_last_written(one: Delivery) -> Delivery:
    """Make each edit of a comment a delivery of its own, with the time of that edit."""
    if one.payload["action"] != "edited":
        return one
    at = seconds(one.payload["comment"], "updated_at")
    return Delivery(f"{one.id}{EDITED_AT}{at:.0f}", at, one.event, one.payload)


def _dated(issue: Payload) -> Payload:
    return {key: issue.get(key) for key in ("id", "created_at")}

"""Build the small payloads that `crewlet webhook test` sends, in each vendor's shape."""

import json
import uuid
from collections.abc import Callable, Mapping
from datetime import datetime
from typing import Any, Final

from msgspec import Struct

from crewlet.sources.chats import CHATS
from crewlet.sources.generic.json_path import parse_path
from crewlet.sources.generic.rule import Rule
from crewlet.sources.github import rules as github_rules
from crewlet.sources.gitlab import rules as gitlab_rules

type Body = dict[str, Any]

TITLE: Final = "Test delivery"
REPOSITORY: Final = "crewlet/test"
PERSON: Final = "00000000-0000-4000-8000-000000000001"
"""The default sender at Plane, whose users are UUIDs."""

DEFAULT_EVENTS: Final[Mapping[str, str]] = {
    "github": "issues.opened",
    "gitlab": "issue.open",
    "gitea": "issues.opened",
    "jira": "issue_created",
    "confluence": "task_created",
    "plane": "issue.created",
    **{chat.name: chat.new_messages[0] for chat in CHATS.values()},
}


class Sample(Struct, frozen=True, kw_only=True):
    """The content of a test delivery.

    `sender`, `assignee` and `author` are user names at the vendor; the last two may be empty. `id`
    is a new UUID. `number` selects the conversation, for example the issue or the thread.
    """

    event: str
    id: str
    at: datetime
    number: int
    sender: str
    text: str
    assignee: str = ""
    author: str = ""
    labels: tuple[str, ...] = ()
    repo: str = ""

    @property
    def assignees(self) -> list[str]:
        return [self.assignee] if self.assignee else []

    @property
    def serial(self) -> int:
        """A number that differs between deliveries, for the id of a comment."""
        return uuid.UUID(self.id).int % 10**12 + 1


def default_sender(vendor: str) -> str:
    """Return a user name that is valid at the vendor and is unlikely to belong to a seat."""
    return {"plane": PERSON, "slack": "UCREWLETTEST"}.get(vendor, "crewlettest")


def payload(vendor: str, sample: Sample, rule: Rule | None = None) -> Body:
    """Return the payload for a built-in source, or for the generic source with this rule."""
    return _generic(sample, rule) if rule else _BUILDERS[vendor](sample)


def _github(sample: Sample) -> Body:
    event, _, action = sample.event.partition(".")
    people = [{"login": name} for name in sample.assignees]
    labels = [{"name": name} for name in sample.labels]
    repo = sample.repo or REPOSITORY
    body: Body = {
        "action": action,
        "repository": {"full_name": repo},
        "organization": {"login": repo.partition("/")[0]},
        "sender": {"login": sample.sender, "type": "User"},
    }
    item = {
        "number": sample.number,
        "title": TITLE,
        "body": sample.text,
        "state": "closed" if action == "closed" else "open",
        "user": {"login": sample.author or sample.sender},
        "assignees": people,
        "labels": labels,
    }
    if event in ("sub_issues", "issue_dependencies"):
        body |= dict.fromkeys(
            ("parent_issue", "sub_issue", "blocked_issue", "blocking_issue"), item
        )
    elif event in github_rules.THREADS:
        body[github_rules.THREADS[event]] = item
    elif event in github_rules.RUNS:
        body[event] = {"conclusion": "failure", "pull_requests": [{"number": sample.number}]}
    elif event.endswith("_alert"):
        body["alert"] = item
    if event.endswith("comment"):
        body["comment"] = {"id": sample.serial, "body": sample.text, "commit_id": "0" * 40}
    extra_fields: Mapping[str, Body] = {
        "push": {"ref": "refs/heads/main", "commits": [{"id": "0" * 40, "message": sample.text}]},
        "pull_request_review": {"review": {"state": "commented", "body": sample.text}},
        "deployment_review": {"reviewers": [{"type": "User", "reviewer": one} for one in people]},
        "assigned": {"assignee": next(iter(people), None)},
        "review_requested": {"requested_reviewer": next(iter(people), None)},
        "labeled": {"label": next(iter(labels), None)},
    }
    return body | extra_fields.get(event, {}) | extra_fields.get(action, {})


def _gitlab(sample: Sample) -> Body:
    kind, _, action = sample.event.partition(".")
    people = [{"username": name} for name in sample.assignees]
    item: Body = {"iid": sample.number, "title": TITLE, "description": sample.text}
    body: Body = {
        "object_kind": kind,
        "user": {"username": sample.sender},
        "project": {"path_with_namespace": sample.repo or REPOSITORY},
        "assignees": people,
        "labels": [{"title": name} for name in sample.labels],
    }
    if sample.author:  # GitLab names an author by number, so the sample lists it as an assignee
        item |= {"author_id": 1, "assignee": {"id": 1, "username": sample.author}}
    if kind in gitlab_rules.ITEMS:
        changes = {"assignees": {"previous": [], "current": people}} if action == "update" else {}
        return body | {"object_attributes": item | {"action": action}, "changes": changes}
    attributes = {"id": sample.serial, "action": action, "note": sample.text, "slug": "test"}
    if kind == "pipeline":
        attributes["status"] = "failed"
    return body | {"object_attributes": attributes, "merge_request": item}


def _jira(sample: Sample) -> Body:
    issue = {
        "summary": TITLE,
        "description": sample.text,
        "assignee": {"accountId": sample.assignee},
        "reporter": {"accountId": sample.author or sample.sender},
        "labels": list(sample.labels),
    }
    body: Body = {
        "webhookEvent": sample.event,
        "user": {"accountId": sample.sender},
        "issue": {"key": f"{sample.repo or 'TEST'}-{sample.number}", "fields": issue},
    }
    if sample.event.startswith("comment_"):
        body["comment"] = {"id": str(sample.serial), "body": sample.text}
    if sample.event == "issue_updated":
        change = {"field": "assignee", "to": sample.assignee, "toString": sample.assignee}
        body["changelog"] = {"items": [change]}
    return body


def _confluence(sample: Sample) -> Body:
    page = {"id": sample.number, "title": TITLE, "creatorAccountId": sample.author}
    body: Body = {"event": sample.event, "userAccountId": sample.sender, "page": page}
    if sample.event.startswith("comment_"):
        body["comment"] = {"id": sample.serial}
    if sample.event.startswith("task_"):
        body["task"] = {"status": "incomplete", "assignee": sample.assignee}
    return body


def _plane(sample: Sample) -> Body:
    kind, _, action = sample.event.rpartition(".")
    item = str(uuid.UUID(int=sample.number))
    data: Body = {
        "id": item,
        "name": TITLE,
        "description_stripped": sample.text,
        "created_by": sample.author or sample.sender,
        "assignee_ids" if kind.startswith("workitem") else "assignees": sample.assignees,
        "labels": [{"name": name} for name in sample.labels],
    }
    comment = {"id": sample.id, "issue": item, "page": item, "comment_stripped": sample.text}
    body: Body = {"activity": {"actor": {"id": sample.sender}}, "event_id": sample.id}
    if kind.startswith(("workitem", "page.")):
        data |= {"comment": comment} if kind.endswith("comment") else {}
        return body | {"version": "v2", "event": sample.event, "entity_id": item, "data": data}
    data = comment if kind.endswith("comment") else data
    return body | {"event": kind, "action": action, "data": data}


def _slack(sample: Sample) -> Body:
    kind, _, subtype = sample.event.partition(".")
    if kind == "slash_command":
        command, _, text = sample.text.partition(" ")
        where = {"channel_id": "CTEST", "user_id": sample.sender, "trigger_id": sample.id}
        return where | {"command": "/" + command.removeprefix("/"), "text": text}
    event = {
        "type": kind,
        "user": sample.sender,
        "channel": "CTEST",
        "channel_type": "channel",
        "ts": f"{int(sample.at.timestamp())}.{sample.serial % 10**6:06}",
        "thread_ts": f"{sample.number}.000000",
        "parent_user_id": sample.author,
        "text": " ".join([*(f"<@{name}>" for name in sample.assignees), sample.text]),
    }
    event |= {"subtype": subtype} if subtype else {}
    return {"type": "event_callback", "event_id": sample.id, "event": event}


def _mattermost(sample: Sample) -> Body:
    post_id = sample.id.replace("-", "")
    word = sample.text.partition(" ")[0]
    where = {"channel_id": "test", "user_id": sample.sender}
    if sample.event == "outgoing_webhook":
        return where | {"post_id": post_id, "text": sample.text, "trigger_word": word}
    if sample.event == "slash_command":
        command = "/" + word.removeprefix("/")
        text = sample.text.partition(" ")[2]
        return where | {"trigger_id": post_id, "command": command, "text": text}
    post = where | {"id": post_id, "root_id": str(sample.number), "message": sample.text}
    data = {"post": json.dumps(post), "mentions": json.dumps(sample.assignees), "channel_type": "O"}
    return {"event": sample.event, "data": data}


def _generic(sample: Sample, rule: Rule) -> Body:
    """Put a value at each path of the rule. If two keys share a path, the later one here wins."""
    values_by_path = (
        (rule.subject, TITLE),
        (rule.body, sample.text),
        (rule.sender, sample.sender),
        (rule.conversation, str(sample.number)),
        (rule.delivery, sample.id),
        (rule.addressed, sample.assignee),
        (rule.event, sample.event),
    )
    body: Any = {}
    for path, value in values_by_path:
        if path and value:
            body = _placed(body, parse_path(path), value)
    built: Body = body
    return built


def _placed(into: Any, steps: tuple[str | int | None, ...], value: str) -> Any:
    """Return `into` with the value at the path, creating the objects and lists on the way.

    A step is a key or a list index; None stands for index 0. For example, the steps `("a", 1)` turn
    `{}` into `{"a": [None, value]}`.
    """
    if not steps:
        return value
    step = steps[0]
    rest = steps[1:]
    if isinstance(step, str):
        mapping = into if isinstance(into, dict) else {}
        return mapping | {step: _placed(mapping.get(step), rest, value)}
    index = step or 0
    entries = list(into) if isinstance(into, list) else []
    entries += [None] * (index + 1 - len(entries))
    entries[index] = _placed(entries[index], rest, value)
    return entries


_BUILDERS: Final[Mapping[str, Callable[[Sample], Body]]] = {
    "github": _github,
    "gitlab": _gitlab,
    "gitea": _github,  # the source reads GitHub's form too
    "jira": _jira,
    "confluence": _confluence,
    "plane": _plane,
    "slack": _slack,
    "mattermost": _mattermost,
}

"""Rules for GitHub events: the conversation an event belongs to, and the users it addresses.

An event or action that no table lists wakes a seat only through a route.
"""

import re
from collections.abc import Callable, Iterable, Mapping
from typing import Final

from msgspec import Struct

from crewlet.sources import fields
from crewlet.sources.fields import Payload
from crewlet.sources.mentions import Names, added, mentions

type Reader = Callable[[Payload], Iterable[str]]
"""Returns the logins that one part of a payload names. A team is `team:SLUG`."""

_REPOSITORY: Final = re.compile(r"[A-Za-z0-9._-]{1,100}/[A-Za-z0-9._-]{1,100}")
_SHA: Final = re.compile(r"[0-9a-fA-F]{7,64}")
_QUEUE_REF: Final = re.compile(
    r"refs/heads/gh-readonly-queue/.{1,255}/pr-(\d{1,15})-[0-9a-f]{7,64}"
)
MAX_PULL_REQUESTS: Final = 10
"""Maximum number of conversations for one check: the pull requests that share its commit."""

THREADS: Final[Mapping[str, str]] = {
    "issues": "issue",
    "issue_comment": "issue",
    "pull_request": "pull_request",
    "pull_request_review": "pull_request",
    "pull_request_review_comment": "pull_request",
    "pull_request_review_thread": "pull_request",
    "discussion": "discussion",
    "discussion_comment": "discussion",
    "sub_issues": "issue",
    "issue_dependencies": "issue",
}
"""Events of a numbered conversation, mapped to the object that contains the number."""

RUNS: Final = frozenset({"check_run", "check_suite", "workflow_run"})
"""Events that may name pull requests. A push to a branch also runs checks and names none."""

COMMIT_COMMENT: Final = "commit_comment"

_RELATIONS: Final[Mapping[str, tuple[str, str, str]]] = {
    "sub_issues": ("sub_issue_", "parent_issue", "sub_issue"),
    "issue_dependencies": ("blocked_by_", "blocked_issue", "blocking_issue"),
}
"""Events about two issues. GitHub sends one for each: an action with the prefix is news for the
first issue, and any other action for the second."""

_LIFECYCLE: Final = frozenset({"edited", "closed", "reopened", "labeled", "unlabeled"})
FOLLOWED: Final[Mapping[str, frozenset[str]]] = {
    "issues": _LIFECYCLE
    | {"opened", "assigned", "unassigned", "transferred", "milestoned", "demilestoned"}
    | {"typed", "untyped"},
    "issue_comment": frozenset({"created", "edited"}),
    "pull_request": _LIFECYCLE
    | {"opened", "assigned", "unassigned", "milestoned", "demilestoned", "synchronize"}
    | {"ready_for_review", "converted_to_draft", "review_requested", "review_request_removed"}
    | {"auto_merge_enabled", "auto_merge_disabled", "enqueued", "dequeued"},
    "pull_request_review": frozenset({"submitted", "edited", "dismissed"}),
    "pull_request_review_comment": frozenset({"created", "edited"}),
    "pull_request_review_thread": frozenset({"resolved", "unresolved"}),
    "commit_comment": frozenset({"created"}),
    "discussion": _LIFECYCLE
    | {"created", "answered", "unanswered", "transferred", "category_changed"},
    "discussion_comment": frozenset({"created", "edited"}),
    "sub_issues": frozenset({"sub_issue_added", "sub_issue_removed"})
    | {"parent_issue_added", "parent_issue_removed"},
    "issue_dependencies": frozenset({"blocked_by_added", "blocked_by_removed"})
    | {"blocking_added", "blocking_removed"},
    "check_run": frozenset({"completed"}),
    "check_suite": frozenset({"completed"}),
    "workflow_run": frozenset({"completed"}),
}
"""Actions that wake followers. Deletions, locks and pins do not."""


def followed(event: str, action: str) -> bool:
    """Return whether this event wakes the conversation's followers."""
    return action in FOLLOWED.get(event, ())


def with_subject(event: str, action: str, payload: Payload) -> Payload:
    """For an event about two issues, add its own as `issue` and the other's key as `related`."""
    if event not in _RELATIONS:
        return payload
    prefix, subject, other = _RELATIONS[event]
    if not action.startswith(prefix):
        subject, other = other, subject
    repo = repository(payload, f"{other}_repo") or repository(payload)
    number = fields.number(payload, other, "number")
    return {
        **payload,
        "issue": fields.obj(payload, subject),
        "repository": fields.obj(payload, f"{subject}_repo") or fields.obj(payload, "repository"),
        "related": f"github:{repo}#{number}" if repo and number else "",
    }


def involved(event: str, payload: Payload) -> Iterable[str]:
    """Yield the author and assignees of the item, and the author of a discussion's answer."""
    if thread := THREADS.get(event):
        yield fields.name(payload, thread, "user", "login")
        yield from fields.names(payload, (thread, "assignees"), "login")
        yield fields.name(payload, "answer", "user", "login")


def identities(event: str, payload: Payload) -> tuple[str, ...]:
    """Return the payload's conversations as `OWNER/REPO#N` or `OWNER/REPO@SHA`."""
    base = repository(payload)
    if not base:
        return ()
    if event == COMMIT_COMMENT:
        sha = fields.text(payload, "comment", "commit_id")
        return (f"{base}@{sha}",) if _SHA.fullmatch(sha) else ()
    return tuple(f"{base}#{number}" for number in numbers(event, payload))


def numbers(event: str, payload: Payload) -> tuple[int, ...]:
    """Return the numbers of the payload's issue, discussion or pull requests."""
    if event in RUNS:
        pulls = fields.items(payload, event, "pull_requests")
        pull_numbers = (fields.number(pull, "number") for pull in pulls)
        return tuple(dict.fromkeys(n for n in pull_numbers if n))[:MAX_PULL_REQUESTS]
    thread = THREADS.get(event)
    number = fields.number(payload, thread, "number") if thread else None
    if number is None and thread == "pull_request":
        number = fields.number(payload, "number")
    return (number,) if number else ()


def repository(payload: Payload, *path: str) -> str:
    """Return `OWNER/REPO` of the payload or of the object at `path`, or ''."""
    where = fields.obj(payload, *(path or ("repository",)))
    full = fields.text(where, "full_name")
    if not full:
        full = f"{fields.text(where, 'owner', 'login')}/{fields.text(where, 'name')}"
    return full if _REPOSITORY.fullmatch(full) else ""


def queued_pull_request(payload: Payload) -> int | None:
    """Return the number of the pull request in a merge queue's branch name, or None.

    It is only inferred from that name, so it is never used as a conversation's key.
    """
    match = _QUEUE_REF.fullmatch(fields.text(payload, "merge_group", "head_ref"))
    return int(match[1]) if match else None


def addressed(
    event: str, action: str, payload: Payload, names: Names | None = None
) -> tuple[str, ...]:
    """Return the distinct addressed users in payload order, including the sender.

    `names` is the syntax of mentions, if it is not GitHub's."""
    by_folded: dict[str, str] = {}
    for read in _ADDRESSES.get((event, action), ()):
        for login in read.read(payload, names) if isinstance(read, _Mentions) else read(payload):
            by_folded.setdefault(login.casefold(), login)
    return tuple(by_folded.values())


def _person(*path: str) -> Reader:
    return lambda payload: filter(None, [fields.name(payload, *path, "login")])


def _people(*path: str) -> Reader:
    return lambda payload: fields.names(payload, path, "login")


def _team(*path: str) -> Reader:
    return lambda payload: _team_names([fields.at(payload, *path)])


def _teams(*path: str) -> Reader:
    return lambda payload: _team_names(fields.items(payload, *path))


def _team_names(teams: Iterable[object]) -> list[str]:
    slugs = (fields.name(team, "slug") or fields.name(team, "name") for team in teams)
    return [f"team:{slug}" for slug in slugs if slug]


def _deployment_reviewers(payload: Payload) -> Iterable[str]:
    for entry in fields.items(payload, "reviewers"):
        is_team = fields.text(entry, "type") == "Team"
        yield from (_team if is_team else _person)("reviewer")(entry)


class _Mentions(Struct, frozen=True):
    """The mentions in an object's text. `only_new`: those that an edit added, if that is known."""

    holder: str
    only_new: bool = False

    def read(self, payload: Payload, names: Names | None) -> Iterable[str]:
        text = fields.text(payload, self.holder, "body")
        if not self.only_new:
            return mentions(text, names)
        before = fields.at(payload, "changes", "body", "from")
        return added(before, text, names) if isinstance(before, str) else ()


_REVIEWERS: Final[tuple[Reader, ...]] = (
    _people("pull_request", "assignees"),
    _people("pull_request", "requested_reviewers"),
    _teams("pull_request", "requested_teams"),
)
_ASSIGNED: Final = (_person("assignee"), _people("assignees"))
_AUTHOR: Final = _person("pull_request", "user")

_ADDRESSES: Final[Mapping[tuple[str, str], tuple[Reader | _Mentions, ...]]] = {
    ("issues", "opened"): (_people("issue", "assignees"), _Mentions("issue")),
    ("issues", "edited"): (_Mentions("issue", only_new=True),),
    ("issues", "assigned"): _ASSIGNED,
    ("issue_comment", "created"): (_Mentions("comment"),),
    ("issue_comment", "edited"): (_Mentions("comment", only_new=True),),
    ("pull_request", "opened"): (*_REVIEWERS, _Mentions("pull_request")),
    ("pull_request", "edited"): (_Mentions("pull_request", only_new=True),),
    ("pull_request", "ready_for_review"): _REVIEWERS,
    ("pull_request", "assigned"): _ASSIGNED,
    ("pull_request", "review_requested"): (
        _person("requested_reviewer"),
        _team("requested_team"),
    ),
    ("pull_request_review", "submitted"): (_AUTHOR, _Mentions("review")),
    ("pull_request_review", "edited"): (_Mentions("review", only_new=True),),
    ("pull_request_review_comment", "created"): (_AUTHOR, _Mentions("comment")),
    ("pull_request_review_comment", "edited"): (_Mentions("comment", only_new=True),),
    ("deployment_review", "requested"): (_deployment_reviewers,),
    ("secret_scanning_alert", "assigned"): (_person("assignee"),),
    ("code_scanning_alert", "updated_assignment"): (_people("alert", "assignees"),),
    ("dependabot_alert", "assignees_changed"): (_people("alert", "assignees"),),
    ("commit_comment", "created"): (_Mentions("comment"),),
    ("discussion", "created"): (_Mentions("discussion"),),
    ("discussion", "edited"): (_Mentions("discussion", only_new=True),),
    ("discussion_comment", "created"): (_Mentions("comment"),),
    ("discussion_comment", "edited"): (_Mentions("comment", only_new=True),),
}
"""For each event and action, where its payload names the users whom it addresses."""

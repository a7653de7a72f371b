"""Build the subject, body and metadata of a GitHub notification."""

from collections.abc import Mapping
from typing import Any, Final

from crewlet.sources import fields
from crewlet.sources.fields import Payload
from crewlet.sources.github import rules

_LISTED_COMMITS: Final = 20

_TEXT_OBJECTS: Final[tuple[tuple[str, ...], ...]] = (
    ("comment",),
    ("review",),
    ("answer",),
    ("issue",),
    ("pull_request",),
    ("discussion",),
    ("release",),
)
"""The objects that may contain the payload's newest text. The first one present is used."""

_OBJECTS: Final = (
    *(path[0] for path in _TEXT_OBJECTS),
    "check_run",
    "check_suite",
    "workflow_run",
    "workflow_job",
    "merge_group",
    "deployment",
    "head_commit",
    "alert",
)
"""The objects of a payload that may give its URL and time, the most specific first."""
_TIMES: Final = (
    "updated_at",
    "submitted_at",
    "completed_at",
    "started_at",
    "created_at",
    "timestamp",
)
"""The fields that may give an object's time, the preferred one first."""
_WITHOUT_NEW_TEXT: Final = frozenset(
    {"deleted", "closed", "labeled", "unlabeled", "unassigned", "milestoned", "demilestoned"}
    | {"synchronize", "transferred", "converted_to_draft", "review_request_removed", "reopened"}
    | {"auto_merge_enabled", "auto_merge_disabled", "enqueued", "dequeued", "typed", "untyped"}
    | {"pinned", "unpinned", "locked", "unlocked", "category_changed", "unanswered"}
)
"""Actions that change an object without adding text."""

_WITH_TEXT: Final = frozenset({"opened", "edited"})
"""Actions on an issue or pull request that carry their own text."""

_TEXT_ONLY: Final = _WITH_TEXT | {"created", "submitted", "published", "released"}
"""Actions where the text is the only news. Others, like `assigned`, also need a description."""

_DETAILS: Final = (
    "check",
    "workflow",
    "assignee",
    "requested_reviewer",
    "team",
    "label",
    "member",
    "state_reason",
    "conclusion",
    "status_state",
    "moved_from",
    "moved_to",
    "renamed_from",
    "old_title",
    "old_base",
    "related",
    "environment",
    "alert",
    "field",
    "old_value",
    "new_value",
)
"""The keys of the metadata that `_sentence` lists in brackets."""
_WORDS: Final[Mapping[str, str]] = {
    "issues": "issue",
    "gollum": "wiki",
    "sub_issues": "",
    "issue_dependencies": "dependency:",
    "projects_v2_item": "project item",
    "synchronize": "updated with new commits",
}
"""Plain words for those of GitHub's event and action names that read badly."""
_RUN_LIKE: Final = rules.RUNS | {"workflow_job"}


def subject(event: str, payload: Payload, metadata: Mapping[str, Any]) -> str:
    """Return the conversation's title, or ''. The name of a run is not a title."""
    if event == "push":
        return _pushed(metadata)
    named = "" if event in _RUN_LIKE else fields.short(payload, event, "name")
    return fields.short(payload, rules.THREADS.get(event, ""), "title") or named


def body(event: str, action: str, payload: Payload, metadata: Mapping[str, Any]) -> str:
    """Return the text that the user wrote, else a sentence that describes the event."""
    if event == "push":
        return _commits(payload, metadata)
    if "related" in metadata:
        return _sentence(event, metadata)
    text = "" if action in _WITHOUT_NEW_TEXT or _text_unchanged(payload) else _newest_text(payload)
    if event == "pull_request_review" and metadata.get("review_state"):
        state = metadata["review_state"].replace("_", " ")
        return f"Review: {state}\n\n{text}".strip()
    if not text:
        return _sentence(event, metadata)
    if action not in _TEXT_ONLY:
        return f"{_sentence(event, metadata)}\n\n{text}"
    if path := metadata.get("path"):
        return f"On {path}{_lines(fields.obj(payload, 'comment'))}:\n\n{text}"
    return text


def says_all(event: str, action: str) -> bool:
    """Return whether the notification's body and metadata tell all that a person would see."""
    if event in rules.THREADS:
        return action in _TEXT_ONLY
    return event in ("push", "workflow_run", rules.COMMIT_COMMENT)


def lead(event: str, action: str, metadata: Mapping[str, Any]) -> str:
    """Return the sentence that replaces the body once a later event supersedes it.

    State changes of an issue or pull request and results of runs go stale. For written text, which
    does not, return ''.
    """
    if event in rules.RUNS or (event in ("issues", "pull_request") and action not in _WITH_TEXT):
        return _sentence(event, metadata)
    return ""


def metadata(event: str, action: str, payload: Payload) -> dict[str, Any]:
    """Return the metadata as JSON values, omitting what the payload lacks."""
    return fields.stated(
        {
            "event": event,
            "action": action,
            "repo": rules.repository(payload),
            "organization": fields.name(payload, "organization", "login"),
            "sender_type": fields.name(payload, "sender", "type"),
            "url": _url(payload),
            "timestamp": _timestamp(payload),
            **_thread_facts(event, payload),
            **_change_facts(payload),
            **_git_facts(event, payload),
            **_planning_facts(payload),
        }
    )


def _thread_facts(event: str, payload: Payload) -> dict[str, Any]:
    """Return the facts of the issue, pull request or discussion that the event is about."""
    name = rules.THREADS.get(event, "")
    thread = fields.obj(payload, name)
    number = next(iter(rules.numbers(event, payload)), None)
    pull = name == "pull_request" or bool(fields.obj(thread, "pull_request"))
    return {
        "number": number,
        "is_pull_request": pull if number and name in ("issue", "pull_request") else None,
        "state": fields.short(thread, "state"),
        "state_reason": fields.short(thread, "state_reason"),
        "draft": fields.flag(thread, "draft"),
        "merged": fields.flag(thread, "merged"),
        "author": fields.name(thread, "user", "login"),
        "assignees": fields.names(thread, ("assignees",), "login"),
        "labels": fields.names(thread, ("labels",), "name"),
        "milestone": fields.short(thread, "milestone", "title"),
        "head": fields.short(thread, "head", "ref"),
        "base": fields.short(thread, "base", "ref"),
        "category": fields.short(thread, "category", "name"),
    }


def _change_facts(payload: Payload) -> dict[str, Any]:
    """Return what this event changed or added."""
    return {
        "label": fields.short(payload, "label", "name"),
        "assignee": fields.name(payload, "assignee", "login"),
        "requested_reviewer": fields.name(payload, "requested_reviewer", "login"),
        "team": fields.first(
            (
                fields.name(payload, "requested_team", "slug"),
                fields.name(payload, "requested_team", "name"),
            )
        ),
        "member": fields.name(payload, "member", "login"),
        "review_state": fields.short(payload, "review", "state"),
        **(_comment_facts(fields.obj(payload, "comment")) if "comment" in payload else {}),
        **(_earlier_facts(payload) if "changes" in payload else {}),
    }


def _comment_facts(comment: Payload) -> dict[str, Any]:
    return {
        "comment_id": fields.number(comment, "id"),
        "in_reply_to": fields.number(comment, "in_reply_to_id"),
        "path": fields.short(comment, "path"),
        "line": fields.number(comment, "line") or fields.number(comment, "original_line"),
        "commit": fields.short(comment, "commit_id"),
    }


def _earlier_facts(payload: Payload) -> dict[str, Any]:
    """Return what the title, base, location or repository name was before this event."""
    return {
        "old_title": fields.short(payload, "changes", "title", "from"),
        "old_base": fields.short(payload, "changes", "base", "ref", "from"),
        "moved_to": _key(payload, "new_issue", "new_discussion", repository="new_repository"),
        "moved_from": _key(payload, "old_issue", "old_discussion", repository="old_repository"),
        "renamed_from": _renamed_from(payload),
    }


def _planning_facts(payload: Payload) -> dict[str, Any]:
    """Return the facts of related issues, project items, deployment reviews and alerts."""
    changed = fields.obj(payload, "changes", "field_value")
    return {
        "related": fields.short(payload, "related"),
        "content_type": fields.short(payload, "projects_v2_item", "content_type"),
        "content_id": fields.short(payload, "projects_v2_item", "content_node_id"),
        **(_field_facts(changed) if changed else {}),
        "environment": fields.short(payload, "environment"),
        "alert": fields.number(payload, "alert", "number"),
    }


def _field_facts(changed: Payload) -> dict[str, Any]:
    return {
        "field": fields.short(changed, "field_name"),
        "old_value": fields.short(changed, "from", "name") or fields.short(changed, "from"),
        "new_value": fields.short(changed, "to", "name") or fields.short(changed, "to"),
    }


def _git_facts(event: str, payload: Payload) -> dict[str, Any]:
    """Return the facts about refs, commits and CI runs.

    A push names a full ref, such as `refs/heads/main`. Other events name `main` and a `ref_type`.
    """
    run = fields.obj(payload, event) if event in _RUN_LIKE else {}
    ref = fields.short(payload, "ref")
    kind = fields.short(payload, "ref_type")
    branch = ref if kind == "branch" else ref.removeprefix("refs/heads/")
    tag = ref if kind == "tag" else ref.removeprefix("refs/tags/")
    return {
        "ref": ref,
        "branch": fields.first(
            (
                branch if kind == "branch" or branch != ref else "",
                fields.short(run, "head_branch"),
                fields.short(run, "check_suite", "head_branch"),
            )
        ),
        "tag": tag if kind == "tag" or tag != ref else fields.short(payload, event, "tag_name"),
        "sha": fields.short(payload, "after") or fields.short(payload, "sha"),
        "created": fields.flag(payload, "created"),
        "deleted": fields.flag(payload, "deleted"),
        "forced": fields.flag(payload, "forced"),
        "head_sha": fields.short(run, "head_sha"),
        "check": fields.short(payload, "check_run", "name"),
        "workflow": fields.short(payload, "workflow", "name")
        or fields.short(payload, "workflow_run", "name"),
        "status": fields.short(run, "status"),
        "conclusion": fields.short(run, "conclusion"),
        "status_state": fields.short(payload, "state"),
        "queued_pull_request": rules.queued_pull_request(payload),
    }


def _key(payload: Payload, *objects: str, repository: str) -> str:
    """Return the other conversation key of a thread that moved between repositories."""
    base = rules.repository(payload, "changes", repository)
    for name in objects:
        number = fields.number(payload, "changes", name, "number")
        if base and number:
            return f"github:{base}#{number}"
    return ""


def _renamed_from(payload: Payload) -> str:
    """Return the repository's full name before a rename or transfer. Old keys start with it."""
    current = rules.repository(payload)
    owner, _, name = current.partition("/")
    old_name = fields.name(payload, "changes", "repository", "name", "from")
    old_owner = fields.name(payload, "changes", "owner", "from", "user", "login") or fields.name(
        payload, "changes", "owner", "from", "organization", "login"
    )
    if not current or not (old_name or old_owner):
        return ""
    return f"{old_owner or owner}/{old_name or name}"


def _url(payload: Payload) -> str:
    """Return the URL of the newest object, else of the comparison or the repository."""
    urls = [fields.short(payload, name, "html_url") for name in _OBJECTS if name in payload]
    return fields.first(
        (
            *urls,
            fields.short(payload, "compare"),
            fields.short(payload, "repository", "html_url"),
        )
    )


def _timestamp(payload: Payload) -> str:
    """Return the time of the payload's newest object, or ''."""
    for part in (*(fields.obj(payload, name) for name in _OBJECTS if name in payload), payload):
        for key in _TIMES:
            if key in part and (stated := fields.moment(part, key)):
                return stated
    return ""


def _text_unchanged(payload: Payload) -> bool:
    """Return whether an edit changed the title or base but not the text."""
    changes = fields.obj(payload, "changes")
    return bool(changes) and "body" not in changes and ("title" in changes or "base" in changes)


def _lines(comment: Payload) -> str:
    """Return a code comment's place in its file, such as `, lines 3 to 5`, or ''."""
    # A comment on code that has changed since has only the `original_` line numbers.
    prefix = "" if fields.number(comment, "line") else "original_"
    first = fields.number(comment, f"{prefix}start_line")
    last = fields.number(comment, f"{prefix}line")
    if not last or comment.get("subject_type") == "file":
        return ""
    side = fields.text(comment, "side")
    start_side = fields.text(comment, "start_side") or side
    if first and start_side != side:
        where = f"line {first}{_version(start_side)} to line {last}{_version(side)}"
    else:
        lines = f"lines {first} to {last}" if first and first < last else f"line {last}"
        where = lines + _version(side) if side == "LEFT" else lines
    return f", {where} of an earlier commit" if prefix else f", {where}"


def _version(side: str) -> str:
    """Name a side of a diff. GitHub calls the old version LEFT."""
    return " of the old version" if side == "LEFT" else " of the new version"


def _newest_text(payload: Payload) -> str:
    for path in _TEXT_OBJECTS:
        if fields.obj(payload, *path):
            return fields.text(payload, *path, "body")
    return ""


def _headline(event: str, metadata: Mapping[str, Any]) -> str:
    """Return a phrase such as `pull request closed in OWNER/REPO#2`."""
    action = metadata.get("action", "")
    words = f"{_WORDS.get(event, event)} {_WORDS.get(action, action)}".replace("_", " ").strip()
    where = metadata.get("repo") or metadata.get("organization") or ""
    if where and (number := metadata.get("number")):
        where = f"{where}#{number}"
    return f"{words} in {where}" if where else words


def _sentence(event: str, metadata: Mapping[str, Any]) -> str:
    """Describe the event, with the details that distinguish it from similar events."""
    details = [f"{key.replace('_', ' ')}: {metadata[key]}" for key in _DETAILS if metadata.get(key)]
    if event == "pull_request" and metadata.get("action") == "closed":
        details.append("merged" if metadata.get("merged") else "not merged")
    headline = _headline(event, metadata)
    return f"{headline} ({', '.join(details)})" if details else headline


def _commits(payload: Payload, metadata: Mapping[str, Any]) -> str:
    """Format a push as one line per commit, oldest first."""
    lines = [_commit(entry) for entry in fields.items(payload, "commits")[:_LISTED_COMMITS]]
    commits = fields.at(payload, "commits")
    if isinstance(commits, list) and len(commits) > _LISTED_COMMITS:
        lines.append(f"- and {len(commits) - _LISTED_COMMITS} more")
    return "\n".join([_pushed(metadata), *lines])


def _commit(commit: object) -> str:
    first_line = fields.short(commit, "message").partition("\n")[0]
    return f"- {fields.text(commit, 'id')[:12]} {first_line}"


def _pushed(metadata: Mapping[str, Any]) -> str:
    verb = "deleted" if metadata.get("deleted") else "pushed to"
    ref = metadata.get("branch") or metadata.get("tag") or metadata.get("ref") or "a ref"
    return f"{verb} {ref} of {metadata.get('repo') or 'a repository'}"

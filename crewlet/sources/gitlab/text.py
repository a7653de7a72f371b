"""Build the subject, body and metadata of a GitLab notification."""

import re
from collections.abc import Mapping
from typing import Any, Final

from crewlet.sources import fields
from crewlet.sources.fields import Payload
from crewlet.sources.gitlab import changes as gitlab_changes
from crewlet.sources.gitlab import rules

_LISTED_COMMITS: Final = 20
MAX_JOBS: Final = 20
_OLD_TIME: Final = re.compile(r"(\d{4}-\d\d-\d\d) (\d\d:\d\d:\d\d) UTC", re.ASCII)
_SIGNS: Final[Mapping[str, str]] = {"merge_request": "!", "epic": "&", "snippet": "$"}
_WORDS: Final[Mapping[str, str]] = {"build": "job", "note": "comment", "wiki_page": "wiki page"}
_VERBS: Final[Mapping[str, str]] = {
    "open": "opened",
    "close": "closed",
    "reopen": "reopened",
    "update": "updated",
    "merge": "merged",
    "create": "created",
    "delete": "deleted",
    "approval": "approved by one",
    "unapproval": "no longer approved by one",
    "": "event",
}
_OMITTED: Final = frozenset({"updated_at", "updated_by_id", "last_edited_at", "last_edited_by_id"})
_DETAILS: Final = ("review_state", "status", "tag", "renamed_from")


def subject(payload: Payload, metadata: Mapping[str, Any]) -> str:
    """Return the conversation's title, or ''."""
    if rules.kind(payload) in ("push", "tag_push"):
        return _pushed(metadata)
    _, thing = rules.about(payload)
    named = (fields.short(payload, "object_attributes", "title"), fields.short(payload, "name"))
    return fields.first((fields.short(thing, "title"), *named))


def body(payload: Payload, metadata: Mapping[str, Any]) -> str:
    """Return the text that the user wrote, or ''."""
    kind = rules.kind(payload)
    thing = fields.obj(payload, "object_attributes")
    if kind == "note":
        text = fields.text(thing, "note")
        path = metadata.get("path")
        return f"On {path}{_lines(thing)}:\n\n{text}" if text and path else text
    if kind == "pipeline":
        return "\n".join([happening(metadata), *_failed_jobs(payload)])
    if kind in ("push", "tag_push"):
        return _commits(payload, metadata)
    if kind in rules.ITEMS and rules.opened(payload):
        return fields.text(thing, "description")
    if kind in rules.ITEMS and "description" in metadata.get("changed", ()):
        return f"{happening(metadata)}\n\n{fields.text(thing, 'description')}".strip()
    if kind == "wiki_page":
        return fields.text(thing, "content")
    return fields.text(payload, "description") if kind == "release" else ""


def _lines(note: Payload) -> str:
    """Return a code comment's place in its file, such as `, line 3`, or ''."""
    position = fields.obj(note, "position")
    for side, remark in (("new_line", ""), ("old_line", " of the old version")):
        if line := fields.number(position, side):
            first = fields.number(position, "line_range", "start", side) or line
            last = fields.number(position, "line_range", "end", side) or line
            where = f"lines {first} to {last}" if first < last else f"line {line}"
            return f", {where}{remark}"
    return ""


def _failed_jobs(payload: Payload) -> list[str]:
    builds = fields.at(payload, "builds")
    jobs = builds if isinstance(builds, list) else []
    failed = [job for job in jobs if fields.text(job, "status") == "failed"]
    lines = [_failed_job(job) for job in failed[:MAX_JOBS]]
    if len(failed) > len(lines):
        lines.append(f"- and {len(failed) - len(lines)} more")
    return lines


def _failed_job(job: Payload) -> str:
    facts = {
        "id": fields.number(job, "id"),
        "stage": fields.name(job, "stage"),
        "reason": fields.name(job, "failure_reason"),
    }
    details = [f"{key}: {value}" for key, value in fields.stated(facts).items()]
    if fields.flag(job, "allow_failure"):
        details.append("allowed to fail")
    line = f"- failed job: {fields.name(job, 'name') or 'unnamed'}"
    return f"{line} ({'; '.join(details)})" if details else line


def superseded(payload: Payload) -> bool:
    """Return whether a later event makes the text stale: pipelines and updates of items."""
    kind = rules.kind(payload)
    return kind == "pipeline" or (kind in rules.ITEMS and not rules.opened(payload))


def occurrence(payload: Payload) -> str:
    """Return an id for a new comment, or '' for any other event.

    Project, group and system hooks may each deliver the same comment, and the id shows that.
    """
    comment = fields.number(payload, "object_attributes", "id")
    new = rules.kind(payload) == "note" and rules.opened(payload)
    conversation = rules.identity(payload)
    return f"{conversation}:note:{comment}" if new and comment and conversation else ""


def metadata(hook: str, payload: Payload) -> dict[str, Any]:
    """Return the metadata as JSON values, omitting what the payload lacks."""
    return fields.stated(
        {
            "event": rules.kind(payload),
            "action": rules.action(payload) or fields.short(payload, "action"),
            "hook": hook,
            "repo": rules.project(payload) or _project_fallback(payload),
            "group": rules.group(payload),
            "number": rules.number(payload),
            "confidential": _confidential(payload),
            "timestamp": _timestamp(payload),
            **_item_facts(payload),
            **_change_facts(payload),
            **_git_facts(payload),
        }
    )


def happening(metadata: Mapping[str, Any]) -> str:
    """Describe the event in one line.

    For example: `merge request updated in octo/rocket!7 (reviewers: (none) → octo.qa)`.
    """
    kind = str(metadata.get("event", ""))
    action = str(metadata.get("action", ""))
    verb = _VERBS.get(action, action) if action or kind in rules.ITEMS else ""
    words = f"{_WORDS.get(kind, kind)} {verb}".replace("_", " ").strip()
    where = str(metadata.get("repo") or metadata.get("group") or "")
    if where and (number := metadata.get("number")):
        about = str(metadata.get("about", ""))
        where += f"{_SIGNS.get(about, '#')}{number}"
    present = [key for key in _DETAILS if metadata.get(key)]
    details = [f"{key.replace('_', ' ')}: {metadata[key]}" for key in present]
    if kind in rules.ITEMS and not action and metadata.get("state"):
        details.append(f"state: {metadata['state']}")
    if metadata.get("new_commits"):
        details.append("new commits")
    details += metadata.get("changes", ())
    text = f"{words} in {where}" if where else words
    return f"{text} ({'; '.join(details)})" if details else text


def _item_facts(payload: Payload) -> dict[str, Any]:
    """Return the metadata about the issue, merge request or comment."""
    name, thing = rules.about(payload)
    attributes = fields.obj(payload, "object_attributes")
    draft = fields.flag(thing, "draft")
    return {
        "about": name,
        "url": fields.first((fields.short(attributes, "url"), fields.short(payload, "url"))),
        "state": fields.short(thing, "state"),
        "draft": fields.flag(thing, "work_in_progress") if draft is None else draft,
        "type": fields.short(thing, "type"),
        "head": fields.short(thing, "source_branch"),
        "base": fields.short(thing, "target_branch"),
        "assignees": fields.names(payload, ["assignees"], "username"),
        "reviewers": fields.names(payload, ["reviewers"], "username"),
        "labels": fields.names(payload, ["labels"], "title")
        or fields.names(thing, ["labels"], "title"),
        "noteable_type": fields.short(attributes, "noteable_type"),
        "comment_id": fields.number(attributes, "id") if rules.kind(payload) == "note" else None,
        "discussion": fields.short(attributes, "discussion_id"),
        "path": fields.short(attributes, "position", "new_path")
        or fields.short(attributes, "st_diff", "new_path"),
        "reaction": fields.short(attributes, "name") if rules.kind(payload) == "emoji" else "",
        "slug": fields.short(attributes, "slug"),
    }


def _change_facts(payload: Payload) -> dict[str, Any]:
    """Return the metadata about what an update changed."""
    changes = fields.obj(payload, "changes")
    before = fields.names(changes, ["labels", "previous"], "title")
    after = fields.names(changes, ["labels", "current"], "title")
    old = fields.short(payload, "old_path_with_namespace")
    return {
        "changed": [name[:64] for name in list(changes)[:50] if name not in _OMITTED],
        "changes": gitlab_changes.read(changes),
        "label": [name for name in (*after, *before) if (name in after) != (name in before)],
        "new_commits": bool(fields.short(payload, "object_attributes", "oldrev")) or None,
        "renamed_from": old,
        "review_state": rules.review_state(payload),
    }


def _git_facts(payload: Payload) -> dict[str, Any]:
    """Return the metadata about the branch, tag, commit or job."""
    kind = rules.kind(payload)
    run = fields.obj(payload, "object_attributes") if kind == "pipeline" else payload
    ref = fields.short(run, "ref")
    is_tag = ref.startswith("refs/tags/") or fields.flag(run, "tag") is True
    ref_name = ref.removeprefix("refs/heads/").removeprefix("refs/tags/")
    after = fields.short(payload, "after") or fields.short(run, "sha")
    return {
        "ref": ref,
        "branch": "" if is_tag else ref_name,
        "tag": ref_name if is_tag else fields.short(payload, "tag"),
        "sha": after,
        "created": _is_null_sha(payload, "before"),
        "deleted": _is_null_sha(payload, "after"),
        "commit": fields.short(payload, "commit", "id") if kind == "note" else "",
        "status": fields.short(run, "status") or fields.short(payload, "build_status"),
        "job": fields.short(payload, "build_name"),
    }


def _is_null_sha(payload: Payload, key: str) -> bool | None:
    """Return whether the SHA under `key` is all zeros, which means no commit."""
    sha = fields.short(payload, key)
    return not sha.strip("0") if sha else None


def _project_fallback(payload: Payload) -> str:
    """Return the project of a system or job event, which use other keys."""
    keys = ("path_with_namespace", "project_path_with_namespace", "project_name")
    return fields.first(fields.name(payload, key) for key in keys)


def _confidential(payload: Payload) -> bool | None:
    """Return True if the item or comment is confidential. GitLab has separate hooks for these."""
    named = fields.short(payload, "event_type").startswith("confidential_")
    _, thing = rules.about(payload)
    return True if named or fields.flag(thing, "confidential") else None


def _timestamp(payload: Payload) -> str:
    thing = fields.obj(payload, "object_attributes")
    for where, key in ((thing, "updated_at"), (thing, "finished_at"), (thing, "created_at")):
        if stated := _moment(where, key):
            return stated
    return _moment(payload, "updated_at") or _moment(payload, "created_at")


def _moment(payload: Payload, key: str) -> str:
    """Read either of GitLab's two time formats as RFC 3339."""
    match = _OLD_TIME.fullmatch(fields.short(payload, key))
    return f"{match[1]}T{match[2]}Z" if match else fields.moment(payload, key)


def _commits(payload: Payload, metadata: Mapping[str, Any]) -> str:
    """Format a push as one line per commit, oldest first."""
    lines = [_commit(entry) for entry in fields.items(payload, "commits")[:_LISTED_COMMITS]]
    total = fields.number(payload, "total_commits_count") or 0
    if total > len(lines):
        lines.append(f"- and {total - len(lines)} more")
    return "\n".join([_pushed(metadata), *lines])


def _pushed(metadata: Mapping[str, Any]) -> str:
    verb = "deleted" if metadata.get("deleted") else "pushed to"
    ref = metadata.get("branch") or metadata.get("tag") or "a ref"
    return f"{verb} {ref} of {metadata.get('repo') or 'a project'}"


def _commit(commit: object) -> str:
    first_line = fields.short(commit, "message").partition("\n")[0]
    return f"- {fields.text(commit, 'id')[:12]} {first_line}"

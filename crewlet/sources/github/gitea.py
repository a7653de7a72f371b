"""The source for Gitea and Forgejo. It rewrites their payloads as GitHub's, and parses those."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from crewlet.sources import fields
from crewlet.sources.body import Unreadable, field_of, header, is_form
from crewlet.sources.fields import Payload
from crewlet.sources.github.source import GitHub
from crewlet.sources.gitlab import rules as gitlab_rules
from crewlet.sources.mentions import Names
from crewlet.sources.signatures import signed

_REVIEW_STATES: Final = {
    "pull_request_approved": "approved",
    "pull_request_rejected": "changes_requested",
    "pull_request_comment": "commented",
}
"""GitHub's state of a review, for each of Gitea's review events."""
_ACTIONS: Final = {
    "synchronized": "synchronize",
    "label_updated": "labeled",
    "label_cleared": "unlabeled",
}
"""GitHub's names for the actions that Gitea names differently."""
_ACTIONS_USER: Final = -2
"""The id of the account in whose name workflows act."""


class Gitea(GitHub):
    """The `gitea` source. Forgejo sends the same payloads, with its own name in the headers."""

    name = "gitea"
    contact = "gitea_login"
    kept = ("x-gitea-delivery", "x-gitea-event", "x-forgejo-delivery", "x-forgejo-event")
    event_header = "X-Gitea-Event"
    sends_line_comments = False

    def verify(self, headers: Mapping[str, str], body: bytes, secret: bytes) -> bool:
        """Return whether X-Gitea-Signature is the HMAC of the JSON, also if that is in a form."""
        try:
            content = field_of(body, "payload") if is_form(headers) else body
        except Unreadable:
            return False
        return signed(_header(headers, "Signature"), content, secret, prefix="")

    def accounts(self, name: str) -> Sequence[tuple[str, str]]:
        return ((self.contact, name),)

    def delivery_key(self, headers: Mapping[str, str]) -> str:
        return _header(headers, "Delivery")

    def event_of(self, headers: Mapping[str, str]) -> str:
        return _header(headers, "Event")

    def mention_syntax(self) -> Names:
        """A user's name may have dots, as at GitLab."""
        return gitlab_rules.names

    def translated(self, event: str, payload: Payload) -> tuple[str, Payload]:
        action = fields.text(payload, "action")
        new = {**payload, "action": _ACTIONS.get(action, action)}
        new["compare"] = fields.text(payload, "compare_url")
        if fields.at(payload, "sender", "id") == _ACTIONS_USER:
            new["sender"] = {**fields.obj(payload, "sender"), "type": "Bot"}
        if base := fields.obj(payload, "changes", "ref"):
            new["changes"] = {"base": {"ref": base}}
        if pull := fields.obj(payload, "pull_request"):
            teams = fields.items(pull, "requested_reviewers_teams")
            new["pull_request"] = {**pull, "requested_teams": teams}
            if issue := fields.obj(payload, "issue"):
                new["issue"] = {**issue, "head": pull.get("head"), "base": pull.get("base")}
        if event in _REVIEW_STATES and action == "reviewed":
            text = fields.text(payload, "review", "content")
            review = {"state": _REVIEW_STATES[event], "body": text}
            submitted = {"action": "submitted", "review": review, "requested_reviewer": None}
            return "pull_request_review", new | submitted
        if action == "assigned":
            new |= _assignment(pull or fields.obj(payload, "issue"))
        if action == "label_updated":
            new |= _labelling(payload)
        return event, new


def _header(headers: Mapping[str, str], name: str) -> str:
    return (header(headers, f"X-Gitea-{name}") or header(headers, f"X-Forgejo-{name}")).strip()


def _assignment(item: Payload) -> dict[str, Any]:
    """Return GitHub's fields for an assignment.

    Gitea does not say which assignee is new, so all of them are addressed.
    """
    people = fields.items(item, "assignees")
    return {"assignee": people[0]} if len(people) == 1 else {"assignees": people}


def _labelling(payload: Payload) -> dict[str, Any]:
    """Return GitHub's fields for a change of labels. Only some versions say which changed."""
    added = fields.items(payload, "changes", "added_labels")
    changed = added or fields.items(payload, "changes", "removed_labels")
    return {
        **({"label": changed[0]} if len(changed) == 1 else {}),
        **({"action": "unlabeled"} if changed and not added else {}),
    }

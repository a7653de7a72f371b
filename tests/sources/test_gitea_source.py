"""Gitea's payloads, with the fields that Gitea 1.25.5 sends. tests/real has the server itself."""

import hmac
import json
from urllib.parse import urlencode

import pytest

from crewlet import sources
from crewlet.sources.body import FORM

ADA, DEV, OPS = ({"login": name} for name in ("ada", "dev.bot", "ops"))
ITEM = {"number": 3, "title": "Fix", "user": DEV, "head": {"ref": "fix"}, "assignees": None}
REVIEW = {"action": "reviewed", "pull_request": ITEM, "requested_reviewer": ADA}
SUBMITTED = "pull_request_review.submitted"


def read(event, payload, vendor="gitea", header="X-Gitea-Event"):
    body = {"repository": {"full_name": "acme/app"}, "sender": ADA, **payload}
    (found,) = sources.parse(vendor, {header: event}, json.dumps(body).encode())
    return found


@pytest.mark.parametrize(
    ("event", "payload", "event_type", "addressed", "facts"),
    [
        (
            "pull_request_rejected",
            REVIEW,
            SUBMITTED,
            ["dev.bot"],
            {"review_state": "changes_requested", "requested_reviewer": None},
        ),
        ("pull_request_comment", REVIEW | {"review": {"content": ""}}, SUBMITTED, ["dev.bot"], {}),
        (
            "pull_request_approved",
            REVIEW | {"review": {"content": "@ops"}},
            SUBMITTED,
            ["dev.bot", "ops"],
            {},
        ),
        (
            "issues",
            {"action": "assigned", "issue": ITEM | {"assignees": [OPS]}},
            "issues.assigned",
            ["ops"],
            {"assignee": "ops"},
        ),
        (
            "pull_request",
            {"action": "assigned", "pull_request": ITEM | {"assignees": [OPS, DEV]}},
            "pull_request.assigned",
            ["ops", "dev.bot"],
            {},
        ),
        (
            "pull_request",
            {"action": "synchronized", "pull_request": ITEM},
            "pull_request.synchronize",
            [],
            {},
        ),
        (
            "issues",
            {
                "action": "label_updated",
                "issue": ITEM,
                "changes": {"removed_labels": [{"name": "bug"}]},
            },
            "issues.unlabeled",
            [],
            {"label": "bug"},
        ),
        (
            "issue_comment",
            {
                "action": "created",
                "issue": {"number": 3},
                "pull_request": ITEM,
                "comment": {"body": "Ask @dev.bot."},
            },
            "issue_comment.created",
            ["dev.bot"],
            {"head": "fix"},
        ),
    ],
)
def test_an_event_is_read_as_githubs(event, payload, event_type, addressed, facts) -> None:
    found = read(event, payload)
    assert (found.event_type, list(found.addressed)) == (event_type, addressed)
    assert found.verdict == ("wake" if addressed else "follow")
    assert {key: found.metadata.get(key) for key in facts} == facts
    assert found.conversation_identity == "gitea:acme/app#3"
    assert event_type in sources.event_names("gitea")
    assert read(event, payload, header="X-Forgejo-Event") == found


def test_the_github_source_converts_nothing() -> None:
    found = read("pull_request_rejected", REVIEW, "github", "X-GitHub-Event")
    assert found.event_type == "pull_request_rejected.reviewed"


@pytest.mark.certifies(131)
@pytest.mark.parametrize("name", ["X-Gitea-Signature", "X-Forgejo-Signature"])
def test_the_signature_is_that_of_the_json(name) -> None:
    body = b'{"a": "b & c"}'
    signed = {name: hmac.new(b"secret", body, "sha256").hexdigest()}
    as_form, form = signed | {"Content-Type": FORM}, urlencode({"payload": body}).encode()
    assert sources.verify("gitea", signed, body, b"secret")
    assert sources.verify("gitea", as_form, form, b"secret")
    assert not sources.verify("gitea", as_form, b"payload=%7B%7D&" + form, b"secret")
    assert not sources.verify("gitea", as_form, body, b"secret")
    assert not sources.verify("gitea", signed, body, b"other")
    assert not sources.verify("gitea", {}, body, b"secret")

"""Posts signed GitHub webhooks to a demo node over HTTP."""

import hashlib
import hmac
import json
import urllib.request
import uuid
from collections.abc import Sequence
from typing import Any, Final

REPOSITORY: Final = {"full_name": "octo/site", "name": "site", "owner": {"login": "octo"}}


def deliveries() -> Sequence[tuple[str, dict[str, Any]]]:
    """Return (event, payload) pairs: an issue's first three events and a review request."""
    issue = {
        "number": 12,
        "title": "The sign-up page is blank on small screens",
        "body": "Seen on a phone: the form does not show.",
        "user": {"login": "visitor"},
        "labels": [{"name": "bug"}],
        "assignees": [],
        "html_url": "https://github.example/octo/site/issues/12",
    }
    assigned = {**issue, "assignees": [{"login": "octo-dev"}]}
    pull = {
        "number": 13,
        "title": "Show the form on small screens",
        "body": "Closes #12.",
        "user": {"login": "octo-dev"},
        "requested_reviewers": [{"login": "octo-qa"}],
        "assignees": [],
        "html_url": "https://github.example/octo/site/pull/13",
    }
    comment = {
        "id": 1,
        "body": "@octo-dev it is only this one page, I think.",
        "user": {"login": "visitor"},
        "html_url": "https://github.example/octo/site/issues/12#issuecomment-1",
    }
    visitor = {"login": "visitor"}
    lead = {"login": "octo-boss"}
    return (
        ("issues", _payload("opened", visitor, issue=issue)),
        ("issues", _payload("assigned", lead, issue=assigned, assignee={"login": "octo-dev"})),
        ("issue_comment", _payload("created", visitor, issue=assigned, comment=comment)),
        (
            "pull_request",
            _payload(
                "review_requested",
                {"login": "octo-dev"},
                number=13,
                pull_request=pull,
                requested_reviewer={"login": "octo-qa"},
            ),
        ),
    )


def _payload(action: str, sender: dict[str, str], **rest: Any) -> dict[str, Any]:
    return {"action": action, "repository": REPOSITORY, "sender": sender, **rest}


def post(url: str, event: str, payload: dict[str, Any], secret: bytes, delivery: str = "") -> int:
    """Post one signed webhook, past any proxy. Raises OSError unless it is accepted."""
    body = json.dumps(payload).encode()
    request = urllib.request.Request(url, data=body, method="POST")  # noqa: S310 - the local node
    request.add_header("Content-Type", "application/json")
    request.add_header("X-GitHub-Event", event)
    request.add_header("X-GitHub-Delivery", delivery or str(uuid.uuid4()))
    signature = hmac.new(secret, body, hashlib.sha256).hexdigest()
    request.add_header("X-Hub-Signature-256", f"sha256={signature}")
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(request, timeout=10) as answer:
        return int(answer.status)

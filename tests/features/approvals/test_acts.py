"""Each vendor's new message is read as its sender's words, and no other event is."""

from datetime import UTC, datetime

import msgspec
import pytest

from crewlet.company import parse_company
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import ExternalNotification
from crewlet.inbound.acts import Act, act_of
from crewlet.sources import registry, sample_headers, samples

NOW = datetime(2026, 3, 1, tzinfo=UTC)
ACCOUNTS = {"plane": samples.PERSON, "slack": "U0ADA", "mattermost": "a" * 26}
COMPANY = parse_company(f"""
name: O
roles:
  - name: Ada
    kind: human
    contact:
      github_login: ada
      gitlab_username: ada
      atlassian_account_id: ada
      plane_user_id: {ACCOUNTS["plane"]}
      slack_user_id: {ACCOUNTS["slack"]}
      mattermost_user_id: {ACCOUNTS["mattermost"]}
""")


def act(vendor: str, event: str) -> Act:
    sender = ACCOUNTS.get(vendor, "ada")
    sample = samples.Sample(
        event=event, id=samples.PERSON, at=NOW, number=7, sender=sender, text="yes"
    )
    payload = samples.payload(vendor, sample)
    headers = sample_headers.headers(vendor, sample, msgspec.json.encode(payload), b"s", None)
    (found,) = registry.find(vendor).parse(headers, payload)
    body = ExternalNotification(notification=msgspec.to_builtins(found))
    return act_of(
        Event.new(types.EXTERNAL_NOTIFICATION, at=NOW, trace=Trace.root(), body=body), COMPANY
    )


@pytest.mark.certifies(292)
@pytest.mark.parametrize(
    ("vendor", "event", "said", "is_talk"),
    [
        ("github", "issue_comment.created", "yes", True),
        ("github", "issues.opened", "", False),
        ("github", "pull_request_review.submitted", "", True),
        ("gitlab", "note.create", "yes", True),
        ("gitlab", "issue.open", "", False),
        ("jira", "comment_created", "yes", True),
        ("jira", "comment_updated", "", True),
        ("jira", "issue_created", "", False),
        ("plane", "issue_comment.created", "yes", True),
        ("plane", "issue.created", "", False),
        ("slack", "message", "yes", True),
        ("mattermost", "posted", "yes", True),
    ],
)
def test_only_a_new_message_can_answer(vendor: str, event: str, said: str, is_talk: bool) -> None:
    found = act(vendor, event)
    assert (found.person, found.said, found.is_talk) == ("ada", said, is_talk)

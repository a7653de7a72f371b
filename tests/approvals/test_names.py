"""A go-ahead that mentions another person is for that person, also in a direct message."""

import msgspec
import pytest

from crewlet.company import parse_company
from crewlet.events import Event, Trace, types
from crewlet.features.approvals.grammar import read_comment
from crewlet.features.approvals.names import own_names_in
from crewlet.sources import registry
from tests.approvals.test_acts import NOW

COMPANY = parse_company("{name: O, roles: [{name: dev, contact: {slack_user_id: U0DEV}}]}")


@pytest.mark.parametrize(("user", "meaning"), [("U0DEV", "go-ahead"), ("U0BOB", "words")])
def test_a_mention_in_a_direct_message(user, meaning):
    text = f"<@{user}> please merge"
    message = {"type": "message", "channel": "D01", "user": "U0ADA", "ts": "1.2", "text": text}
    receiver = {"user_id": "U0DEV", "is_bot": True}
    payload = {"type": "event_callback", "event": message, "authorizations": [receiver]}
    (found,) = registry.find("slack").parse({}, payload)
    assert "U0DEV" in found.addressed
    body = {"notification": msgspec.to_builtins(found), "why": "addressed"}
    event = Event.new(types.EXTERNAL_NOTIFICATION, at=NOW, trace=Trace.root(), body=body)
    assert read_comment(text, own_names_in(event, text, COMPANY, "dev")).meaning == meaning

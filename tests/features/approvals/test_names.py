"""A go-ahead that mentions another person is for that person, also in a direct message."""

import msgspec
import pytest

from crewlet.company import parse_company
from crewlet.events import Event, Trace, types
from crewlet.features.approvals.grammar import read_comment
from crewlet.features.approvals.names import own_names_in
from crewlet.sources import registry
from tests.features.approvals.test_acts import NOW

pytestmark = pytest.mark.quick

COMPANY = parse_company(
    "{name: O, roles: [{name: dev, contact: {slack_user_id: U0DEV, mattermost_user_id: d1}}]}"
)


def meaning_of(found):
    body = {"notification": msgspec.to_builtins(found), "why": "addressed"}
    event = Event.new(types.EXTERNAL_NOTIFICATION, at=NOW, trace=Trace.root(), body=body)
    return read_comment(found.body, own_names_in(event, found.body, COMPANY, "dev")).meaning


@pytest.mark.parametrize(("user", "meaning"), [("U0DEV", "go-ahead"), ("U0BOB", "words")])
def test_a_mention_in_a_direct_message(user, meaning):
    text = f"<@{user}> crewlet approve"
    message = {"type": "message", "channel": "D01", "user": "U0ADA", "ts": "1.2", "text": text}
    receiver = {"user_id": "U0DEV", "is_bot": True}
    payload = {"type": "event_callback", "event": message, "authorizations": [receiver]}
    (found,) = registry.find("slack").parse({}, payload)
    assert "U0DEV" in found.addressed
    assert meaning_of(found) == meaning


@pytest.mark.parametrize("kind", ["D", "G"], ids=["pair", "group"])
@pytest.mark.parametrize(
    ("mention", "ids", "meaning"),
    [
        ("@Robot", {"robot": "d1"}, "go-ahead"),
        ("@dev", {}, "go-ahead"),
        ("", {}, "go-ahead"),
        ("@bob", {"bob": "b1"}, "words"),
        ("@bob", {}, "words"),
        ("`@bob`", {}, "words"),
        ("@here", {}, "words"),
    ],
)
def test_a_mention_in_a_direct_message_on_mattermost(kind, mention, ids, meaning):
    post = {
        "id": "p1",
        "channel_id": "c1",
        "user_id": "a1",
        "message": f"{mention} crewlet approve",
    }
    data = {"post": post, "channel_type": kind, "channel_name": "a1__d1", "mentions": '["d1"]'}
    frame = {"event": "posted", "data": data, "crewlet": {"user_ids": ids}}
    (found,) = registry.find("mattermost").parse({}, frame)
    assert "d1" in found.addressed
    assert meaning_of(found) == meaning


def test_a_name_in_a_links_preview_does_not_undo_a_no():
    preview = {"type": "opengraph", "data": {"title": "Bump @types/node"}}
    post = {"id": "p1", "channel_id": "c1", "user_id": "a1", "metadata": {"embeds": [preview]}}
    post["message"] = "@Robot crewlet refuse, wait for https://forge.test/7"
    data = {"post": post, "channel_type": "O", "mentions": '["d1"]'}
    frame = {"event": "posted", "data": data, "crewlet": {"user_ids": {"robot": "d1"}}}
    (found,) = registry.find("mattermost").parse({}, frame)
    assert meaning_of(found) == "no"

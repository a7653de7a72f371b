"""Variants of what vendors send: signing tokens, documents and odd names."""

import base64
import hmac
import json
from codecs import BOM_UTF8
from typing import Any

import pytest

from crewlet import sources
from crewlet.sources import Notification, Skip
from crewlet.sources.generic.rule import Rule, written
from crewlet.sources.gitlab.rules import names as gitlab_names
from crewlet.sources.mentions import mentions

BODY = b'{"a": 1}'
KEY = b"a signing key of thirty-two byte"
TOKEN = b"whsec_" + base64.b64encode(KEY)
RULE = {":rule": written(Rule(header="X-Sig", conversation="key", delivery="key"))}


def parsed(vendor: str, payload: Any, headers: dict[str, str] | None = None) -> Any:
    (one,) = sources.parse(vendor, headers or {}, json.dumps(payload).encode())
    return one


@pytest.mark.field("V7")
@pytest.mark.parametrize(
    ("change", "valid"),
    [
        ({}, True),
        ({":received": "701"}, True),
        ({":received": "1301"}, False),
        ({":received": ""}, False),
        ({"webhook-id": "other"}, False),
        ({"webhook-timestamp": "1001"}, False),
        ({"webhook-timestamp": "nan"}, False),
        ({"webhook-signature": "v1,é"}, False),
    ],
)
def test_gitlab_accepts_a_recent_signature_by_a_signing_token(change: Any, valid: bool) -> None:
    signature = base64.b64encode(hmac.digest(KEY, b"id1.1000." + BODY, "sha256")).decode()
    headers = {"webhook-id": "id1", "webhook-timestamp": "1000", ":received": "1002"}
    headers |= {"webhook-signature": f"v1,AAAA v1,{signature}"} | change
    assert sources.verify("gitlab", headers, BODY, TOKEN) is valid
    assert not sources.verify("gitlab", headers, BODY + b" ", TOKEN)
    assert not sources.verify("gitlab", headers, BODY, b"whsec_")


@pytest.mark.field("V12")
@pytest.mark.parametrize("syntax", [None, gitlab_names])
@pytest.mark.parametrize(
    ("text", "found"),
    [
        ("_@dev_ and __@qa__, ___@ops___", ("dev", "qa", "ops")),
        ("_ask @dev_corp or @qa_", ("dev_corp", "qa")),
        ("first_@dev.example", ()),
        ("[@dev](https://example.com/dev) @qa", ("qa",)),
        ("[the run](https://example.com),@qa [@dev]", ("qa", "dev")),
        ('<a href="/dev">@dev</a> <abbr>@qa</abbr>', ("qa",)),
    ],
)
def test_emphasis_keeps_a_mention_and_a_link_hides_it(syntax: Any, text: str, found: Any) -> None:
    assert mentions(text, syntax) == found


@pytest.mark.field("R20")
@pytest.mark.parametrize("vendor", [*sources.vendors(), "generic/x"])
def test_a_byte_order_mark_before_json_is_ignored(vendor: str) -> None:
    assert sources.decode(vendor, {}, BOM_UTF8 + BODY) == {"a": 1}


def test_a_token_is_masked_after_a_byte_order_mark() -> None:
    assert b"hush" not in sources.published("mattermost", BOM_UTF8 + b'{"token": "hush"}')


@pytest.mark.field("R22")
@pytest.mark.parametrize("odd", ["k" * 201, "disk\nfull", "a\tb", "a\u00a0b", "a\u200db", 1.5])
def test_a_long_or_unprintable_value_names_a_conversation_and_a_delivery(odd: Any) -> None:
    keys = [parsed("generic/x", {"key": key}, RULE).partition_key for key in (odd, odd, odd * 2)]
    assert keys[0] == keys[1] != keys[2]
    assert keys[0].isprintable() and len(keys[0]) < 200
    assert sources.key_of("generic/x", RULE, {"key": odd})


@pytest.mark.field("R22")
def test_an_object_as_a_conversation_is_skipped_with_that_reason() -> None:
    assert "the value is an object" in parsed("generic/x", {"key": {"a": 1}}, RULE).detail


@pytest.mark.field("R35")
def test_a_jira_automation_payload_is_skipped_with_the_missing_field() -> None:
    skip = parsed("jira", {"key": "ABC-7", "fields": {"summary": "S"}})
    assert isinstance(skip, Skip) and "webhookEvent" in skip.detail


@pytest.mark.field("D10")
def test_a_forge_event_name_may_have_more_parts() -> None:
    event = parsed("confluence", {"eventType": "avi:confluence:created:space:V2"})
    assert isinstance(event, Notification) and event.event_type == "space_created"


def node(kind: str, *content: Any, **rest: Any) -> dict[str, Any]:
    return {"type": kind, "content": list(content), **rest}


@pytest.mark.field("VB1")
def test_an_atlassian_document_gives_its_text_and_mentions() -> None:
    call = node("mention", attrs={"id": "dev", "text": "@Dev"})
    link = node("text", text=" see", marks=[node("link", attrs={"href": "https://ci.example"})])
    code = node("codeBlock", node("text", text="[~ops]"))
    document = node("doc", node("paragraph", call, link), code, 7, None)
    issue = {"key": "ABC-7", "fields": {"description": document}}
    for event in ("comment_created", "jira:issue_created"):
        comment = {"body": document}
        one = parsed("jira", {"webhookEvent": event, "issue": issue, "comment": comment})
        assert one.body == "@Dev see (https://ci.example)\n```\n[~ops]\n```"
        assert one.addressed == ("dev",)


LINK = {"sourceIssueId": 1, "destinationIssueId": "2", "issueLinkType": {"name": "Blocks"}}
LINKED = {"link_type": "Blocks", "source_issue_id": "1", "destination_issue_id": "2"}


@pytest.mark.field("VC3")
@pytest.mark.parametrize(
    ("payload", "facts"),
    [
        ({"webhookEvent": "comment_created", "comment": {"jsdPublic": False}}, {"public": False}),
        (
            {"webhookEvent": "attachment_created", "attachment": {"filename": "log.txt"}},
            {"attachment": "log.txt"},
        ),
        ({"webhookEvent": "issuelink_created", "issueLink": LINK}, LINKED),
        ({"eventType": "avi:jira:created:issuelink", **LINK}, LINKED),
    ],
)
def test_jira_states_attachments_links_and_visibility(payload: Any, facts: Any) -> None:
    assert facts.items() <= parsed("jira", payload).metadata.items()


def test_every_built_in_source_lists_its_event_names() -> None:
    assert all(sources.event_names(vendor) for vendor in sources.vendors())
    assert {"issues.opened", "push"} <= set(sources.event_names("github"))
    assert sources.event_names("generic/x") == ()

"""What a person sees of an event reaches the model, also without a text and in a digest."""

import asyncio
import json

import pytest
from chat_payloads import read

from crewlet import sources
from crewlet.sources.body import RULE
from crewlet.sources.generic.rule import Rule, written
from tests.features.knowledge.learning.school import COMPANY, attend, text_of
from tests.turns.test_coalesce import comment, digest

REPO = {"repository": {"full_name": "o/r"}, "sender": {"login": "ann"}}
PULL = {"pull_request": {"number": 7, "title": "Fix"}}


def github(event, **payload):
    return sources.parse("github", {"X-GitHub-Event": event}, json.dumps(REPO | payload).encode())[
        0
    ]


def generic(payload, **paths):
    headers = {RULE: written(Rule(header="X", **paths))}
    return sources.parse("generic/mon", headers, json.dumps(payload).encode())[0]


def facts(found):
    return found.metadata.get("side_fields", "")


@pytest.mark.certifies(1921)
def test_a_failed_deployment_says_so_beside_its_body():
    status = {
        "state": "failure",
        "environment": "production",
        "environment_url": "https://api.shop.test/",
        "description": "No\nspace",
        "creator": {"login": "ci", "node_id": "U_1"},
        "url": "https://api.github.com/repos/o/r/deployments/1",
        "node_id": "D_1",
        "log_url": None,
    }
    found = github("deployment_status", action="created", deployment_status=status)
    assert found.body == "deployment status created in o/r"
    assert facts(found) == (
        "deployment_status (state: failure, environment: production, "
        "environment_url: https://api.shop.test/, description: No space, creator: ci)"
    )


@pytest.mark.certifies(1921, 1741)
def test_any_event_keeps_its_facts_and_they_address_nobody():
    fact = "@dev <@U1> [~dev]"
    fixed = {"security_vulnerability": {"first_patched_version": {"identifier": fact}}}
    dialog = {"state": {"values": {"b": {"a": {"value": fact}}}}}
    for found in (
        github("dependabot_alert", action="created", alert=fixed),
        github("status", context=fact),
        github("starship", stages=[{"fuel": fact}]),
        github("repository_dispatch", client_payload={"username": "ann", "error": fact}),
        github("pull_request", action="dequeued", reason=fact, **PULL),
        read("gitlab", {"object_kind": "deployment", "environment": fact}),
        read("jira", {"webhookEvent": "sprint_started", "sprint": {"goal": fact}}),
        read("confluence", {"event": "space_created", "space": {"title": fact}}),
        read("plane", {"event": "cycle", "action": "created", "data": {"description": fact}}),
        read("slack", {"type": "event_callback", "event": {"type": "pin_added", "item": fact}}),
        read("slack", {"type": "view_submission", "view": dialog}),
    ):
        assert (fact in facts(found), fact in found.body, found.addressed) == (True, False, ())


@pytest.mark.certifies(1921)
def test_secrets_are_only_named_and_a_deleted_comment_stays_deleted():
    alert = {"secret": "x", "secret_type": "aws", "apiKey": "x", "variables": [{"value": "x"}]}
    assert facts(github("secret_scanning_alert", alert=alert)) == (
        "alert (secret_type: aws); left out: alert.secret, alert.apiKey, alert.variables"
    )
    gone = github("issue_comment", action="deleted", issue={"number": 1}, comment={"body": "x"})
    assert facts(gone) == ""


@pytest.mark.certifies(1921)
@pytest.mark.parametrize(
    ("value", "notice"),
    [
        ("x" * 1500, "[500 more characters]"),
        (["x" * 900] * 8, "left out: a.7, a.8"),
        ([1] * 150, "left out: 50 more of a.*"),
        ([[[True]] * 100] * 100, "left out: a.99, a.100"),
        (json.loads('{"key":' * 150 + "1" + "}" * 150), "left out: a.key.key"),
    ],
    ids=["a text", "all texts", "a list", "many lists", "depth"],
)
def test_each_cut_is_announced(value, notice):
    text = facts(github("starship", a=value, state="lost"))
    assert notice in text and "state: lost" in text and len(text) < 7100


def test_a_generic_source_names_what_it_leaves_out():
    assert facts(generic({"title": "Disk", "link": "x"}, subject="title")) == "left out: link"
    assert generic({"a": ["x"] * 101}, body="a[*]").body.endswith("the 100th are left out]")
    assert generic({"a": ["x"] * 100}, body="a[*]").body.endswith("x")


@pytest.mark.certifies(1922)
@pytest.mark.parametrize(
    ("place", "shown"),
    [
        ({"line": 2, "side": "RIGHT"}, ", line 2"),
        ({"start_line": 1, "line": 2}, ", lines 1 to 2"),
        ({"line": 2, "side": "LEFT"}, ", line 2 of the old version"),
        (
            {"start_line": 5, "start_side": "LEFT", "line": 2, "side": "RIGHT"},
            ", line 5 of the old version to line 2 of the new version",
        ),
        ({"original_start_line": 1, "original_line": 2}, ", lines 1 to 2 of an earlier commit"),
        ({"line": 1, "subject_type": "file"}, ""),
    ],
)
def test_a_code_comment_has_its_range_and_side(place, shown):
    said = {"path": "a.py", "body": "Why?", **place}
    found = github("pull_request_review_comment", action="created", comment=said, **PULL)
    assert found.body == f"On a.py{shown}:\n\nWhy?"


@pytest.mark.certifies(1920)
def test_a_digest_shows_each_title_that_differs():
    alerts = [("db-1", "firing"), ("db-2", "firing"), ("db-1", "resolved")]
    events = [comment(host + kind, "90%", subject=host, event_type=kind) for host, kind in alerts]
    text = digest(*events)
    assert 'firing · "db-2"\n\n  90%' in text and text.endswith('resolved · "db-1"\n\n90%')
    assert digest(events[0], events[2]).count("db-1") == 1


@pytest.mark.certifies(1920)
def test_a_model_reads_the_facts_of_each_message_in_a_digest():
    async def test(school):
        await school.ask("seat.pause", handle="dev")
        for name in ("lint", "types"):
            run = {"name": name, "pull_requests": [{"number": 7}], "output": {"title": f"{name}!"}}
            headers = {"x-github-event": "check_run", "x-github-delivery": name}
            await school.hear(("github", headers, REPO | {"action": "completed", "check_run": run}))
        await school.ask("seat.resume", handle="dev")
        await asyncio.sleep(10)
        (request,) = map(text_of, school.main.seen)
        fenced = request[request.index("<data-") : request.rindex("</data-")]
        assert "lint!" in fenced and "types!" in fenced

    attend(test, COMPANY + "routes: [{event: github/check_run.completed, to: dev}]")


@pytest.mark.certifies(1920)
@pytest.mark.slow
def test_the_checks_of_a_large_matrix_do_not_fill_the_context():
    async def test(school):
        await school.ask("seat.pause", handle="dev")
        for number in range(20):
            output = {"title": f"job {number}!", "summary": "x" * 900, "text": "y" * 900}
            run = {"name": f"job {number}", "pull_requests": [{"number": 7}], "output": output}
            headers = {"x-github-event": "check_run", "x-github-delivery": str(number)}
            await school.hear(("github", headers, REPO | {"action": "completed", "check_run": run}))
        await school.ask("seat.resume", handle="dev")
        await asyncio.sleep(10)
        (request,) = map(text_of, school.main.seen)
        assert len(request) < 25_000
        assert all(f"job {number}!" in request for number in range(20))
        assert (request.count("more characters]"), request.count("y" * 900)) == (19, 1)

    attend(test, COMPANY + "routes: [{event: github/check_run.completed, to: dev}]")


@pytest.mark.certifies(1921)
def test_what_only_staff_may_read_is_only_named():
    note = {"note": "For staff", "internal": True}
    assert facts(read("gitlab", {"object_kind": "emoji", "note": note})) == "left out: note"
    public = note | {"internal": False, "visibility": "public"}
    assert "For staff" in facts(read("gitlab", {"object_kind": "emoji", "note": public}))
    worklog = {"comment": "For staff", "visibility": {"type": "role", "value": "Admins"}}
    found = read("jira", {"webhookEvent": "worklog_created", "worklog": worklog})
    assert facts(found) == "left out: worklog"

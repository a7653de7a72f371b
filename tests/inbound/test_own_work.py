"""From payload to inbox: an agent hears the replies to its own work, once, and never itself."""

import json
from typing import Any

import pytest

from actors.delivery import Ack
from crewlet import topics
from crewlet.company import Company, Contact, Route, Seat
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import ExternalNotification, RawWebhook
from crewlet.events.ids import new_id
from tests.inbound.inbound_bench import START
from tests.inbound.test_router import RouterRig, with_router

DEV, ANN, ITEM = (f"{digit * 8}-0000-4000-8000-000000000000" for digit in "123")
CONTACT = Contact(
    github_login="dev", gitlab_username="dev", atlassian_account_id="dev", plane_user_id=DEV
)
SEATS = (
    Seat(handle="dev", name="Developer", contact=CONTACT),
    Seat(handle="ops", name="Ops", contact=Contact(github_login="ops", gitlab_user_id="52")),
    Seat(handle="triage", name="Triage"),
)
T0, T1, LATER = "2026-03-01T10:00:00Z", "2026-03-01T10:00:01Z", "2026-03-01T11:00:00Z"
Sent = tuple[str, dict[str, str], dict[str, Any]]


def raw(sent: Sent) -> Event:
    vendor, headers, payload = sent
    body = RawWebhook.of(vendor, new_id(), headers, json.dumps(payload).encode())
    return Event.new(types.RAW_WEBHOOK, at=START, trace=Trace.root(), body=body)


def inboxes(*deliveries: Sent, routes: tuple[Route, ...] = ()) -> dict[str, list[Any]]:
    """Route the deliveries in order, and return the notifications of each seat that has any."""
    found: dict[str, list[Any]] = {}

    async def play(rig: RouterRig) -> None:
        rig.company = Company(name="Acme", seats=SEATS, routes=routes)
        for sent in deliveries:
            assert await rig.route(raw(sent)) == Ack()
        for seat in SEATS:
            for one in await rig.bench.mail(topics.inbox_of(seat.handle)):
                read = one.read(ExternalNotification)
                found.setdefault(seat.handle, []).append({**read.notification, "why": read.why})

    with_router(play)
    return found


def woken(*deliveries: Sent, routes: tuple[Route, ...] = ()) -> dict[str, list[str]]:
    found = inboxes(*deliveries, routes=routes)
    return {handle: [one["why"] for one in mail] for handle, mail in found.items()}


def github(event: str, sender: str = "ann", **rest: Any) -> Sent:
    name, _, action = event.partition(".")
    payload = {"action": action, "repository": {"full_name": "a/b"}, "sender": {"login": sender}}
    return "github", {"x-github-event": name}, payload | rest


def item(author: str, *assignees: str, number: int = 7, updated: str = LATER) -> dict[str, Any]:
    return {
        "number": number,
        "body": "It stalls.",
        "user": {"login": author},
        "assignees": [{"login": login} for login in assignees],
        "created_at": T0,
        "updated_at": updated,
    }


def github_comment(sender: str, on: dict[str, Any]) -> Sent:
    return github("issue_comment.created", sender, issue=on, comment={"body": "Rename it."})


def gitlab(kind: str, user: tuple[int, str], attributes: dict[str, Any], **rest: Any) -> Sent:
    payload = {"object_kind": kind, "user": {"id": user[0], "username": user[1]}, **rest}
    project = {"path_with_namespace": "a/b"}
    return "gitlab", {}, payload | {"project": project, "object_attributes": attributes}


def gitlab_note(user: tuple[int, str], **request: Any) -> Sent:
    note = {"action": "create", "note": "Rename it."}
    return gitlab("note", user, note, merge_request={"iid": 7, **request})


def jira_comment(sender: dict[str, str], key: str = "ABC-7", **issue: Any) -> Sent:
    comment = {"author": sender, "body": "Any news?"}
    payload = {"webhookEvent": "comment_created", "comment": comment}
    return "jira", {}, payload | {"issue": {"key": key, "fields": issue}}


def plane(event: str, actor: str, data: dict[str, Any], **activity: str) -> Sent:
    name, _, action = event.partition(".")
    done = {"actor": {"id": actor}, **activity}
    return "plane", {}, {"event": name, "action": action, "data": data, "activity": done}


def plane_comment(actor: str) -> Sent:
    return plane("issue_comment.created", actor, {"issue": ITEM, "comment_html": "<p>News?</p>"})


def confluence(event: str, sender: str, author: str) -> Sent:
    page = {"id": 5, "contentType": "page", "creatorAccountId": author}
    about = {"comment": {"id": 6, "parent": page}} if "comment" in event else {"page": page}
    return "confluence", {}, {"event": event, "userAccountId": sender, **about}


BY_ANN, BY_DEV = {"accountId": "ann"}, {"accountId": "dev"}
REPLIES: dict[str, list[Sent]] = {
    "github author": [github_comment("ann", item("dev"))],
    "github app": [github_comment("ann", item("dev[bot]"))],
    "github assignee": [github_comment("ann", item("ann", "dev"))],
    "github commenter": [github_comment("dev", item("ann")), github_comment("ann", item("ann"))],
    "gitlab opener": [
        gitlab("merge_request", (31, "dev"), {"iid": 7, "action": "open", "author_id": 31}),
        gitlab_note((9, "ann"), author_id=31),
    ],
    "gitlab assignee": [gitlab_note((9, "ann"), assignee={"id": 31, "username": "dev"})],
    "jira assignee": [jira_comment(BY_ANN, assignee=BY_DEV)],
    "jira reporter by name": [jira_comment(BY_ANN, reporter={"accountId": "x", "name": "dev"})],
    "plane creator": [plane("issue.created", DEV, {"id": ITEM}), plane_comment(ANN)],
    "plane assignee": [plane("issue.updated", ANN, {"id": ITEM, "assignees": [DEV]})],
    "confluence author": [confluence("comment_created", "ann", "dev")],
}
OWN_ACTS: dict[str, list[Sent]] = {
    "github": [github_comment("dev", item("dev", "dev"))],
    "github app": [github_comment("dev[bot]", item("dev"))],
    "gitlab by number": [gitlab_note((52, "renamed"), author_id=52)],
    "jira": [jira_comment({"accountId": "x", "name": "dev"}, assignee={"name": "dev"})],
    "plane": [plane("issue.created", DEV, {"id": ITEM, "created_by": DEV}), plane_comment(DEV)],
    "confluence": [confluence("comment_created", "dev", "dev")],
}


@pytest.mark.field("V1")
@pytest.mark.parametrize("case", REPLIES)
def test_a_reply_to_an_agents_work_wakes_it(case: str) -> None:
    assert woken(*REPLIES[case]) == {"dev": ["follower"]}


@pytest.mark.field("V1")
@pytest.mark.parametrize("case", OWN_ACTS)
def test_an_agents_own_act_does_not_wake_it(case: str) -> None:
    assert woken(*OWN_ACTS[case]) == {}


def test_viewing_a_page_does_not_make_a_seat_a_follower() -> None:
    viewed = confluence("page_viewed", "dev", "ann")
    assert woken(viewed, confluence("comment_created", "ann", "ann")) == {}


@pytest.mark.field("VC2")
def test_a_gitlab_author_is_found_by_number() -> None:
    assert woken(gitlab_note((9, "ann"), author_id=52)) == {"ops": ["follower"]}


@pytest.mark.field("V8")
@pytest.mark.parametrize("order", [1, -1])
def test_opening_an_issue_with_assignees_and_a_label_wakes_each_once(order: int) -> None:
    issue = item("ann", "dev", "ops", updated=T1)
    events = [
        github("issues.opened", issue=issue),
        github("issues.assigned", issue=issue, assignee={"login": "dev"}),
        github("issues.assigned", issue=issue, assignee={"login": "ops"}),
        github("issues.labeled", issue=issue, label={"name": "bug"}),
    ]
    route = Route(event="github/issues.labeled", to="triage")
    found = inboxes(*events[::order], routes=(route,))
    assert [len(found[seat.handle]) for seat in SEATS] == [1, 1, 1]
    for (one,) in (found["dev"], found["ops"]):
        assert one["why"] == "addressed" and "It stalls." in one["body"]


@pytest.mark.field("V8")
@pytest.mark.parametrize(("at_first", "updated"), [((), T1), (("dev",), LATER)])
def test_a_new_or_later_assignment_is_not_part_of_the_opening(at_first: Any, updated: str) -> None:
    opened = github("issues.opened", issue=item("ann", *at_first, updated=T0))
    issue = item("ann", "dev", updated=updated)
    assigned = github("issues.assigned", issue=issue, assignee={"login": "dev"})
    found = inboxes(opened, assigned, routes=(Route(event="github/issues.opened", to="dev"),))
    assert [one["event_type"] for one in found["dev"]] == ["issues.opened", "issues.assigned"]


@pytest.mark.field("V8")
@pytest.mark.parametrize(("state", "more"), [("commented", 0), ("approved", 1)])
def test_the_empty_review_around_a_code_comment_wakes_no_seat(state: str, more: int) -> None:
    pull = item("dev")
    found = inboxes(
        github("pull_request_review.submitted", pull_request=pull, review={"state": state}),
        github("pull_request_review_comment.created", pull_request=pull, comment={"body": "Why?"}),
    )
    assert len(found["dev"]) == 1 + more and found["dev"][-1]["body"] == "Why?"


@pytest.mark.field("V11")
def test_followers_move_with_a_jira_issue() -> None:
    change = {"items": [{"field": "Key", "fromString": "ABC-7", "toString": "XYZ-3"}]}
    moved = {"webhookEvent": "jira:issue_updated", "issue": {"key": "XYZ-3"}, "changelog": change}
    found = inboxes(jira_comment(BY_DEV), ("jira", {}, moved), jira_comment(BY_ANN, "XYZ-3"))
    assert [one["event_type"] for one in found["dev"]] == ["issue_updated", "comment_created"]


@pytest.mark.field("V11")
def test_followers_move_with_a_transferred_github_issue() -> None:
    old = {"old_issue": {"number": 7}, "old_repository": {"full_name": "a/b"}}
    there = {"repository": {"full_name": "a/c"}, "issue": item("ann", number=2)}
    moved = github("issues.opened", changes=old, **there)
    assert woken(github_comment("dev", item("ann")), moved) == {"dev": ["follower"]}


@pytest.mark.field("V15")
def test_a_retry_by_plane_wakes_no_seat_again() -> None:
    def changed(at: str) -> Sent:
        data = {"id": ITEM, "assignees": [DEV], "updated_at": at}
        return plane("issue.updated", ANN, data, field="state", new_value="Done")

    assert woken(changed(T0), changed(T0), changed(LATER)) == {"dev": ["follower"] * 2}


@pytest.mark.field("V16")
def test_requested_changes_address_the_author_of_a_merge_request() -> None:
    sides = {"previous": "unreviewed", "current": "requested_changes"}
    change = {side: [{"username": "ann", "state": state}] for side, state in sides.items()}
    attributes = {"iid": 7, "action": "update", "author_id": 31}
    rest = {"changes": {"reviewers": change}, "assignees": [{"id": 31, "username": "dev"}]}
    (one,) = inboxes(gitlab("merge_request", (9, "ann"), attributes, **rest))["dev"]
    assert one["why"] == "addressed" and "ann (changes requested)" in one["body"]


@pytest.mark.field("VC1")
@pytest.mark.parametrize(
    ("event", "own", "other"),
    [
        ("sub_issues.sub_issue_added", "parent_issue", "sub_issue"),
        ("sub_issues.parent_issue_removed", "sub_issue", "parent_issue"),
        ("issue_dependencies.blocked_by_added", "blocked_issue", "blocking_issue"),
        ("issue_dependencies.blocking_added", "blocking_issue", "blocked_issue"),
    ],
)
def test_a_relation_wakes_the_followers_of_its_issue(event: str, own: str, other: str) -> None:
    elsewhere = {other: item("ops", number=8), f"{other}_repo": {"full_name": "a/c"}}
    found = inboxes(github(event, **{own: item("dev")}, **elsewhere))
    (one,) = found.pop("dev")
    assert (found, one["conversation_identity"]) == ({}, "github:a/b#7")
    assert "related: github:a/c#8" in one["body"]


@pytest.mark.field("VC1")
@pytest.mark.parametrize(
    "sent",
    [
        github("deployment_review.requested", reviewers=[{"reviewer": {"login": "dev"}}]),
        github("secret_scanning_alert.assigned", assignee={"login": "dev"}),
        github("code_scanning_alert.updated_assignment", alert=item("", "dev")),
        github("dependabot_alert.assignees_changed", alert=item("", "dev")),
    ],
)
def test_a_deployment_review_or_alert_addresses_its_user(sent: Sent) -> None:
    assert woken(sent) == {"dev": ["addressed"]}


@pytest.mark.field("VC1")
def test_a_route_catches_a_project_item_by_its_new_status() -> None:
    def moved(to: str) -> Sent:
        value = {"field_name": "Status", "to": {"name": to}}
        return github("projects_v2_item.edited", changes={"field_value": value})

    route = Route(event="github/projects_v2_item.*", to="ops", where={"new_value": "Ready"})
    assert woken(moved("Todo"), moved("Ready"), routes=(route,)) == {"ops": ["route"]}


@pytest.mark.field("VC3")
def test_forges_two_events_of_a_comment_wake_the_mentioned_seat_once() -> None:
    words = [{"type": "mention", "attrs": {"id": "dev", "text": "@Dev"}}]
    comment = {"id": "4", "body": {"type": "doc", "content": words}}
    shared = {"atlassianId": "ann", "issue": {"key": "ABC-7"}, "comment": comment}
    names = ("avi:jira:commented:issue", "avi:jira:mentioned:comment")
    (one,) = inboxes(*(("jira", {}, {"eventType": name, **shared}) for name in names))["dev"]
    assert (one["event_type"], one["sender"], one["why"]) == ("comment_created", "ann", "addressed")


@pytest.mark.field("D11")
def test_the_second_event_of_one_message_is_recorded_as_a_skip() -> None:
    message = {"user": "UANN", "channel": "C1", "ts": "1.1", "text": "<@UDEV> look"}

    async def play(rig: RouterRig) -> None:
        dev = Seat(handle="dev", name="Developer", contact=Contact(slack_user_id="UDEV"))
        rig.company = Company(name="Acme", seats=(dev,))
        for kind in ("message", "app_mention"):
            payload = {"type": "event_callback", "event": {"type": kind, **message}}
            await rig.route(raw(("slack", {}, payload)))
        (skip,) = await rig.skips()
        assert (skip.reason, skip.recipients) == ("delivery already accepted", ("dev",))
        assert [one.woken for one in await rig.deliveries()] == [("dev",), ()]

    with_router(play)

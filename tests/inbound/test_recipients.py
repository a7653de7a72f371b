"""Recipients: addressed seats, followers and route targets, but never the sender."""

from collections.abc import Mapping
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from crewlet.company import Company, Contact, Route, Seat
from crewlet.inbound.recipients import Recipient, Routing, SkippedRecipient, recipients
from crewlet.sources import Notification
from crewlet.sources.skip_reasons import NO_SEAT, RECIPIENT_IS_HUMAN

SEATS = (
    Seat(handle="dev", name="Developer", contact=Contact(github_login="octo-dev")),
    Seat(handle="ops", name="Operations", contact=Contact(github_login="OPS-Bot")),
    Seat(handle="ci", name="CI", contact=Contact(github_login="ci-bot[bot]")),
    Seat(handle="boss", name="Boss", kind="human", contact=Contact(github_login="the-boss")),
    Seat(handle="plain", name="Without accounts"),
    Seat(handle="odd", name="Odd", contact=Contact(github_login="unknown")),
)


def company(*routes: Route) -> Company:
    return Company(name="T", seats=SEATS, routes=routes)


def route(to: str, event: str = "github/issues.opened", **where: Any) -> Route:
    return Route(event=event, to=to, where=where)


def notification(
    *addressed: str,
    sender: str = "someone",
    event: str = "issues.opened",
    verdict: str = "",
    metadata: Mapping[str, Any] | None = None,
    source: str = "github",
) -> Notification:
    return Notification(
        source=source,
        event_type=event,
        verdict=verdict or ("wake" if addressed else "follow"),  # type: ignore[arg-type]
        partition_key="github:acme/rocket#7",
        conversation_identity="github:acme/rocket#7",
        sender=sender,
        addressed=addressed,
        metadata=metadata or {},
    )


def woken(routing: Routing) -> list[tuple[str, str]]:
    return [(to.handle, to.why) for to in routing.wake]


@pytest.mark.certifies(124)
def test_recipients_are_addressed_then_followers_then_routes_each_once() -> None:
    routing = recipients(
        notification("ops-bot", "octo-dev"),
        company(route("plain"), route("ci")),
        ["dev", "ci", "ops"],
    )
    assert woken(routing) == [
        ("ops", "addressed"),
        ("dev", "addressed"),
        ("ci", "follower"),
        ("plain", "route"),
    ]
    assert routing.skips == ()
    assert routing.joins == ("ops", "dev")


@pytest.mark.field("C13")
@pytest.mark.parametrize(
    ("login", "handle"),
    [("Octo-Dev", "dev"), ("OCTO-DEV", "dev"), ("ops-bot", "ops"), ("CI-bot[BOT]", "ci")],
)
def test_a_login_finds_its_seat_whatever_its_case(login: str, handle: str) -> None:
    assert woken(recipients(notification(login), company())) == [(handle, "addressed")]


@pytest.mark.field("C13")
def test_a_seats_own_action_causes_no_wake_and_no_skip() -> None:
    note = notification("octo-dev", sender="OCTO-DEV")
    routing = recipients(note, company(route("dev")), ["dev"])
    assert routing.is_empty


@pytest.mark.field("C13")
@pytest.mark.field("R24")
def test_an_app_is_one_account_with_and_without_the_bot_suffix() -> None:
    as_app = recipients(notification(sender="ops-bot[bot]"), company(), ["ops", "ci"])
    assert woken(as_app) == [("ci", "follower")]
    as_itself = recipients(notification(sender="ci-bot[bot]"), company(), ["ops", "ci"])
    assert woken(as_itself) == [("ops", "follower")]
    assert woken(recipients(notification("ci-bot"), company())) == [("ci", "addressed")]
    user = Seat(handle="user", name="User", contact=Contact(github_login="ci-bot"))
    both = Company(name="T", seats=(*SEATS, user))
    assert woken(recipients(notification("ci-bot"), both)) == [("user", "addressed")]


@pytest.mark.field("V1")
def test_authors_assignees_and_the_sender_become_followers() -> None:
    note = replace(notification(sender="ops-bot"), involved=("octo-dev", "the-boss", "stranger"))
    routing = recipients(note, company())
    assert (woken(routing), routing.skips) == ([("dev", "follower")], ())
    assert routing.joins == ("dev", "ops")
    viewed = recipients(replace(note, verdict="nothing", sender_follows=False), company())
    assert (viewed.wake, viewed.joins) == ((), ("dev",))


@pytest.mark.field("V1")
def test_an_author_is_not_woken_by_its_own_act_under_another_spelling() -> None:
    note = replace(notification(sender="31"), involved=("octo-dev",), aliases={"31": ("octo-dev",)})
    assert recipients(note, company(route("dev")), ["dev"]).is_empty


@pytest.mark.field("VC1")
@pytest.mark.parametrize("addressed", ["team:core", "team:acme/core"])
@pytest.mark.parametrize("team", ["core", "acme/core"])
def test_a_route_catches_a_requested_and_a_mentioned_team(addressed: str, team: str) -> None:
    routes = company(route("dev", team=team), route("ops", team="other/core"))
    note = notification(addressed, metadata={"organization": "acme"})
    assert woken(recipients(note, routes)) == [("dev", "route")]


@pytest.mark.field("C31")
def test_the_unknown_sender_is_none_of_our_seats() -> None:
    routing = recipients(notification(sender="unknown"), company(route("odd")), ["dev"])
    assert woken(routing) == [("dev", "follower"), ("odd", "route")]


@pytest.mark.certifies(126)
def test_a_human_is_skipped_and_never_woken() -> None:
    routing = recipients(notification("the-boss", "octo-dev"), company(route("boss")), ["boss"])
    assert woken(routing) == [("dev", "addressed")]
    assert routing.skips == (SkippedRecipient("boss", RECIPIENT_IS_HUMAN, "as addressed"),)


@pytest.mark.certifies(127, 129)
def test_outsiders_are_recorded_once_and_only_if_no_seat_is_woken() -> None:
    alone = recipients(notification("stranger", "team:core", "other"), company())
    assert alone.wake == ()
    [skip] = alone.skips
    assert (skip.who, skip.reason) == ("stranger, team:core, other", NO_SEAT)
    assert "github_login" in skip.detail
    beside = recipients(notification("stranger", "octo-dev"), company())
    assert woken(beside) == [("dev", "addressed")]
    assert beside.skips == ()


def test_a_long_list_of_outsiders_is_cut() -> None:
    [skip] = recipients(notification(*(f"s{n}" for n in range(40))), company()).skips
    assert skip.who.endswith("s9 and 30 more")


@pytest.mark.certifies(129)
@pytest.mark.field("C31")
def test_a_removed_seat_is_a_skip_and_does_not_stop_the_others() -> None:
    routing = recipients(notification(), company(route("gone"), route("plain")), ["left", "dev"])
    assert woken(routing) == [("dev", "follower"), ("plain", "route")]
    assert [(skip.who, skip.reason) for skip in routing.skips] == [
        ("left", NO_SEAT),
        ("gone", NO_SEAT),
    ]


@pytest.mark.parametrize("verdict", ["nothing", "lookup"])
def test_other_verdicts_wake_a_seat_only_through_a_route(verdict: str) -> None:
    note = notification("octo-dev", verdict=verdict, event="push", metadata={"branch": "main"})
    assert recipients(note, company(), ["dev"]).is_empty
    routed_company = company(route("ops", "github/push", branch="main"))
    assert woken(recipients(note, routed_company, ["dev"])) == [("ops", "route")]


def test_a_follow_verdict_ignores_addressed_names() -> None:
    assert recipients(notification("octo-dev", verdict="follow"), company()).is_empty


@pytest.mark.parametrize(
    ("event", "covered"),
    [
        ("github/issues.opened", True),
        ("github/issues.*", True),
        ("github/*", True),
        ("github/issues", False),
        ("github/issues.closed", False),
        ("gitlab/issues.opened", False),
        ("issues.opened", False),
    ],
)
def test_the_event_of_a_route(event: str, covered: bool) -> None:
    assert bool(recipients(notification(), company(route("dev", event))).wake) == covered


FACTS = {
    "repo": "Acme/Rocket",
    "labels": ["bug", "P1"],
    "draft": False,
    "number": 7,
    "branch": "release/2.x",
}


@pytest.mark.parametrize(
    ("where", "passes"),
    [
        ({}, True),
        ({"repo": "acme/rocket"}, True),
        ({"repo": "acme/*"}, True),
        ({"repo": "acme/r?cket"}, True),
        ({"repo": "acme"}, False),
        ({"label": "BUG"}, True),
        ({"labels": "p?"}, True),
        ({"label": "feature"}, False),
        ({"label": ["feature", "bug"]}, True),
        ({"repo": "acme/rocket", "label": "feature"}, False),
        ({"draft": "false"}, True),
        ({"draft": False}, True),
        ({"draft": "true"}, False),
        ({"number": 7}, True),
        ({"number": "7"}, True),
        ({"branch": "release/*"}, True),
        ({"sender": "Renovate[bot]"}, True),
        ({"sender": "*[bot]"}, True),
        ({"sender": "renovate"}, False),
        ({"sender": "*[t]"}, False),
        ({"absent": "*"}, False),
        ({"absent": ""}, False),
    ],
)
def test_the_filters_of_a_route(where: Mapping[str, Any], passes: bool) -> None:
    note = notification(sender="renovate[bot]", metadata=FACTS)
    routed_company = company(Route(event="github/*", to="dev", where=where))
    assert bool(recipients(note, routed_company).wake) == passes


def test_the_label_filter_uses_the_label_just_added() -> None:
    note = notification(
        event="issues.labeled", metadata={"label": "urgent", "labels": ["bug", "urgent"]}
    )
    assert recipients(note, company(route("dev", "github/issues.labeled", label="urgent"))).wake
    assert recipients(note, company(route("dev", "github/issues.labeled", label="bug"))).is_empty
    assert recipients(note, company(route("dev", "github/issues.labeled", labels="bug"))).wake


def test_a_source_without_accounts_wakes_followers_and_routes_only() -> None:
    note = notification("octo-dev", sender="octo-dev", source="carrier-pigeon")
    routing = recipients(note, company(route("ops", "carrier-pigeon/*")), ["dev"])
    assert woken(routing) == [("dev", "follower"), ("ops", "route")]


LOGINS = st.sampled_from(
    ["octo-dev", "OCTO-dev", "ops-bot", "ci-bot[bot]", "the-boss", "stranger", "team:x", "unknown"]
)
HANDLES = st.sampled_from([*(seat.handle for seat in SEATS), "gone"])


@pytest.mark.certifies(124, 126)
@given(
    st.lists(LOGINS, max_size=6),
    LOGINS,
    st.lists(HANDLES, max_size=6),
    st.lists(HANDLES, max_size=4),
    st.sampled_from(["wake", "follow", "lookup", "nothing"]),
)
def test_recipients_are_unique_agents_and_never_the_sender(
    addressed: list[str], sender: str, followers: list[str], routed: list[str], verdict: str
) -> None:
    there = company(*(route(handle) for handle in routed))
    note = notification(*addressed, sender=sender, verdict=verdict)
    routing = recipients(note, there, followers)
    called = {
        seat.handle for login in addressed if (seat := there.by_contact("github_login", login))
    }
    own = there.by_contact("github_login", sender) if sender != "unknown" else None
    handles = [to.handle for to in routing.wake]
    assert len(set(handles)) == len(handles)
    assert set(handles) <= called | set(followers) | set(routed)
    assert own is None or own.handle not in {*handles, *(skip.who for skip in routing.skips)}
    assert not {"boss", "gone"} & set(handles)
    assert routing == recipients(note, there, followers)
    assert routing.is_empty == (not routing.wake and not routing.skips)
    if verdict == "nothing":
        assert all(isinstance(to, Recipient) and to.why == "route" for to in routing.wake)

"""Lookups for payloads without a conversation: the result is routed, or a skip is recorded."""

import asyncio
import json
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Any

import pytest
from msgspec import structs

from actors.delivery import Ack
from crewlet import topics
from crewlet.company import Company, Contact, Route, Seat, check_text, parse_company
from crewlet.errors import ConfigError
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import ExternalNotification, RawWebhook
from crewlet.inbound.lookup import Found, Lookups
from crewlet.sources import Notification
from crewlet.sources.skip_reasons import CONVERSATION_UNKNOWN, PHRASES
from tests.inbound.inbound_bench import START, Bench, on_a_bench
from tests.inbound.test_router import RouterRig, delivery

SEATS = (
    Seat(handle="dev", name="Developer", contact=Contact(atlassian_account_id="ann")),
    Seat(handle="ops", name="Operations", contact=Contact(atlassian_account_id="ben")),
    Seat(handle="triage", name="Triage"),
)
CONVERSATION = "jira:POC-7"


def comment(text: str = "any news?") -> Event:
    """Build a comment from a Jira server, which does not name its issue."""
    author = {"name": "ben", "key": "JIRAUSER6", "displayName": "Ben"}
    self = "https://acme.example/rest/api/2/issue/10040/comment/501"
    payload = {
        "webhookEvent": "comment_created",
        "comment": {"self": self, "id": "501", "author": author, "body": text},
    }
    raw = RawWebhook.of(
        "jira", "d1", {"content-type": "application/json"}, json.dumps(payload).encode()
    )
    return Event.new(
        types.RAW_WEBHOOK, id="r", at=START, trace=Trace.root(), source="jira", body=raw
    )


def with_router(
    function: Any, play: Callable[[RouterRig], Awaitable[None]], *routes: Route
) -> None:
    async def main(bench: Bench) -> None:
        await bench.ensure("dev", "ops", "triage")
        rig = RouterRig(bench)
        rig.company = Company(name="Acme", seats=SEATS, routes=routes)
        rig.router._lookups = Lookups({"jira": function} if function else {})
        await bench.followers.joined(CONVERSATION, ["dev", "ops"], at=START)
        await play(rig)

    on_a_bench(main)


def returns(answer: Any) -> Callable[[Mapping[str, Any]], Any]:
    return lambda metadata: answer


async def returns_later(metadata: Mapping[str, Any]) -> Found:
    await asyncio.sleep(1.0)
    assert metadata["issue_id"] == "10040" and metadata["comment_id"] == "501"
    return Found("POC-7")


@pytest.mark.certifies(110, 117)
@pytest.mark.parametrize("function", [returns("POC-7"), returns("jira:POC-7"), returns_later])
def test_followers_of_the_conversation_that_was_found_are_woken(function: Any) -> None:
    async def play(rig: RouterRig) -> None:
        assert await rig.route(comment()) == Ack()
        assert await rig.skips() == []
        (wake,) = await rig.bench.mail(topics.inbox_of("dev"))  # ben is the sender
        assert wake.extra("partition_key", str, "") == CONVERSATION
        assert wake.extra("conversation_identity", str, "") == CONVERSATION
        assert wake.read(ExternalNotification).why == "follower"

    with_router(function, play)


def test_users_addressed_by_the_lookup_are_woken_except_the_sender() -> None:
    async def play(rig: RouterRig) -> None:
        await rig.route(comment())
        (wake,) = await rig.bench.mail(topics.inbox_of("dev"))
        body = wake.read(ExternalNotification)
        assert body.why == "addressed"
        assert body.notification["addressed"] == ["ann"]
        assert (await rig.waiting()).get("ops") is None

    with_router(returns(Found("POC-7", ("ann", "BEN", "Ann"))), play)


async def never(metadata: Mapping[str, Any]) -> None:
    await asyncio.sleep(10**6)


def breaks(metadata: Mapping[str, Any]) -> None:
    raise RuntimeError("the API said 500")


@pytest.mark.certifies(127)
@pytest.mark.parametrize(
    ("function", "detail"),
    [
        (None, "has no lookup"),
        (returns(None), "does not know"),
        (returns(7), "answered int"),
        (returns(""), "an invalid key"),
        (returns(" POC-7"), "an invalid key"),
        (returns("a\nb"), "an invalid key"),
        (returns("x" * 300), "an invalid key"),
        (returns(Found(7)), "an invalid key"),  # type: ignore[arg-type]
        (breaks, "RuntimeError: the API said 500"),
        pytest.param(never, "did not answer within", id="never"),
    ],
)
def test_a_failed_lookup_is_recorded_and_only_routes_apply(function: Any, detail: str) -> None:
    async def play(rig: RouterRig) -> None:
        assert await rig.route(comment()) == Ack()
        (skip,) = await rig.skips()
        assert skip.reason == CONVERSATION_UNKNOWN and skip.reason in PHRASES
        assert detail in skip.detail and "jira" in skip.detail
        assert await rig.waiting() == {"triage": 1}
        assert asyncio.get_running_loop().time() < 20.0, "a delivery is held no longer than this"

    with_router(function, play, Route(event="jira/comment_created", to="triage"))


def test_a_payload_with_a_conversation_needs_no_lookup() -> None:
    def forbidden(metadata: Mapping[str, Any]) -> None:
        raise AssertionError("it was asked")

    async def play(rig: RouterRig) -> None:
        rig.router._lookups = Lookups({"github": forbidden})
        await rig.route(delivery())
        assert await rig.skips() == []

    with_router(None, play, Route(event="github/*", to="triage"))


# -- in the company's file ------------------------------------------------------------

FILE = """
name: Acme
roles: [{name: Dev}]
integrations:
  jira: {secret: "${S}", lookup: "%s"}
"""


def company(target: str) -> Company:
    return parse_company(FILE % target, env={"S": "secret"})


@pytest.mark.real
def test_a_lookup_module_is_found_beside_the_company_file(tmp_path: Path) -> None:
    (tmp_path / "our_lookups.py").write_text("def issue_of(metadata):\n    return 'POC-7'\n")
    lookups, acme = Lookups({}, tmp_path), company("our_lookups:issue_of")
    lookups.check(acme)
    bare = Notification(source="jira", event_type="comment_created", verdict="lookup")
    placed = asyncio.run(lookups.named(bare, acme))
    assert placed == structs.replace(
        bare, verdict="follow", partition_key=CONVERSATION, conversation_identity=CONVERSATION
    )


@pytest.mark.parametrize("target", ["nowhere:at_all", "json", "json:nothing", "json:JSONDecoder"])
def test_an_invalid_lookup_is_refused_at_startup(target: str) -> None:
    with pytest.raises(ConfigError, match="lookup of jira: "):
        Lookups({}).check(company(target))


def test_a_lookup_passed_in_code_overrides_the_file() -> None:
    lookups = Lookups({"jira": returns("POC-1")})
    lookups.check(company("nowhere:at_all"))
    assert lookups.of(company("nowhere:at_all"), "jira") is not None


def test_only_some_vendors_accept_a_lookup() -> None:
    assert company("a:b").integrations.lookups() == {"jira": "a:b"}
    (problem,) = check_text(FILE.replace("jira", "github") % "a:b", env={"S": "s"})
    assert "lookup" in str(problem)

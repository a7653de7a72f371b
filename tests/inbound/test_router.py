"""The router: each recipient is woken once, even on retries, and every skip is recorded."""

import asyncio
import json
from collections.abc import Awaitable, Callable
from typing import Any

import msgspec
import pytest

from actors.delivery import Ack, Delivery, Nak, Outcome, Partition
from actors.ports import TooLarge
from crewlet import sources, topics
from crewlet.broker.coordination.store import CLAIMS
from crewlet.broker.memory.client import MemoryClient
from crewlet.broker.queue import decode as decoding
from crewlet.company import Company, Contact, Route, Seat
from crewlet.errors import StoreUnavailable
from crewlet.events import Event, Trace, encode, types
from crewlet.events.bodies import (
    ExternalNotification,
    InboundDelivery,
    NotificationSkipped,
    RawWebhook,
)
from crewlet.events.ids import derived_id
from crewlet.inbound.router import Router
from crewlet.sources.skip_reasons import (
    NO_PARSER,
    NO_SEAT,
    PHRASES,
    RECIPIENT_IS_HUMAN,
    UNREADABLE_PAYLOAD,
)
from tests.inbound.inbound_bench import START, Bench, on_a_bench

CONVERSATION = "github:acme/rocket#7"
SEATS = (
    Seat(handle="dev", name="Developer", contact=Contact(github_login="octo-dev")),
    Seat(handle="ops", name="Operations", contact=Contact(github_login="octo-ops")),
    Seat(handle="triage", name="Triage"),
    Seat(handle="boss", name="Boss", kind="human", contact=Contact(github_login="the-boss")),
)
ROUTES = (Route(event="github/issues.opened", to="triage"),)
HANDLES = ("dev", "ops", "triage")


def delivery(
    text: str = "@octo-dev please look",
    *,
    id: str = "d1",
    sender: str = "reporter",
    action: str = "opened",
    vendor: str = "github",
    raw: bytes | None = None,
) -> Event:
    """Build the raw webhook event for a GitHub issue with this text."""
    payload = {
        "action": action,
        "issue": {
            "number": 7,
            "title": "It stalls",
            "body": text,
            "user": {"login": sender, "type": "User"},
            "assignees": [],
            "labels": [],
        },
        "repository": {"full_name": "acme/rocket", "name": "rocket", "owner": {"login": "acme"}},
        "sender": {"login": sender, "type": "User"},
    }
    body = json.dumps(payload).encode() if raw is None else raw
    headers = {
        "x-github-event": "issues",
        "x-github-delivery": id,
        "content-type": "application/json",
    }
    return Event.new(
        types.RAW_WEBHOOK,
        id=derived_id(vendor, id) if id else "raw-1",
        at=START,
        trace=Trace.root(),
        source=vendor,
        body=RawWebhook.of(vendor, id, headers, body),
    )


class RouterRig:
    """A router on an in-memory broker."""

    def __init__(self, bench: Bench) -> None:
        self.bench = bench
        self.company = Company(name="Acme", seats=SEATS, routes=ROUTES)
        self.router = Router(
            lambda: self.company,
            queue=bench.queue,
            followers=bench.followers,
            store=bench.client.store,
            clock=bench.clock,
        )

    async def route(self, event: Event) -> Outcome:
        one = decoding.read_alone(Delivery(topics.inbound(), encode(event), 1, 1, "1"))
        return await self.router.run(Partition(one.key, (one,)))

    async def waiting(self) -> dict[str, int]:
        states = await self.bench.client.list(topics.INBOXES)
        return {
            handle: state.waiting
            for state in states
            if state.waiting and (handle := topics.handle_of(state.mailbox.topic))
        }

    async def skips(self) -> list[NotificationSkipped]:
        found = await self.bench.recorded(types.NOTIFICATION_SKIPPED)
        return [one.read(NotificationSkipped) for one in found]

    async def deliveries(self) -> list[InboundDelivery]:
        found = await self.bench.recorded(types.INBOUND_DELIVERY)
        return [one.read(InboundDelivery) for one in found]


def with_router(play: Callable[[RouterRig], Awaitable[None]]) -> None:
    async def main(bench: Bench) -> None:
        await bench.ensure(*HANDLES)
        await play(RouterRig(bench))

    on_a_bench(main)


@pytest.mark.certifies(122, 124)
def test_addressed_followers_and_routes_are_woken_each_once_with_the_reason() -> None:
    async def play(rig: RouterRig) -> None:
        await rig.bench.followers.joined(CONVERSATION, ["ops", "dev"], at=START)
        assert await rig.route(delivery()) == Ack()
        why = {}
        for handle in HANDLES:
            (wake,) = await rig.bench.mail(topics.inbox_of(handle))
            body = wake.read(ExternalNotification)
            assert body.recipient_handle == handle
            assert wake.type == types.EXTERNAL_NOTIFICATION
            why[handle] = body.why
        assert why == {"dev": "addressed", "ops": "follower", "triage": "route"}
        (done,) = await rig.deliveries()
        assert (done.woken, done.event) == (("dev", "ops", "triage"), "issues.opened")
        assert await rig.skips() == []

    with_router(play)


@pytest.mark.certifies(113, 119, 202)
def test_a_notification_carries_the_keys_time_and_trace_of_its_delivery() -> None:
    async def play(rig: RouterRig) -> None:
        cause = delivery()
        await rig.route(cause)
        (wake,) = await rig.bench.mail(topics.inbox_of("dev"))
        assert decoding.partition_key(wake) == decoding.conversation_identity(wake) == CONVERSATION
        assert (wake.timestamp, wake.source) == (START, "github")
        assert wake.trace.trace_id == cause.trace.trace_id
        assert wake.trace.parent_span_id == cause.trace.span_id

    with_router(play)


def test_addressed_seats_become_followers() -> None:
    async def play(rig: RouterRig) -> None:
        await rig.route(delivery())
        assert await rig.bench.followers.of(CONVERSATION, at=START) == ("dev",)
        await rig.route(delivery("any news?", id="d2", action="edited"))
        assert await rig.waiting() == {"dev": 2, "triage": 1}

    with_router(play)


def test_the_sender_is_never_woken() -> None:
    async def play(rig: RouterRig) -> None:
        await rig.bench.followers.joined(CONVERSATION, ["dev"], at=START)
        await rig.route(delivery("I said so", sender="octo-dev", action="edited"))
        assert await rig.waiting() == {}
        assert await rig.skips() == []

    with_router(play)


@pytest.mark.certifies(123)
def test_the_company_is_read_anew_for_each_delivery() -> None:
    async def play(rig: RouterRig) -> None:
        await rig.route(delivery("nobody", id="d1"))
        rig.company = Company(name="Acme", seats=SEATS)
        await rig.route(delivery("nobody", id="d2"))
        assert await rig.waiting() == {"triage": 1}

    with_router(play)


# -- a second pass --------------------------------------------------------------------


@pytest.mark.certifies(130)
def test_routing_a_delivery_twice_publishes_nothing_new() -> None:
    async def play(rig: RouterRig) -> None:
        for _ in range(2):  # a crash before the claim: the delivery comes again
            assert await rig.route(delivery("@octo-dev @the-boss @ghost")) == Ack()
            for entry in await rig.bench.client.store.list(CLAIMS):
                await rig.bench.client.store.delete(CLAIMS, entry.key)
        assert await rig.waiting() == {"dev": 1, "triage": 1}
        assert len(await rig.skips()) == len(await rig.deliveries()) == 1

    with_router(play)


@pytest.mark.certifies(130)
def test_a_vendors_retry_wakes_no_seat_again() -> None:
    async def play(rig: RouterRig) -> None:
        await rig.route(delivery())
        await asyncio.sleep(200.0)  # longer than the broker remembers ids
        assert await rig.route(delivery()) == Ack()
        assert await rig.waiting() == {"dev": 1, "triage": 1}
        await rig.route(delivery(id="d2"))
        assert await rig.waiting() == {"dev": 2, "triage": 2}

    with_router(play)


@pytest.mark.certifies(130)
def test_two_deliveries_of_one_occurrence_wake_a_seat_once(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A vendor sends one mention twice with different ids. A similar third event is separate."""
    parse = sources.parse

    def parse_with_occurrence(vendor: str, headers: Any, body: bytes) -> Any:
        thing = "first" if b"first" in body else "second"
        read = parse(vendor, headers, body)
        return [msgspec.structs.replace(one, occurrence=thing) for one in read]

    monkeypatch.setattr(sources, "parse", parse_with_occurrence)

    async def play(rig: RouterRig) -> None:
        await rig.route(delivery("@octo-dev the first", id="d1"))
        await rig.route(delivery("@octo-dev the first", id="d2"))
        await rig.route(delivery("@octo-dev the second", id="d3"))
        assert (await rig.waiting())["dev"] == 2

    with_router(play)


def test_a_delivery_without_an_id_writes_no_claim() -> None:
    async def play(rig: RouterRig) -> None:
        await rig.route(delivery(id=""))
        assert await rig.bench.client.store.list(CLAIMS) == []
        assert await rig.waiting() == {"dev": 1, "triage": 1}

    with_router(play)


# -- failures -------------------------------------------------------------------------


@pytest.mark.certifies(129)
def test_a_failed_recipient_blocks_no_other_and_is_retried() -> None:
    async def play(rig: RouterRig) -> None:
        publish = MemoryClient.publish
        blocked = topics.inbox("dev")

        class FailingClient(MemoryClient):
            async def publish(
                self, topic: str, body: bytes, *, message_id: str, within_s: float = 0.0
            ) -> Any:
                if topic == blocked:
                    raise TooLarge("not this one")
                return await publish(self, topic, body, message_id=message_id)

        rig.bench.client.__class__ = FailingClient
        outcome = await rig.route(delivery())
        assert isinstance(outcome, Nak) and outcome.reason == "dev: not this one"
        assert await rig.waiting() == {"triage": 1}
        assert await rig.deliveries() == []  # neither counted nor claimed
        assert await rig.bench.client.store.list(CLAIMS) == []
        blocked = ""
        assert await rig.route(delivery()) == Ack()
        assert await rig.waiting() == {"dev": 1, "triage": 1}

    with_router(play)


@pytest.mark.certifies(129, 279)
def test_a_seat_without_a_mailbox_is_skipped_and_blocks_no_other() -> None:
    """A retry would not find a mailbox either."""

    async def play(rig: RouterRig) -> None:
        await rig.bench.client.delete(topics.inbox_of("dev"))
        assert await rig.route(delivery()) == Ack()
        assert await rig.waiting() == {"triage": 1}
        (skip,) = await rig.skips()
        assert skip.reason == NO_SEAT
        assert skip.recipients == ("dev",)
        assert topics.inbox("dev") in skip.detail

    with_router(play)


def test_unreadable_followers_cause_a_retry() -> None:
    async def play(rig: RouterRig) -> None:
        rig.bench.store_down(True)
        assert isinstance(await rig.route(delivery()), Nak)
        assert await rig.waiting() == {}
        rig.bench.store_down(False)
        assert await rig.route(delivery()) == Ack()
        assert await rig.waiting() == {"dev": 1, "triage": 1}

    with_router(play)


def test_routing_works_when_claims_are_unavailable() -> None:
    async def play(rig: RouterRig) -> None:
        async def unavailable(*_: object) -> Any:
            raise StoreUnavailable("no answer")

        class Store:
            get = put = staticmethod(unavailable)

        rig.router._store = Store()  # type: ignore[assignment]
        assert await rig.route(delivery()) == Ack()
        assert await rig.waiting() == {"dev": 1, "triage": 1}

    with_router(play)


# -- skips ----------------------------------------------------------------------------


@pytest.mark.certifies(126, 127, 205)
def test_every_skipped_recipient_is_recorded() -> None:
    async def play(rig: RouterRig) -> None:
        rig.company = Company(name="Acme", seats=SEATS)
        cause = delivery("@the-boss and @ghost")
        await rig.route(cause)
        skips = {skip.reason: skip for skip in await rig.skips()}
        assert set(skips) == {RECIPIENT_IS_HUMAN, NO_SEAT}
        assert set(skips) <= set(PHRASES)
        assert skips[RECIPIENT_IS_HUMAN].recipients == ("boss",)
        assert skips[NO_SEAT].recipients == ("ghost",)
        assert {skip.delivery for skip in skips.values()} == {"d1"}
        assert {skip.source_type for skip in skips.values()} == {"github"}
        records = await rig.bench.recorded(types.NOTIFICATION_SKIPPED)
        assert {record.trace.trace_id for record in records} == {cause.trace.trace_id}
        assert await rig.waiting() == {}

    with_router(play)


@pytest.mark.certifies(127)
@pytest.mark.parametrize(
    ("event", "reason"),
    [
        (delivery(raw=b"{not json"), UNREADABLE_PAYLOAD),
        (delivery(raw=b"\xff\xfe"), UNREADABLE_PAYLOAD),
        (delivery(raw=b""), UNREADABLE_PAYLOAD),
        (delivery(vendor="nobody"), NO_PARSER),
    ],
    ids=["no json", "no text", "empty", "no source"],
)
def test_a_delivery_that_cannot_be_read_is_skipped_and_counted(event: Event, reason: str) -> None:
    async def play(rig: RouterRig) -> None:
        assert await rig.route(event) == Ack()
        assert [skip.reason for skip in await rig.skips()] == [reason]
        assert [done.woken for done in await rig.deliveries()] == [()]

    with_router(play)


@pytest.mark.certifies(46, 127)
@pytest.mark.parametrize(
    "body",
    [
        {},
        {"vendor": "github"},
        {"vendor": 7, "delivery": "d", "headers": {}},
        {"vendor": "github", "delivery": "d", "headers": {"x": 1}},
        {"vendor": "github", "delivery": "d", "headers": {}, "base64": "abc"},
        {"vendor": "github", "delivery": "d", "headers": {}, "base64": "é"},
    ],
)
def test_a_malformed_event_is_skipped_and_not_retried(body: dict[str, Any]) -> None:
    async def play(rig: RouterRig) -> None:
        event = Event.new(types.RAW_WEBHOOK, id="r", at=START, trace=Trace.root(), body=body)
        assert await rig.route(event) == Ack()
        assert [skip.reason for skip in await rig.skips()] == [UNREADABLE_PAYLOAD]
        assert await rig.waiting() == {}

    with_router(play)


def test_a_delivery_without_recipients_is_recorded_without_a_skip() -> None:
    async def play(rig: RouterRig) -> None:
        await rig.route(delivery("hello", action="edited"))
        assert await rig.skips() == []
        assert [done.woken for done in await rig.deliveries()] == [()]

    with_router(play)


def test_ids_follow_from_their_parts() -> None:
    assert derived_id("a", 1, "dev") == derived_id("a", "1", "dev")
    assert len({derived_id("a", 1, "dev"), derived_id("a", 1), derived_id("b", 1, "dev")}) == 3

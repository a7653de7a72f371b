"""The router marks what disabled people send, and loses no delivery that it could not route."""

from unittest.mock import AsyncMock, Mock

import msgspec
import pytest
from msgspec.structs import replace

from actors.delivery import Ack, Nak
from actors.ports import BrokerError, Unavailable
from crewlet import topics
from crewlet.company import Company
from crewlet.errors import StoreUnavailable
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import ExternalNotification, RawWebhook
from crewlet.inbound.batch_routing import read
from crewlet.inbound.disabled import DisabledSeats
from crewlet.inbound.followers import FIRST, Followers
from crewlet.inbound.last_comment import last_comment
from crewlet.inbound.router import Router
from crewlet.sources import Skip, native
from crewlet.sources.skip_reasons import ALREADY_ACCEPTED, UNREADABLE_PAYLOAD
from tests.guards.virtual import virtual
from tests.inbound.inbound_bench import START, Bench
from tests.inbound.test_router import CONVERSATION, HANDLES, SEATS, RouterRig, delivery

CHANGE = native.Change(
    conversation="tracker:ENG-1", event_type="item.created", subject="", text="", to={"dev": "x"}
)


class Recent:
    """The deliveries that a node remembers. One that is not alone needs claims instead."""

    def __init__(self, alone):
        self.alone, self.keys = alone, set()

    async def has(self, key):
        return key in self.keys

    def may_be_stored(self):
        return not self.alone

    def add(self, key):
        if self.alone:
            self.keys.add(key)
        return self.alone


async def node(bench=None, iam=True, people=None, **parts):
    if bench is None:
        bench = Bench()
        await bench.client.start()
        await bench.ensure(*HANDLES)
    rig, disabled = RouterRig(bench), DisabledSeats()
    disabled.read_from(people)
    company = Company(name="Acme", seats=SEATS, iam=iam)
    rig.router = Router(
        lambda: company,
        queue=bench.queue,
        followers=Followers(bench.client.store),
        store=bench.client.store,
        clock=bench.clock,
        disabled=disabled,
        **parts,
    )
    return rig


def record(*changes):
    return msgspec.json.encode(native.Delivery(position="7", sender="boss", changes=changes))


def from_tracker(*changes):
    raw = RawWebhook.of("tracker", "7", {"content-type": "application/json"}, record(*changes))
    made = {"id": "raw-7", "at": START, "trace": Trace.root(), "source": "tracker"}
    return Event.new(types.RAW_WEBHOOK, body=raw, **made)


async def marks(rig):
    """For each message in the inbox of `dev`, whether its sender was disabled."""
    mail = await rig.bench.mail(topics.inbox_of("dev"))
    found = [one.read(ExternalNotification).notification for one in mail]
    return [one.get("metadata", {}).get("sender_disabled", False) for one in found]


@virtual
async def test_a_message_is_judged_by_whether_its_sender_is_disabled_when_it_arrives():
    rig = await node(people=(people := AsyncMock()))
    for id, disabled in enumerate([{"another"}, {"boss"}, set()]):
        people.return_value = frozenset(disabled)
        assert await rig.route(delivery(id=f"d{id}", sender="the-boss")) == Ack()
    assert await marks(rig) == [False, True, False]


@virtual
async def test_a_persons_message_is_tried_again_until_the_node_knows_who_is_disabled():
    rig = await node(people=AsyncMock(side_effect=[StoreUnavailable("down"), frozenset({"boss"})]))
    assert isinstance(await rig.route(delivery(sender="the-boss")), Nak)
    assert await rig.waiting() == {}
    assert await rig.route(delivery(sender="the-boss")) == Ack()
    assert await marks(rig) == [True]


@pytest.mark.parametrize(
    ("event", "iam", "marked"),
    [
        (delivery(sender="stranger"), True, [False]),
        (delivery(sender="octo-ops"), True, [False]),
        (delivery(sender="the-boss"), False, [False]),
        (delivery("for no seat", sender="the-boss"), True, []),
        (from_tracker(CHANGE), True, [False]),
    ],
)
@virtual
async def test_other_deliveries_do_not_wait_for_the_people(event, iam, marked):
    rig = await node(iam=iam, people=AsyncMock(side_effect=StoreUnavailable("down")))
    assert await rig.route(event) == Ack()
    assert await marks(rig) == marked


@virtual
async def test_only_a_conversations_first_message_says_so_on_any_node():
    rig = await node()
    other = await node(rig.bench)
    for id, one in enumerate([rig, rig, other]):
        await one.route(delivery(id=f"d{id}"))
    mail = await rig.bench.mail(topics.inbox_of("dev"))
    assert [one.extra(FIRST, bool, False) for one in mail] == [True, False, False]


@pytest.mark.parametrize("retained", [None, AsyncMock(side_effect=StoreUnavailable("behind"))])
@virtual
async def test_a_record_that_the_node_cannot_read_is_a_dead_letter_that_can_be_replayed(retained):
    rig = await node(retained=retained)
    outcome = await rig.route(from_tracker())
    assert isinstance(outcome, Nak) and not outcome.retry
    rig = await node(rig.bench, retained=AsyncMock(return_value=record(CHANGE)))
    assert await rig.route(from_tracker()) == Ack()
    assert await rig.waiting() == {"dev": 1}


@pytest.mark.parametrize("alone", [True, False])
@virtual
async def test_a_delivery_that_failed_inside_its_request_is_not_taken_for_routed(alone):
    people = AsyncMock(side_effect=[StoreUnavailable("down"), frozenset()])
    rig = await node(people=people, recent=Recent(alone))
    reading = read(delivery(sender="the-boss"))
    with pytest.raises(Unavailable):
        await rig.router.route_at_once(reading)
    assert await rig.deliveries() == []
    assert await rig.router.route_at_once(reading) is True
    assert await rig.router.route_at_once(reading) is False
    assert await rig.waiting() == {"dev": 1}
    assert [one.woken for one in await rig.deliveries()] == [("dev",)]


@pytest.mark.parametrize("alone", [True, False])
@pytest.mark.parametrize("at_once", [True, False])
@virtual
async def test_a_repeat_is_not_routed_again_whichever_way_it_came(alone, at_once):
    people = AsyncMock(return_value=frozenset())
    rig = await node(people=people, recent=Recent(alone))
    event = delivery(sender="the-boss")
    await (rig.router.route_at_once(read(event)) if at_once else rig.route(event))
    assert await rig.router.route_at_once(read(event)) is False
    assert await rig.route(event) == Ack()
    assert [one.reason for one in await rig.skips()] == [ALREADY_ACCEPTED]
    assert people.await_count == 1 and await rig.waiting() == {"dev": 1}


@virtual
async def test_a_delivery_is_routed_if_the_recent_ones_cannot_be_read():
    rig = await node(recent=Mock(has=AsyncMock(side_effect=BrokerError("down"))))
    assert await rig.route(delivery()) == Ack()
    assert await rig.waiting() == {"dev": 1} and await rig.skips() == []


@virtual
async def test_a_repeat_that_another_node_has_not_claimed_yet_is_recorded_as_one():
    rig = await node(recent=Recent(alone=True))
    assert await rig.router.route_at_once(read(delivery()))
    other = await node(rig.bench, recent=Recent(alone=False))
    assert await other.route(delivery()) == Ack()
    assert [one.reason for one in await rig.skips()] == [ALREADY_ACCEPTED]
    assert await rig.waiting() == {"dev": 1}


@virtual
async def test_a_seat_that_is_addressed_later_in_a_conversation_follows_it_too():
    rig = await node()
    for id, text in enumerate(["@octo-dev look", "@octo-ops you too", "more"]):
        await rig.route(delivery(text, id=f"d{id}"))
    assert await rig.waiting() == {"dev": 3, "ops": 2}


@virtual
async def test_an_unreadable_part_of_a_delivery_does_not_lose_the_next():
    rig = await node(recent=Recent(alone=True))
    reading = read(delivery())
    unreadable = Skip(source="github", reason=UNREADABLE_PAYLOAD)
    assert await rig.router.route_at_once(replace(reading, parsed=(unreadable, *reading.parsed)))
    assert await rig.waiting() == {"dev": 1}
    assert [one.reason for one in await rig.skips()] == [UNREADABLE_PAYLOAD]


@virtual
async def test_a_part_that_must_be_tried_again_does_not_delay_the_next():
    rig = await node(people=AsyncMock(side_effect=StoreUnavailable("down")), recent=Recent(True))
    first, second = read(delivery(sender="the-boss")), read(delivery("@octo-ops look"))
    with pytest.raises(Unavailable):
        await rig.router.route_at_once(replace(first, parsed=(*first.parsed, *second.parsed)))
    assert (await rig.waiting())["ops"] == 1


@pytest.mark.parametrize("alone", [True, False])
@pytest.mark.parametrize("at_once", [True, False])
@virtual
async def test_deliveries_without_an_id_are_not_taken_for_repeats(alone, at_once):
    rig = await node(recent=Recent(alone))
    for number in range(2):
        event = replace(delivery(f"@octo-dev look at {number}", id=""), id=f"raw-{number}")
        await (rig.router.route_at_once(read(event)) if at_once else rig.route(event))
    assert len(await rig.deliveries()) == 2


@pytest.mark.parametrize(("sender", "is_noted"), [("octo-ops", True), ("reporter", False)])
@virtual
async def test_the_loop_guard_learns_of_an_agents_comment(sender, is_noted):
    rig = await node(recent=Recent(alone=True))
    reading = read(delivery(sender=sender))
    comment = replace(reading.parsed[0], event_type="issue_comment.created")
    await rig.router.route_at_once(replace(reading, parsed=(comment,)))
    noted = await last_comment(rig.bench.client.store, CONVERSATION)
    assert noted == (reading.event.id if is_noted else "")

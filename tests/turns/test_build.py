"""Decoding deliveries into messages, and building a turn from messages."""

import json
from datetime import UTC, datetime
from typing import Any

import msgspec
import pytest

from actors.delivery import MAX_DELIVERIES, Delivery, ReceivedMessage
from crewlet import topics
from crewlet.broker.queue import decode as decoding
from crewlet.company import Seat
from crewlet.errors import CorruptEvent
from crewlet.events import Event, Trace, encode
from crewlet.events.bodies import ExternalNotification
from crewlet.turn import Turn
from crewlet.turns.build import build_turn
from crewlet.turns.messages.coalesce import coalesce
from tests.inbound.inbound_bench import START, event, received

SEAT = Seat(handle="dev", name="Developer", unit="Engineering", goal="ship", agent_id="a-1")
BOX = topics.inbox_of("dev")


def read(data: bytes) -> ReceivedMessage:
    return decoding.read(Delivery(BOX, data, 1, 1, "1"))


def turn_of(*made: ReceivedMessage, trace: Trace | None = None) -> Turn:
    return build_turn(
        made,
        coalesce([decoding.event_of(one) for one in made]),
        seat=SEAT,
        company="Acme",
        trace=trace or Trace.root(),
        deadline=START,
    )


# -- messages --------------------------------------------------------------------------


@pytest.mark.certifies(116, 119)
def test_a_message_has_the_partition_key_of_its_producer() -> None:
    one = received(event("e1", key="slack:C1", minute=3))
    assert (one.id, one.key) == ("e1", "slack:C1")
    assert one.timestamp == START.timestamp() + 180


@pytest.mark.certifies(78, 116)
@pytest.mark.parametrize("payload", [{}, {"partition_key": ""}, {"partition_key": 7}])
def test_a_message_without_a_partition_key_is_its_own_partition(payload: dict[str, Any]) -> None:
    made = Event.new("x", id="e1", at=START, trace=Trace.root(), payload=payload)
    assert received(made).key == "event:e1"


@pytest.mark.certifies(119)
def test_the_two_keys_are_read_only_from_their_own_fields() -> None:
    only = {"partition_key": "p"}
    made = Event.new("x", at=START, trace=Trace.root(), payload=only, body={"partition_key": "b"})
    assert decoding.partition_key(made) == "p"
    assert decoding.conversation_identity(made) == ""


@pytest.mark.certifies(46)
@pytest.mark.parametrize("data", [b"", b"{}", b"\xff", b"[" * 100_000])
def test_bytes_that_are_not_an_event_raise_corrupt_event(data: bytes) -> None:
    for reading in (decoding.read, decoding.read_alone):
        with pytest.raises(CorruptEvent):
            reading(Delivery(BOX, data, 1, 1, "1"))


@pytest.mark.parametrize(
    "text", ["0001-01-01T00:00:00", "0001-01-01T00:00:00+14:00", "9999-12-31T23:59:59-12:00"]
)
def test_any_wire_timestamp_converts_to_seconds(text: str) -> None:
    data = json.dumps({"id": "e", "type": "x", "timestamp": text}).encode()
    assert isinstance(read(data).timestamp, float)


def test_read_alone_gives_each_event_its_own_partition() -> None:
    delivery = Delivery(BOX, encode(event("e1", key="slack:C1")), 1, 1, "1")
    assert decoding.read_alone(delivery).key == "event:e1"


# -- turns ----------------------------------------------------------------------------


@pytest.mark.certifies(51, 52, 53, 55)
def test_a_turn_states_both_headrooms_and_its_attempt() -> None:
    turn = turn_of(
        received(event("a"), 1, 3),
        received(event("b"), 2, MAX_DELIVERIES),
        received(event("c"), 3, None),
    )
    assert [one.headroom for one in turn.events] == [MAX_DELIVERIES - 3, 0, None]
    assert (turn.headroom, turn.attempt) == (0, MAX_DELIVERIES)
    assert turn_of(received(event("c"), 1, None)).headroom is None


def test_a_turn_names_seat_company_and_conversation() -> None:
    trace = Trace.root()
    turn = turn_of(received(event("a", key="slack:C1")), trace=trace)
    assert (turn.seat.handle, turn.seat.unit, turn.company) == ("dev", "Engineering", "Acme")
    assert turn.conversation.partition_key == "slack:C1"
    assert turn.conversation.conversation_identity == "slack:C1"
    assert (turn.traceparent, turn.deadline) == (trace.traceparent, START)
    assert turn.turn_id != turn_of(received(event("a"))).turn_id


def test_turn_events_keep_the_order_of_the_messages() -> None:
    turn = turn_of(received(event("a", text="one")), received(event("b", text="two")))
    assert [one.id for one in turn.events] == ["a", "b"]
    assert turn.text == turn.digest
    assert turn.events[0].sender == "boss"


def test_a_notification_event_shows_the_external_fields() -> None:
    body = ExternalNotification(
        notification={
            "source": "github",
            "sender": "octo",
            "subject": "Broken",
            "body": "It stalls.",
            "event_type": "issues.opened",
            "metadata": {"number": 7},
        },
        why="addressed",
    )
    made = Event.new("external_notification", at=START, trace=Trace.root(), body=body)
    (shown,) = turn_of(received(made)).events
    assert (shown.sender, shown.subject, shown.body) == ("octo", "Broken", "It stalls.")
    assert shown.metadata == {"source": "github", "event_type": "issues.opened", "number": 7}


@pytest.mark.certifies(177)
def test_an_event_of_unknown_type_shows_all_its_fields() -> None:
    text = (
        '{"id": "e", "type": "of.tomorrow", "timestamp": "2026-03-01T10:00:00Z",'
        ' "source": "cron", "text": {"not": "text"}, "big": 1e400, "n": 123456789012345678901234,'
        ' "list": [1, "two", null]}'
    )
    turn = turn_of(read(text.encode()))
    (shown,) = turn.events
    assert shown.sender == "cron"
    assert shown.metadata == {
        "big": None,
        "n": 123456789012345678901234,
        "list": [1, "two", None],
    }
    assert msgspec.json.decode(msgspec.json.encode(turn), type=Turn).turn_id == turn.turn_id


@pytest.mark.parametrize("notification", [None, [], "text", {"metadata": "text"}, {"sender": None}])
def test_a_notification_of_another_shape_still_makes_a_turn(notification: object) -> None:
    made = Event.new(
        "external_notification",
        at=datetime(2026, 1, 1, tzinfo=UTC),
        trace=Trace.root(),
        source="github",
        body={"notification": notification},
    )
    (shown,) = turn_of(received(made)).events
    assert (shown.sender, shown.body) == ("github", "")

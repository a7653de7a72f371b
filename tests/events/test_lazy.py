"""Lazy events: what is available before decoding, and that decoding later cannot fail."""

import json

import pytest
from events_bench import CORRUPT, WIRE, cut_into, thorough
from hypothesis import given
from hypothesis import strategies as st

from crewlet.errors import CorruptEvent
from crewlet.events import decode
from crewlet.events.lazy import LazyEvent


def wire(**more: object) -> bytes:
    return json.dumps({**WIRE, **more}).encode()


@pytest.mark.certifies(46)
@pytest.mark.parametrize("data", CORRUPT, ids=range(len(CORRUPT)))
def test_corrupt_bytes_fail_at_construction(data: bytes) -> None:
    with pytest.raises(CorruptEvent):
        LazyEvent(data)


@pytest.mark.certifies(46)
@thorough
@given(st.one_of(st.binary(max_size=60), st.binary(max_size=30).map(cut_into)))
def test_a_lazy_event_can_always_be_opened(data: bytes) -> None:
    try:
        lazy = LazyEvent(data)
    except CorruptEvent:
        return
    assert lazy.open() == decode(data)
    assert (lazy.id, lazy.timestamp) == (
        lazy.open().id,
        lazy.open().timestamp.timestamp(),
    )


def test_the_event_is_decoded_once() -> None:
    lazy = LazyEvent(wire(text="hello"))
    assert lazy.open() is lazy.open()
    assert lazy.open().value("text", str, "") == "hello"


@pytest.mark.certifies(116)
@pytest.mark.parametrize(
    "payload", [None, {}, {"key": 7}, {"key": None}, {"key": ["a"]}, {"other": "a"}]
)
def test_a_missing_or_non_string_value_is_empty(payload: object) -> None:
    assert LazyEvent(wire(payload=payload)).text("key") == ""


def test_a_text_is_read_as_it_was_written() -> None:
    assert LazyEvent(wire(payload={"key": "straße\n"})).text("key") == "straße\n"
